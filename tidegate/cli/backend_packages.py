"""Checks that the optional packages for Tidegate's metadata backend are installed."""

from __future__ import annotations

from importlib.util import find_spec

import click

from tidegate.cli.exit_codes import USAGE


def require_backend_packages(ctx: click.Context) -> None:
    """Exits if a package for the backend is missing, and prints the command that installs the package."""
    if find_spec("rpds") is None:
        reason = "this command needs rpds-py; install with: pip install rpds-py"
        click.echo(f"tidegate {ctx.info_name}: {reason}", err=True)
        ctx.exit(USAGE)
