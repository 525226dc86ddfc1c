"""Implements `tidegate run`, which runs the sidecar."""

from __future__ import annotations

from functools import partial
from itertools import pairwise
from pathlib import Path

import click

from tidegate.cli.cluster_options import BOOTSTRAP_NAMES, command_config_option, map_address_option
from tidegate.cli.config_file import load_for_server
from tidegate.cli.duration import Duration
from tidegate.cli.exit_codes import NOT_STARTED
from tidegate.cli.group import ERROR_EXIT_CODE
from tidegate.cli.guarantee_option import require_guarantee_option
from tidegate.cli.paths import PATH
from tidegate.cli.sidecar_options import identity_option, level_option, write_barrier_option
from tidegate.config.keys import key_at
from tidegate.config.load import from_arguments, load_sidecar
from tidegate.config.sidecar import SidecarConfig
from tidegate.runtime.stderr_queue import queued_stderr


class _Run(click.Command):
    """The click command `run`. Its usage and configuration errors exit with `NOT_STARTED`, unless the command line
    clearly has no COMMAND.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Chooses the exit code for errors, and then parses the arguments."""
        has_dashes = "--" in args
        from_first_word = self._from_first_word(args[: args.index("--")] if has_dashes else args)
        if from_first_word or has_dashes:
            ctx.meta[ERROR_EXIT_CODE] = NOT_STARTED
        if set(from_first_word) & set(ctx.help_option_names):
            # The option is probably meant for COMMAND, as in `psql -h HOST`. The help would exit with 0.
            raise click.UsageError("write -- before COMMAND", ctx)
        rest = super().parse_args(ctx, args)
        if has_dashes and not ctx.resilient_parsing and not any(ctx.params["command"][:1]):
            # A script's variable is probably empty. Without a COMMAND, the sidecar would never exit.
            raise click.UsageError("the COMMAND after -- is empty", ctx)
        return rest

    def _from_first_word(self, args: list[str]) -> list[str]:
        """Returns the arguments from the first word on that is neither an option nor a known option's value."""
        with_value = {name for option in self.params if isinstance(option, click.Option) for name in option.opts}
        for index, (previous, word) in enumerate(pairwise(["", *args])):
            if not word.startswith("-") and previous not in with_value:
                return args[index:]
        return []


def _as_wait_timeout_ms(ctx: click.Context, param: click.Parameter, duration_s: float | None) -> int | None:
    """Converts the value of `--wait-timeout` to milliseconds, and checks it against the range of its key.

    The key's own error message would mislead, because a number without a unit means seconds here.
    """
    if duration_s is None:
        return None
    key = key_at(SidecarConfig, ("consistency", "wait_timeout_ms"))
    assert key is not None
    assert key.bounds is not None
    min_ms, max_ms = key.bounds
    duration_ms = round(duration_s * 1000)
    if not min_ms <= duration_ms <= max_ms:
        raise click.BadParameter(f"must be from {min_ms}ms to {max_ms // 1000}s; a number without a unit means seconds")
    return duration_ms


