"""Implements `tidegate wait`, which waits until all live brokers have the latest metadata."""

from __future__ import annotations

import json
from typing import Any

import click

from tidegate.cli.cluster_options import Servers, bootstrap_option, command_config_option, map_address_option
from tidegate.cli.duration import Duration
from tidegate.cli.exit_codes import DONE, NO, UNREACHABLE
from tidegate.cli.guarantee_option import require_guarantee_option
from tidegate.runtime.private_loop import run_blocking
from tidegate.runtime.required_guarantee import GuaranteeTooLow
from tidegate.sidecar.survey import NO_POSITIONS, CaughtUp, ClusterUnreachable, NotCaughtUp
from tidegate.waiting import TOPIC_NAME, prepare


def _check_topics(ctx: click.Context, param: click.Parameter, names: tuple[str, ...]) -> tuple[str, ...]:
    """Raises a usage error if a name is not a legal topic name.

    Otherwise a mistake such as an unset shell variable would make the command wait until its timeout.
    """
    if not all(map(TOPIC_NAME.fullmatch, names)):
        raise click.BadParameter(
            "must be the name of a topic: up to 249 letters, digits, dots, underscores and hyphens"
        )
    return names


@click.command()
@bootstrap_option
@click.option("--brokers", type=click.IntRange(min=1), metavar="N", help="Also wait until at least N brokers are live.")
@click.option(
    "--topic",
    "topics",
    multiple=True,
    metavar="TOPIC",
    callback=_check_topics,
    help="Also wait until clients can produce to this topic and consume from it. You can repeat the option.",
)
@click.option(
    "--effective/--no-effective",
    default=None,
    help=(
        "By default, the command waits until the brokers have applied the changes, wherever that can be confirmed. "
        "With --effective, it fails if that cannot be confirmed. With --no-effective, the changes only have to be "
        "visible, which saves half a second."
    ),
)
@require_guarantee_option
@click.option(
    "--timeout",
    "timeout_s",
    type=Duration(),
    default="30s",
    show_default=True,
    help="The longest time to wait, such as 500ms, 30s or 2m.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as one JSON object.")
@map_address_option
@command_config_option
@click.pass_context
def wait(
    ctx: click.Context,
    servers: Servers | None,
    brokers: int | None,
    topics: tuple[str, ...],
    effective: bool | None,
    require_guarantee: str | None,
    timeout_s: float,
    as_json: bool,
    address_map: tuple[str, ...],
    command_config: str | None,
) -> None:
    """Wait until all live brokers have the latest metadata.

    Run this command after a metadata change, in place of a sleep. It returns as soon as every live
    broker has applied all changes that were committed before the command started. You need no sidecar.

    The command also waits for a cluster that is still starting. Such a cluster does not know how many
    brokers will register, so pass that number with --brokers.

    The exit code is 1 if the wait times out, or if this cluster cannot confirm what you wait for. It is
    3 if no broker or no controller responds.

    \b
    Example:
      tidegate wait --bootstrap 127.0.0.1:9092 --topic orders
    """
    try:
        waiting = prepare(
            map(str, servers) if servers else None,
            brokers=brokers,
            topics=topics,
            effective=effective,
            timeout_s=timeout_s,
            command_config=command_config,
            security=None,
            address_map=address_map,
            require_guarantee=require_guarantee,
            interface="options",
        )
        caught_up = run_blocking(waiting)
    except (NotCaughtUp, GuaranteeTooLow, ClusterUnreachable) as error:
        lines = str(error).splitlines()
        for line in lines:
            click.echo(f"tidegate wait: {line}", err=True)
        if as_json:
            missing = error.missing if isinstance(error, NotCaughtUp) else lines
            click.echo(json.dumps({"caught_up": False, "missing": missing}))
        ctx.exit(UNREACHABLE if isinstance(error, ClusterUnreachable) else NO)
    click.echo(json.dumps(_as_object(caught_up)) if as_json else _as_line(caught_up, topics))
    for clause in caught_up.unproven:
        click.echo(f"tidegate wait: could not confirm {clause}", err=True)
    ctx.exit(DONE)


def _as_object(caught_up: CaughtUp) -> dict[str, Any]:
    return {
        "caught_up": True,
        "offset": caught_up.offset,
        "brokers": caught_up.brokers,
        "waited_ms": caught_up.waited_ms,
        "unproven": caught_up.unproven,
    }


def _as_line(caught_up: CaughtUp, topics: tuple[str, ...]) -> str:
    brokers = ", ".join(map(str, caught_up.brokers))
    is_one = len(caught_up.brokers) == 1
    noun, be, have = ("broker", "is", "has") if is_one else ("brokers", "are", "have")
    reached = f"{be} at metadata offset {caught_up.offset} or later"
    if caught_up.is_complete:
        return f"caught up in {caught_up.waited_ms} ms: {noun} {brokers} {reached}"
    facts = [f"{have} {'topic' if len(topics) == 1 else 'topics'} {', '.join(topics)}" if topics else f"{be} live"]
    if caught_up.offset >= 0 and NO_POSITIONS not in caught_up.unproven:
        facts.append(reached)
    return f"checked in {caught_up.waited_ms} ms: {noun} {brokers} {' and '.join(facts)}"
