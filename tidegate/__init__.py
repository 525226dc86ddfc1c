"""Tidegate: a sidecar proxy that ends stale metadata in Apache Kafka, without changes to clients.

For Python programs, docs/reference/python.md has examples:

- `Factory` creates Kafka clients that never read older metadata than another of them has read or written.
- `ConsistencyContextStore` has what they have seen, as a `ConsistencyContext` that other processes can take over.
- `wait` returns when all brokers show what was committed before the call.

The command is `tidegate` (or ``python -m tidegate``). The packages, each with its purpose in its own docstring:

- `tidegate.sidecar`: the proxy. `core` decides, without sockets or clocks; `net` has the connections;
  `app.App` runs both from a configuration.
- `tidegate.backend`: a Kafka cluster for metadata only, in Python: a KRaft quorum, and brokers that lag on demand.
- `tidegate.codec`: Kafka's wire format and log format.
- `tidegate.config`: the YAML configuration of both.
- `tidegate.cli`, `tidegate.demo`, `tidegate.verify`: the commands. The last two share `tidegate.workload`.
- `tidegate.testing`: pytest fixtures.

In the repository, the first four are folders at the top level, and links here. ARCHITECTURE.md shows how they work
together.

For the library, read `factory` first. A factory starts a `child_sidecar`, and creates clients from `client_libraries`.
Its `store` gets the `context` through `sidecar_admin`. `waiting` shares `arguments` with the factory.

`runtime` has what the servers, the commands and the library share. `builds` finds the compiled modules.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from tidegate.builds import prefer_binaries

__all__ = ["ConsistencyContext", "ConsistencyContextStore", "Factory", "wait", "wait_async"]

if TYPE_CHECKING:
    from tidegate.context import ConsistencyContext
    from tidegate.factory import Factory
    from tidegate.store import ConsistencyContextStore
    from tidegate.waiting import wait, wait_async
else:
    _MODULES = {
        "ConsistencyContext": "context",
        "ConsistencyContextStore": "store",
        "Factory": "factory",
        "wait": "waiting",
        "wait_async": "waiting",
    }

    def __getattr__(name: str) -> object:
        """Imports the library when it is used: every sidecar and command runs this file too."""
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)

    def __dir__() -> list[str]:
        return [*globals(), *__all__]


prefer_binaries()