@click.command(cls=_Run)
@click.option(
    "--config",
    "config_file",
    type=PATH,
    metavar="FILE",
    help="The configuration file. `tidegate check` validates such a file.",
)
@click.option(
    *BOOTSTRAP_NAMES,
    "bootstrap",
    metavar="HOST:PORT[,...]",
    help="The cluster's bootstrap servers, if you do not use --config.",
)
@click.option(
    "--listen",
    metavar="HOST:PORT",
    help="The address that your clients use as bootstrap.servers.  [default: 127.0.0.1:19092]",
)
@click.option(
    "--node-ports",
    metavar="FIRST-LAST",
    help="The range of ports from which the sidecar opens one port for each broker.  [default: 19101-19199]",
)
@click.option(
    "--admin",
    metavar="HOST:PORT",
    help="The address of the status page, the metrics and the health checks.  [default: 127.0.0.1:9464]",
)
@level_option
@write_barrier_option
@click.option(
    "--wait-timeout",
    "wait_timeout_ms",
    type=Duration(),
    callback=_as_wait_timeout_ms,
    help="How long a request may wait for a late broker, such as 10s. This sets consistency.wait_timeout_ms, and does "
    "not change the final wait after COMMAND.  [default: 3s]",
)
@identity_option
@click.option(
    "--brokers",
    type=click.IntRange(min=1),
    metavar="N",
    help="Start COMMAND only when at least N brokers are live.",
)
@click.option(
    "--timeout",
    "timeout_s",
    type=Duration(),
    help="How long to wait for the cluster before COMMAND starts, such as 30s or 2m.  [default: 60s]",
)
@require_guarantee_option
@map_address_option
@command_config_option
@click.argument("command", nargs=-1, metavar="[-- COMMAND...]")
@click.pass_context
def run(
    ctx: click.Context,
    config_file: str | None,
    bootstrap: str | None,
    listen: str | None,
    node_ports: str | None,
    admin: str | None,
    level: str | None,
    write_barrier: str | None,
    wait_timeout_ms: int | None,
    identity: str | None,
    brokers: int | None,
    timeout_s: float | None,
    require_guarantee: str | None,
    address_map: tuple[str, ...],
    command_config: str | None,
    command: tuple[str, ...],
) -> None:
    """Run the sidecar in front of a Kafka cluster.

    Configure the sidecar with a file (--config), or with --bootstrap and the other options. The sidecar
    waits until it can reach the cluster, and then prints its addresses to standard error. Set
    bootstrap.servers in your clients to the sidecar's address.

    After SIGTERM or SIGINT, the sidecar waits for its clients to disconnect, and exits with 0. A second
    signal stops it at once. The sidecar reloads its configuration after SIGHUP, and when the file
    changes. After SIGUSR2, it upgrades itself to the installed version of Tidegate, and its ports stay
    open.

    If you give a COMMAND, the sidecar listens on free ports, and runs only while the command runs. The
    command gets the sidecar's address in KAFKA_BOOTSTRAP_SERVERS, and in place of {bootstrap} in its
    arguments. The command starts when the cluster responds, and when --brokers and --require-guarantee
    are met. `run` exits with the command's exit code, after every live broker has applied the
    command's changes. If the command has succeeded, but that cannot be confirmed, `run` exits with 4.
    If the command was not started, `run` exits with 125, or with 3 if the cluster is unreachable.

    \b
    Example:
      tidegate run --bootstrap 127.0.0.1:9092
      tidegate run --command-config client.properties --identity sidecar -- ./provision-topics.sh
    """
    options = {
        "--bootstrap": bootstrap,
        "--listen": listen,
        "--node-ports": node_ports,
        "--admin": admin,
        "--level": level,
        "--write-barrier": write_barrier,
        "--wait-timeout": wait_timeout_ms,
        "--identity": identity,
        "--map-address": address_map or None,
        "--command-config": command_config,
    }
    if config_file is not None:
        if given := [option for option, value in options.items() if value is not None]:
            raise click.UsageError(f"{given[0]} cannot be combined with --config: set it in the file")
    elif bootstrap is None and command_config is None:
        raise click.UsageError("specify the cluster: --config FILE, --command-config FILE or --bootstrap HOST:PORT")
    if require_guarantee is not None and not command:
        raise click.UsageError(
            "--require-guarantee needs a COMMAND. To check a sidecar that keeps running, "
            f"send GET /readyz?require_guarantee={require_guarantee} to its admin address"
        )
    if not command and (brokers is not None or timeout_s is not None):
        raise click.UsageError(
            "--brokers and --timeout need a COMMAND. A sidecar that keeps running waits for its cluster without a limit"
        )
    from_options = partial(
        from_arguments,
        bootstrap=bootstrap,
        command_config=command_config,
        level=level,
        write_barrier=write_barrier,
        wait_timeout_ms=wait_timeout_ms,
        identity=identity,
        address_map=address_map,
    )

    if command:
        from tidegate.child_sidecar import CLUSTER_START_TIMEOUT_S
        from tidegate.child_sidecar.starting import Addresses, start, with_addresses
        from tidegate.cli.run_command import run_command
        from tidegate.sidecar.survey import LoginAttempts

        def configure(free: Addresses) -> SidecarConfig:
            if config_file is not None:
                return with_addresses(load_for_server(load_sidecar, config_file), free)
            return from_options(
                listen=listen or str(free.bind),
                node_ports=node_ports or str(free.node_ports),
                admin=admin or str(free.admin),
            )

        timeout_s = timeout_s or CLUSTER_START_TIMEOUT_S
        starting = partial(
            start,
            configure,
            timeout_s,
            attempts=LoginAttempts(retries_scram=True),
            require_guarantee=require_guarantee,
            awaited_brokers=brokers,
        )
        ctx.exit(run_command(command, starting))

    # After an upgrade, clients are already waiting at the ports. Writing the configuration's warnings must not block.
    with queued_stderr():
        if config_file is not None:
            config = load_for_server(load_sidecar, config_file)
        else:
            config = from_options(listen=listen, node_ports=node_ports, admin=admin)

        from tidegate.sidecar import process

        ctx.exit(process.run(config, None if config_file is None else Path(config_file)))
