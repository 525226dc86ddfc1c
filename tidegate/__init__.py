"""Tidegate is a sidecar proxy that ends stale metadata in Apache Kafka, without changes to clients.

Python programs can use these names. docs/reference/python.md has examples.

- `Factory` creates Kafka clients. Each of these clients sees all metadata that the others have read or written.
- `ConsistencyContextStore` tracks the newest metadata that the clients have seen. It returns a `ConsistencyContext`,
  which you can pass to another process.
- `wait` blocks until every live broker has applied all metadata that was committed before the call.

The command is `tidegate` (or ``python -m tidegate``). These are the packages, and each has a docstring of its own:

- `tidegate.sidecar` is the proxy. Its `core` makes the decisions, without sockets or clocks. Its `net` has the
  connections. `app.App` runs both from a configuration.
- `tidegate.backend` is a Kafka cluster in Python that stores only metadata. It has a KRaft quorum, and brokers that lag
  on demand.
- `tidegate.codec` reads and writes Kafka's wire format and log format.
- `tidegate.config` reads the YAML configuration of the sidecar and of the backend.
- `tidegate.cli`, `tidegate.demo` and `tidegate.verify` implement the commands. The last two share `tidegate.workload`.
- `tidegate.testing` has pytest fixtures.

In the repository, the first four packages are folders at the top level, and this folder has symbolic links to them.
ARCHITECTURE.md shows how they work together.

To learn the code of the library, read `factory` first. A factory starts a sidecar process with `child_sidecar`, and
creates clients with `client_libraries`. The module `store` uses `sidecar_admin` to get a `context` from the sidecar.
`waiting` and `factory` share the checks in `arguments`.

`runtime` has the code that the servers, the commands and the library share. `builds` finds the compiled modules.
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
        """Imports a public name when it is first used.

        Every sidecar and every command runs this file too, and should not spend time on importing the library.
        """
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)

    def __dir__() -> list[str]:
        return [*globals(), *__all__]


prefer_binaries()
