"""The options of commands that ask a running sidecar: its admin address and token."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

import click

from tidegate.cli.paths import PATH
from tidegate.config.files import read_token
from tidegate.sidecar_admin import SidecarAdmin

Command: TypeAlias = Callable[..., None]


def admin_options(command: Command) -> Command:
    """Add the options `--admin` and `--token-file`; `sidecar_admin` takes their values."""
    add_address = click.option(
        "--admin",
        default="127.0.0.1:9464",
        show_default=True,
        metavar="HOST:PORT",
        help="Admin address of the sidecar.",
    )
    add_token = click.option(
        "--token-file", type=PATH, metavar="FILE", help="File with the sidecar's admin token, if it requires one."
    )
    return add_address(add_token(command))


def sidecar_admin(ctx: click.Context, admin: str, token_file: str | None) -> SidecarAdmin:
    """Return the admin listener that the options name; exit if the address is invalid."""
    try:
        return SidecarAdmin(admin, None if token_file is None else read_token(token_file))
    except ValueError as error:
        raise click.BadParameter(str(error), ctx, param_hint="--admin") from error
