"""Implements `tidegate lag`, which shows how far each broker is behind the latest committed offset of the metadata
log.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
from collections import deque
from typing import Any, Final

import click
from rich.console import Group
from rich.table import Table
from rich.text import Text

from tidegate.cli.cluster_options import Servers, bootstrap_option, command_config_option, map_address_option
from tidegate.cli.exit_codes import DONE, UNREACHABLE
from tidegate.cli.interrupts import until_ctrl_c
from tidegate.cli.pages import create_console, refreshing
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.sidecar import Cluster, Consistency
from tidegate.config.values import HostPort
from tidegate.runtime.printable import one_line
from tidegate.sidecar.survey import (
    BrokerPosition,
    ClusterClient,
    ClusterUnreachable,
    DelaysMs,
    NoHead,
    Survey,
    delays_and_verdict,
    offer_and_verdict,
    overdue_line,
    surveying_cluster,
)

INTERVAL_S: Final = 1.0
DEFAULT_WAIT_MS: Final = Consistency().wait_timeout_ms
_UNREACHABLE: Final[dict[str, Any]] = {"head": None, "reason": "no broker responds", "brokers": []}


@click.command()
@bootstrap_option
@click.option("--watch", is_flag=True, help="Update the output every second, until Ctrl-C.")
@click.option(
    "--json", "as_json", is_flag=True, help="Print one JSON object. With --watch, print one object on each line."
)
@map_address_option
@command_config_option
@click.pass_context
def lag(
    ctx: click.Context,
    servers: Servers | None,
    watch: bool,
    as_json: bool,
    address_map: tuple[str, ...],
    command_config: str | None,
) -> None:
    """Show how far each broker's metadata is behind.

    The command asks the cluster directly, so you need no sidecar. For each broker, it prints the
    metadata offset, which says how far the broker has got in Kafka's metadata log. It also prints how
    many committed records of that log the broker still lacks, and how long after the fastest broker it
    gets the next record. For these numbers, you need the permission Describe on the cluster.

    A verdict follows the table. It says which guarantee Tidegate can give on this cluster with your
    permissions, and names any broker that is late. The exit code is 3 if no broker responds.

    \b
    Example:
      tidegate lag --bootstrap 127.0.0.1:9092 --watch
    """
    cluster = load_cluster(servers, command_config, address_map=address_map, interface="options")
    with until_ctrl_c() if watch else contextlib.nullcontext():
        ctx.exit(asyncio.run(_run(cluster, watch, as_json)))


async def _run(cluster: Cluster, watch: bool, as_json: bool) -> int:
    async with surveying_cluster(cluster) as client:
        try:
            if watch:
                await (_print_lines(client) if as_json else _refresh(client))
            survey = await client.survey_with_fenced()
        except ClusterUnreachable as error:
            for line in str(error).splitlines():
                click.echo(f"tidegate lag: {line}", err=True)
            if as_json:
                click.echo(json.dumps(_UNREACHABLE))
            return UNREACHABLE
        if as_json:
            click.echo(json.dumps(as_object(survey)))
        elif survey.answered and not isinstance(survey.head, NoHead):
            delays, verdict = await delays_and_verdict(client, survey, DEFAULT_WAIT_MS)
            create_console().print(_page(survey, delays))
            click.echo("\n".join(["", *verdict]))
        else:
            create_console().print(_page(survey))
            if survey.answered:
                _, verdict = await offer_and_verdict(client, survey, DEFAULT_WAIT_MS)
                click.echo("\n".join(["", *verdict]))
    if not survey.answered:
        click.echo("tidegate lag: no broker responds at its advertised address", err=True)
        return UNREACHABLE
    return DONE


async def _print_lines(client: ClusterClient) -> None:
    """Queries the cluster every second, and prints each result as one line of JSON. Runs until the task is cancelled.

    Only the first query raises `ClusterUnreachable`. Later failures are printed as results.
    """
    survey: Survey | None = await client.survey_with_fenced()
    while True:
        click.echo(json.dumps(_UNREACHABLE if survey is None else as_object(survey)))
        await asyncio.sleep(INTERVAL_S)
        try:
            survey = await client.survey_with_fenced()
        except ClusterUnreachable:
            survey = None


async def _refresh(client: ClusterClient) -> None:
    """Queries the cluster every second, and redraws the table. Runs until the task is cancelled.

    Only the first query raises `ClusterUnreachable`. Later failures are printed in place of the table.
    """
    survey = await client.survey_with_fenced()
    # Queries are at least `INTERVAL_S` apart. So in a full queue, the first offset is older than `DEFAULT_WAIT_MS`.
    committed = deque([survey.committed], maxlen=math.ceil(DEFAULT_WAIT_MS / 1000 / INTERVAL_S))
    with refreshing(create_console(), _page(survey)) as show:
        while True:
            await asyncio.sleep(INTERVAL_S)
            try:
                survey = await client.survey_with_fenced()
            except ClusterUnreachable as error:
                show(Text(f"cluster not reachable\n{error}"))
                committed.clear()
                continue
            overdue = survey.lacking(committed[0]) if len(committed) == committed.maxlen else []
            committed.append(survey.committed)
            warnings = [Text(f"\n{overdue_line(overdue, DEFAULT_WAIT_MS)}")] if overdue else []
            show(Group(_page(survey), *warnings))


def as_object(survey: Survey) -> dict[str, Any]:
    """Returns the JSON object that `--json` prints. Each unknown offset is null, and has a field `reason` beside it."""
    lists = {"brokers": [_broker(survey, position) for position in survey.brokers]}
    if survey.fenced:
        lists["fenced_brokers"] = [_broker(survey, position) for position in survey.fenced]
    match survey.head:
        case NoHead(reason=reason):
            return {"head": None, "reason": reason, **lists}
        case head:
            return {"head": {"offset": head.offset, "leader_epoch": head.leader_epoch}, **lists}


def _broker(survey: Survey, position: BrokerPosition) -> dict[str, Any]:
    broker: dict[str, Any] = {
        "node_id": position.node_id,
        "offset": position.offset,
        "lag_records": survey.lag_records(position),
    }
    return broker if position.reason is None else {**broker, "reason": position.reason}


def _page(survey: Survey, delays: DelaysMs | None = None) -> Group:
    match survey.head:
        case NoHead(reason=reason):
            title = f"the latest committed offset of the metadata log is unknown: {reason}"
        case head:
            title = (
                f"the latest committed offset of the metadata log is {head.offset} (leader epoch {head.leader_epoch})"
            )
    table = Table(box=None, pad_edge=False)
    for name in ("broker", "address", "metadata offset", "records behind", *(["delay"] if delays else [])):
        if name == "address":
            table.add_column(name, overflow="fold")
        else:
            # If a narrow terminal wrapped a number, the reader could take each part for a whole number.
            table.add_column(name, justify="right", no_wrap=True, overflow="ellipsis")
    positions = sorted((*survey.brokers, *survey.fenced), key=lambda position: position.node_id)
    if survey.fenced:
        table.add_column("state", no_wrap=True)
    if any(position.reason for position in positions):
        table.add_column("problem", overflow="fold")
    for position in positions:
        state = "fenced" if position in survey.fenced else ""
        table.add_row(
            str(position.node_id),
            Text(one_line(str(HostPort(position.host, position.port)))),
            _number(position.offset),
            _number(survey.lag_records(position)),
            *([_delay(delays.get(position.node_id))] if delays else []),
            *([state] if survey.fenced else []),
            *([Text(one_line(position.reason))] if position.reason else []),
        )
    return Group(Text(title), table)


def _delay(delay_ms: float | None) -> str:
    if delay_ms is None:
        return "-"
    return f"> {DEFAULT_WAIT_MS / 1000:g} s" if delay_ms == math.inf else f"{delay_ms:.0f} ms"


def _number(value: int | None) -> str:
    return "-" if value is None else str(value)
