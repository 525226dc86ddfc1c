"""Implements `tidegate verify`, which counts stale metadata reads on the user's cluster, with and without a sidecar."""

from __future__ import annotations

import json
import secrets
import sys
from functools import partial
from typing import Final

import click

from tidegate.cli.cluster_options import Servers, bootstrap_option, command_config_option, map_address_option
from tidegate.cli.exit_codes import DONE, NO, UNREACHABLE, USAGE
from tidegate.cli.pages import create_console
from tidegate.cli.sidecar_options import identity_option, level_option, write_barrier_option
from tidegate.config.load import from_arguments
from tidegate.runtime.stderr_queue import queued_stderr
from tidegate.sidecar import descriptors
from tidegate.sidecar.app import StartError
from tidegate.verify import report, runner
from tidegate.verify.findings import Findings
from tidegate.waiting import TOPIC_NAME

SECONDS_MAX: Final = 86_400
PREFIX_LENGTH_MAX: Final = 200
_RANDOM_BYTES: Final = 6


def _check_prefix(ctx: click.Context, param: click.Parameter, prefix: str) -> str:
    if len(prefix) > PREFIX_LENGTH_MAX or not TOPIC_NAME.fullmatch(prefix):
        raise click.BadParameter(f"must be 1 to {PREFIX_LENGTH_MAX} letters, digits, dots, underscores and hyphens")
    return prefix


def _check_seconds(ctx: click.Context, param: click.Parameter, seconds: float) -> float:
    # Unlike `click.FloatRange`, this comparison rejects `nan`.
    if not 1 <= seconds <= SECONDS_MAX:
        raise click.BadParameter(f"must be from 1 to {SECONDS_MAX}")
    return seconds


@click.command()
@bootstrap_option
@click.option(
    "--seconds", default=30.0, callback=_check_seconds, metavar="N", help="Measure for N seconds.  [default: 30]"
)
@click.option(
    "--prefix",
    default="tidegate-verify-",
    show_default=True,
    callback=_check_prefix,
    help="The prefix of the test topics' names. A random part and a number are appended.",
)
@click.option(
    "--yes", is_flag=True, help="Do not ask for confirmation. This option is required if there is no terminal."
)
@click.option(
    "--json",
    "as_json",
    is_flag=True,
    help="Print the results as one JSON object. All other output goes to standard error.",
)
@level_option
@write_barrier_option
@identity_option
@map_address_option
@command_config_option
@click.pass_context
def verify(
    ctx: click.Context,
    servers: Servers | None,
    seconds: float,
    prefix: str,
    yes: bool,
    as_json: bool,
    level: str | None,
    write_barrier: str | None,
    identity: str | None,
    address_map: tuple[str, ...],
    command_config: str | None,
) -> None:
    """Count stale metadata reads on your cluster, without and with Tidegate.

    The command starts a temporary sidecar on free loopback ports. It creates empty test topics, changes
    their retention.ms and deletes them, both directly and through that sidecar. Right after each
    change, it reads the change back from every live broker. It also sends ListOffsets to the leaders of
    each new topic, as a starting consumer does.

    The command asks for confirmation before it changes anything. It changes only its own test topics,
    and it deletes them even after Ctrl-C or SIGTERM. You need the permissions Create, Delete and
    AlterConfigs on topics with the prefix. The sidecar also needs Describe on the cluster.

    The exit code is 1 if a request through the sidecar met stale metadata. It is 3 if the cluster
    refuses the test, if nothing was measured, if a live broker could not be read, or if a test topic
    may be left.

    \b
    Example:
      tidegate verify --bootstrap 127.0.0.1:9092
      tidegate verify --command-config client.properties --seconds 600 --yes --json
    """
    descriptors.occupy_closed_streams()
    config = from_arguments(
        bootstrap=",".join(map(str, servers)) if servers else None,
        command_config=command_config,
        level=level,
        write_barrier=write_barrier,
        identity=identity,
        address_map=address_map,
    )
    findings = runner.find_cluster(config.cluster)
    if findings.error is None:
        stem = f"{prefix}{secrets.token_hex(_RANDOM_BYTES)}-"
        click.echo(report.plan(config.cluster, findings, stem, seconds), err=True)
        if not yes and not _ask_for_confirmation():
            ctx.exit(USAGE)
        command = report.deletion_command(config.cluster, stem)
        progress = _Progress(to_stderr=as_json)
        with queued_stderr():
            try:
                runner.Run(config, findings, stem, progress.show, partial(_print_deletion_delay, command)).run(seconds)
            except StartError as error:
                _print_note(f"the sidecar cannot start: {error}")
                ctx.exit(USAGE)
            finally:
                _print_left_topics(findings, command)
        if progress.exit is not None:
            raise progress.exit
        if findings.direct.reads:
            findings.offer, findings.verdict = runner.find_verdict(config.cluster)
    _print(findings, as_json=as_json)
    if findings.sidecar.faults:
        ctx.exit(NO)
    ctx.exit(UNREACHABLE if findings.error or findings.left else DONE)


class _Progress:
    """Prints progress lines while `tidegate verify` runs. If standard output is closed, the process does not exit at
    once. Instead, this class catches the `SystemExit` from the failed print, and stores it in the attribute `exit`.

    The process must not exit before the test topics are deleted.
    """

    def __init__(self, *, to_stderr: bool) -> None:
        self.exit: SystemExit | None = None
        self._to_stderr = to_stderr

    def show(self, line: str) -> bool:
        try:
            click.echo(line, err=self._to_stderr)
        except SystemExit as lost:
            self.exit = lost
        return self.exit is None


def _ask_for_confirmation() -> bool:
    if sys.stdin is None or not sys.stdin.isatty():
        _print_note("nothing was changed, because there is no terminal to ask for confirmation; add --yes to go ahead")
        return False
    click.echo("Go ahead? [y/N] ", nl=False, err=True)
    if sys.stdin.readline().strip().lower() in ("y", "yes"):
        return True
    _print_note("nothing was changed")
    return False


def _print(findings: Findings, *, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps(findings.document()))
        for reason in findings.reasons:
            _print_note(f"a request through Tidegate met stale metadata: {reason}")
    elif findings.direct.reads:
        console = create_console()
        for part in report.results(findings):
            click.echo()
            if isinstance(part, str):
                click.echo(part)
            else:
                console.print(part)
    for line in (findings.error or "").splitlines():
        _print_note(line)


def _print_note(text: str) -> None:
    click.echo(f"tidegate verify: {text}", err=True)


def _print_deletion_delay(command: str, wait_s: float) -> None:
    # The command is printed now, because the process may be killed before the retries end.
    _print_note(
        f"a test topic may not be deleted yet; retrying for up to {max(wait_s, 0):.0f} s, or until Ctrl-C. "
        "To delete the test topics yourself, run:"
    )
    click.echo(f"  {command}", err=True)


def _print_left_topics(findings: Findings, command: str) -> None:
    for name, reason in findings.left.items():
        _print_note(f"could not delete {name}: {reason}")
    if findings.may_have_left:
        _print_note("to delete the test topics that may be left, run:")
        click.echo(f"  {command}", err=True)
