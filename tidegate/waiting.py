"""`tidegate.wait` and `tidegate.wait_async`: return when all brokers have caught up.

They import what they need when they are called, so that `import tidegate` takes the standard library only.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from tidegate.arguments import address_mappings, check_security

if TYPE_CHECKING:
    from pathlib import Path

    from tidegate.config.origin import Interface
    from tidegate.sidecar.survey import CaughtUp


TOPIC_NAME: Final = re.compile(r"(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}")


def wait(
    bootstrap: str | Iterable[str] | None = None,
    *,
    brokers: int = 1,
    topics: Iterable[str] = (),
    effective: bool = False,
    timeout_s: float = 30.0,
    command_config: str | Path | None = None,
    security: Mapping[str, Any] | None = None,
    address_map: Iterable[str] = (),
    require_guarantee: str | None = None,
) -> CaughtUp:
    """Return when every live broker shows all metadata that was committed before the call.

        admin.create_topics([NewTopic("orders", 3)])["orders"].result()
        tidegate.wait("kafka-1:9092", topics=["orders"])

    It blocks like `time.sleep`, in any thread, and leaves that thread's event loop alone.

    Args:
        bootstrap: brokers for the initial connection, `HOST:PORT`, separated by commas or as a list; by default
            the `bootstrap.servers` of `command_config` or `security`.
        brokers: also wait until at least so many are live: a cluster does not know those that have yet to register.
        topics: also wait until these topics exist and can be written and read.
        effective: also wait until brokers act upon ACLs, credentials and quotas: half a second on an idle cluster.
        timeout_s: how long to wait, in seconds, also for a cluster that is still starting.
        command_config: for TLS or SASL, a file with the properties of a Java or librdkafka client, or YAML with the
            section `cluster.security`.
        security: instead of a file, as for `Factory`.
        address_map: as for `Factory`.
        require_guarantee: `full` or `degraded`; fail unless this login gets at least that guarantee on this cluster.

    Returns:
        The offset that all brokers have reached, their node ids, and in `unproven` what the principal's privileges did
        not suffice to prove.

    Raises:
        TimeoutError: something was still missing; the message says what.
        ConnectionError: no broker responded; the message has the reason for each server.
        RuntimeError: the cluster offers this login less than `require_guarantee`; the message has the reasons.
        ValueError: an address in `bootstrap` or `require_guarantee` is invalid, `brokers` is below 1, or no topic can
            have one of the names.
        tidegate.config.faults.ConfigError: `command_config`, `security` or `address_map` is invalid.
    """
    from tidegate.runtime.private_loop import run_blocking

    return run_blocking(
        prepare(
            bootstrap, brokers, topics, effective, timeout_s, command_config, security, address_map, require_guarantee
        )
    )


async def wait_async(
    bootstrap: str | Iterable[str] | None = None,
    *,
    brokers: int = 1,
    topics: Iterable[str] = (),
    effective: bool = False,
    timeout_s: float = 30.0,
    command_config: str | Path | None = None,
    security: Mapping[str, Any] | None = None,
    address_map: Iterable[str] = (),
    require_guarantee: str | None = None,
) -> CaughtUp:
    """The same as `wait`, for programs with an event loop."""
    return await prepare(
        bootstrap, brokers, topics, effective, timeout_s, command_config, security, address_map, require_guarantee
    )()


def prepare(
    bootstrap: str | Iterable[str] | None,
    brokers: int,
    topics: Iterable[str],
    effective: bool,
    timeout_s: float,
    command_config: str | Path | None,
    security: Mapping[str, Any] | None,
    address_map: Iterable[str],
    require_guarantee: str | None,
    interface: Interface = "python",
) -> Callable[[], Coroutine[Any, Any, CaughtUp]]:
    """Read the arguments in the caller's thread, which an iterator may need; return the wait itself.

    Args:
        interface: in whose terms advice about TLS and logins is worded. The other arguments are those of `wait`.
    """
    from tidegate.config.cluster_arguments import load_cluster
    from tidegate.runtime.required_guarantee import parse_required
    from tidegate.sidecar.survey import surveying_cluster, wait_caught_up

    if not isinstance(brokers, int):
        raise TypeError("brokers must be a number; their addresses belong into bootstrap")
    if brokers < 1:
        raise ValueError("brokers must be at least 1")
    if isinstance(topics, str):
        raise TypeError("topics must be a list of names, not one name")
    names = list(topics)
    for name in names:
        if not TOPIC_NAME.fullmatch(name):
            raise ValueError(f"{name!r} cannot be the name of a topic")
    required = None if require_guarantee is None else parse_required(require_guarantee)
    check_security(security)
    cluster = load_cluster(bootstrap, command_config, security, address_mappings(address_map), interface=interface)

    async def survey() -> CaughtUp:
        async with surveying_cluster(cluster) as client:
            return await wait_caught_up(
                client,
                brokers=brokers,
                topics=names,
                effective=effective,
                timeout_s=timeout_s,
                require_guarantee=required,
            )

    return survey
