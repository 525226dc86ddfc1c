"""The group of all commands; `COMMANDS` lists them."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any, Final

import click

from tidegate.cli.exit_codes import USAGE
from tidegate.runtime.printable import printable_streams

COMMANDS: Final[Mapping[str, str]] = {
    "run": "Run the sidecar in front of a Kafka cluster.",
    "backend": "Run the Python metadata backend.",
    "demo": "Show stale reads, and how the sidecar prevents them.",
    "verify": "Count stale reads on your own cluster, with and without a sidecar.",
    "status": "Show the state of a running sidecar.",
    "token": "Pass on to other sidecars what clients have seen.",
    "wait": "Wait until all brokers show the latest metadata.",
    "lag": "Show how far each broker's metadata is behind.",
    "changes": "Print metadata changes as they are committed.",
    "inspect": "Decode requests, captures and log segments.",
    "check": "Validate a configuration file.",
    "schema": "Print the JSON Schema of a configuration.",
}
"""The summary of each command for `tidegate --help`, which does not import it: `run` is `tidegate.cli.run.run`."""


class LazyGroup(click.Group):
    """A group that imports a command's module when the command is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands, in the order of the table."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command; None if there is none of that name."""
        if cmd_name not in COMMANDS:
            return None
        command = getattr(import_module(f"tidegate.cli.{cmd_name}"), cmd_name)
        assert isinstance(command, click.Command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the list in `tidegate --help` from the table."""
        with formatter.section("Commands"):
            formatter.write_dl(list(COMMANDS.items()))

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command with its output escaped; an invalid configuration ends it with one line for each fault."""
        from tidegate.config.faults import ConfigError

        # In a pipe, click would otherwise drop the escape sequences of a name instead of letting them be shown.
        ctx.color = True
        with printable_streams():
            try:
                return super().invoke(ctx)
            except ConfigError as error:
                click.echo(error, err=True)
                ctx.exit(USAGE)
            except click.ClickException as error:
                # The message may quote a file's name or content, so show it while the streams still escape.
                error.show()
                ctx.exit(error.exit_code)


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
    """A sidecar proxy that ends stale metadata in Apache Kafka, without changes to clients.

    \b
    Example:
      tidegate demo
      tidegate run --bootstrap 127.0.0.1:9092
    """
