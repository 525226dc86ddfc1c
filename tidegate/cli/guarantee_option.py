"""Defines the option `--require-guarantee` of the commands `run`, `status` and `wait`."""

from __future__ import annotations

import click

from tidegate.runtime.required_guarantee import REQUIRABLE

require_guarantee_option = click.option(
    "--require-guarantee",
    type=click.Choice(REQUIRABLE, case_sensitive=False),
    help="Fail unless Tidegate can give at least this guarantee on the cluster. `degraded` needs brokers that "
    "report their metadata offsets, and `full` also needs the permission Describe on the cluster.",
)
