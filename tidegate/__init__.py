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
- `tidegate.cli`, `tidegate.demo`: the commands.
- `tidegate.testing`: pytest fixtures.

In the repository, the first four are folders at the top level, and links here. ARCHITECTURE.md shows how they work
together.

For the library, read `factory` first. A factory starts a `child_sidecar`, and one of its `factory_routes` adapts the
`client_options`. It creates a client from `client_libraries`, and keeps the client in `open_clients`, until `flushing`
closes the client. Threads take turns at being the `first_client`. The factory's `store` gets the `context` through
`sidecar_admin`, and through `late_start` if the factory does not wait for the brokers. `waiting` runs on a
`private_loop`, with `unpatched` time, and shares `arguments` with the factory.

The servers share `http_server`, `stderr_queue`, `daemon_thread`, `free_ports`, `install_advice` and `builds`.
`printable` and `printable_console` keep names from controlling the terminal, in all commands and logs.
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
