"""Defines `tidegate.wait` and `tidegate.wait_async`, which wait until all brokers have the latest metadata.

Both import their dependencies when they are called, so that `import tidegate` needs only the standard library.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from tidegate.arguments import address_mappings, check_broker_count, check_security

if TYPE_CHECKING:
    from pathlib import Path

    from tidegate.config.origin import Interface
    from tidegate.sidecar.survey import CaughtUp


TOPIC_NAME: Final = re.compile(r"(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}")


def wait(
    bootstrap: str | Iterable[str] | None = None,
    *,
    brokers: int | None = None,
    topics: Iterable[str] = (),
    effective: bool | None = None,
    timeout_s: float = 30.0,
    command_config: str | Path | None = None,
    security: Mapping[str, Any] | None = None,
    address_map: Iterable[str] = (),
    require_guarantee: str | None = None,
) -> CaughtUp:
    """Blocks until every live broker has applied all metadata that was committed before the call.

        admin.create_topics([NewTopic("orders", 3)])["orders"].result()
        tidegate.wait("kafka-1:9092", topics=["orders"])

    You can call it in any thread. It blocks like `time.sleep`, and does not use or change that thread's event loop.

    Args:
        bootstrap: the brokers for the initial connection, as `HOST:PORT`, in a list or separated by commas. The default
            is the `bootstrap.servers` in `command_config` or `security`.
        brokers: also wait until at least this many brokers are live. A cluster does not know about brokers that have
            not registered yet.
        topics: also wait until these topics exist, and clients can produce to them and consume from them.
        effective: by default, the call waits until the brokers have applied the changes, wherever that can be
            confirmed. They then enforce new ACLs, credentials and quotas. With True, the call fails if that cannot be
            confirmed. With False, the changes only have to be visible, which saves half a second on an idle cluster.
        timeout_s: how long to wait, in seconds. This includes the wait for a cluster that is still starting.
        command_config: a file with TLS or SASL settings. It has the properties of a Java or librdkafka client, or YAML
            with the section `cluster.security`.
        security: TLS or SASL settings as a dict, instead of `command_config`. See `Factory`.
        address_map: addresses to connect to instead of the brokers' advertised addresses. See `Factory`.
        require_guarantee: `full` or `degraded`. The call fails unless the cluster offers at least this guarantee to
            the principal.

    Returns:
        An object with the metadata `offset` that all brokers have reached, and their node ids in `brokers`. Its
        `unproven` lists what could not be confirmed, for example because the principal lacks a permission.

    Raises:
        TimeoutError: a condition was still not met after `timeout_s`. The message says which.
        ConnectionError: no broker or no controller responded. The message has the reasons.
        RuntimeError: the cluster offers the principal less than `require_guarantee`. Or it does not report the offsets
            of its metadata log, and the call has `effective=True` or names nothing else to check (`topics`, `brokers`
            or `require_guarantee`). The message has the remedies.
        ValueError: `require_guarantee` or an address in `bootstrap` is invalid, `brokers` is below 1, or a name in
            `topics` is not a legal topic name.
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
    brokers: int | None = None,
    topics: Iterable[str] = (),
    effective: bool | None = None,
    timeout_s: float = 30.0,
    command_config: str | Path | None = None,
    security: Mapping[str, Any] | None = None,
    address_map: Iterable[str] = (),
    require_guarantee: str | None = None,
) -> CaughtUp:
    """Waits until every live broker has applied all metadata that was committed before the call.

    This is the asyncio version of `wait`, with the same arguments, result and errors.
    """
    return await prepare(
        bootstrap, brokers, topics, effective, timeout_s, command_config, security, address_map, require_guarantee
    )()


def prepare(
    bootstrap: str | Iterable[str] | None,
    brokers: int | None,
    topics: Iterable[str],
    effective: bool | None,
    timeout_s: float,
    command_config: str | Path | None,
    security: Mapping[str, Any] | None,
    address_map: Iterable[str],
    require_guarantee: str | None,
    interface: Interface = "python",
) -> Callable[[], Coroutine[Any, Any, CaughtUp]]:
    """Validates the arguments of `wait`, and returns a coroutine function that does the waiting.

    The arguments are read in the caller's thread, because an iterator may work only in that thread.

    Args:
        interface: selects the wording of advice about TLS and logins, such as the names of Python arguments. The
            other arguments are those of `wait`.
    """
    from tidegate.config.cluster_arguments import load_cluster
    from tidegate.runtime.required_guarantee import parse_required
    from tidegate.sidecar.survey import LoginAttempts, surveying_cluster, wait_caught_up

    if brokers is not None:
        check_broker_count(brokers)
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
        async with surveying_cluster(cluster, LoginAttempts(retries_scram=True)) as client:
            return await wait_caught_up(
                client,
                brokers=brokers,
                topics=names,
                effective=effective,
                timeout_s=timeout_s,
                require_guarantee=required,
                interface=interface,
            )

    return survey
