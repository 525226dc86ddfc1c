"""Loads the configuration of a server, whose warnings belong in the log that this configuration describes."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from tidegate.config.load import log
from tidegate.sidecar import logs

if TYPE_CHECKING:
    from tidegate.config.backend import BackendConfig
    from tidegate.config.sidecar import SidecarConfig

Config = TypeVar("Config", "SidecarConfig", "BackendConfig")


def load_for_server(load: Callable[[str], Config], file: str) -> Config:
    """Return `load(file)`, and log its warnings in the format that the file asks for."""
    warnings: list[logging.LogRecord] = []

    def postpone(warning: logging.LogRecord) -> bool:
        warnings.append(warning)
        return False

    log.addFilter(postpone)
    try:
        config = load(file)
    finally:
        log.removeFilter(postpone)
    if warnings:
        logs.configure(config.logging.level, config.logging.format, sys.stderr)
        for warning in warnings:
            log.warning("%s", warning.getMessage())
    return config
