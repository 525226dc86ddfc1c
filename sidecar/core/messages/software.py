"""The client software, which the backend recognises in the same way: see `codec.software`."""

from tidegate.codec.software import Software, software_of

__all__ = ["Software", "software_of"]
