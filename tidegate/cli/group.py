"""Defines the top-level command `tidegate`. `COMMANDS` lists its subcommands."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any, Final

import click

from tidegate.cli.exit_codes import NOT_STARTED, USAGE
from tidegate.runtime.printable import printable_streams

COMMANDS: Final[Mapping[str, str]] = {
    "run": "Run the sidecar in front of a Kafka cluster.",
    "backend": "Run a Kafka-compatible cluster that stores only metadata.",
    "demo": "Show stale metadata on a test cluster, and how Tidegate prevents it.",
    "verify": "Count stale metadata reads on your cluster, without and with Tidegate.",
    "status": "Show the state of a running sidecar.",
    "token": "Print a sidecar's consistency token, or give it another sidecar's.",
    "wait": "Wait until all live brokers have the latest metadata.",
    "lag": "Show how far each broker's metadata is behind.",
    "changes": "Print metadata changes as they are committed.",
    "inspect": "Decode Kafka requests, packet captures and log segments.",
    "check": "Validate a configuration file.",
    "schema": "Print the JSON Schema of a configuration file.",
}
"""Maps the name of each command to its summary, so that `tidegate --help` does not have to import the commands.

A command's module and function have the command's name. For example, `run` is `tidegate.cli.run.run`.
"""
ERROR_EXIT_CODE: Final = "tidegate.error_exit_code"
"""A key of click's `Context.meta`. A command sets it to choose the exit code for usage and configuration errors."""


class LazyGroup(click.Group):
    """A click group that imports a command's module only when the command is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Returns the names of all commands, in the order of `COMMANDS`."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Imports a command and returns it. Returns None if no command has this name."""
        if cmd_name not in COMMANDS:
            return None
        command = getattr(import_module(f"tidegate.cli.{cmd_name}"), cmd_name)
        assert isinstance(command, click.Command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Writes the list of commands for `tidegate --help`, with the summaries from `COMMANDS`."""
        with formatter.section("Commands"):
            formatter.write_dl(list(COMMANDS.items()))

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parses the options that stand between `tidegate` and the subcommand.

        If such an option is invalid in a line like `tidegate --typo run terraform plan`, the exit code is 125
        (`NOT_STARTED`). A script would take the usual code 2 for the result of `terraform plan`.
        """
        may_run_command = "run" in args[:-1]
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            if not may_run_command:
                raise
            error.show()
            ctx.exit(NOT_STARTED)

    def invoke(self, ctx: click.Context) -> Any:
        """Runs the command, and escapes control characters in its output.

        If the configuration is invalid, this method prints one line for each error, and exits.
        """
        from tidegate.config.faults import ConfigError

        # In a pipe, click would otherwise remove the ANSI escape sequences from a name. We want to print them escaped.
        ctx.color = True
        with printable_streams():
            try:
                return super().invoke(ctx)
            except ConfigError as error:
                click.echo(error, err=True)
                ctx.exit(ctx.meta.get(ERROR_EXIT_CODE, USAGE))
            except click.ClickException as error:
                # The message can quote a file's name or content, so print it while control characters are still
                # escaped.
                error.show()
                ctx.exit(ctx.meta.get(ERROR_EXIT_CODE, error.exit_code))


def _print_version(ctx: click.Context, _option: click.Parameter, requested: bool) -> None:
    if requested and not ctx.resilient_parsing:
        from importlib.metadata import version

        from tidegate.builds import running_build

        click.echo(f"tidegate {version('tidegate')} ({running_build()})")
        ctx.exit()


@click.group(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Show the version and exit.",
)
def tidegate() -> None:
    """Tidegate is a sidecar proxy that ends stale metadata in Apache Kafka. When an admin call such as
    CreateTopics returns, your clients can use the change. You need no new client library and no change
    to the brokers.

    Run `tidegate COMMAND --help` to see the options of a command.

    \b
    Example:
      tidegate demo
      tidegate run --bootstrap 127.0.0.1:9092
    """
