"""Converts the configuration to the settings of the core, at the start and on a reload."""

from typing import Final

from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.core.cluster.probes.settings import ACTIVE_MS, ProbeSettings
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings, OnTimeout
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.core.sidecar import Sidecar

BUSY_TIMEOUT_MS: Final = 20_000
"""Below the 30 s after which Java's clients give up a request."""


def gate_settings(config: SidecarConfig) -> GateSettings:
    """Returns the settings for gated requests."""
    consistency = config.consistency
    return GateSettings(
        level=Level(consistency.level),
        wait_timeout_ms=consistency.wait_timeout_ms,
        busy_timeout_ms=None if "wait_timeout_ms" in consistency.model_fields_set else BUSY_TIMEOUT_MS,
        stall_limit_ms=consistency.stall_limit_ms,
        on_timeout=OnTimeout(consistency.on_timeout),
        write_barrier=Barrier(consistency.write_barrier),
        held_requests_max=config.limits.held_requests,
        held_bytes_max=config.limits.held_bytes,
    )


def core_of(config: SidecarConfig, start: int = 0) -> Sidecar:
    """Returns a new core with the configured settings; for ``start`` see `ProbeSettings`."""
    probe = config.cluster.probe
    return Sidecar(
        gate_settings(config),
        probe_settings=ProbeSettings(
            idle_interval_ms=probe.idle_interval_ms,
            min_interval_ms=probe.min_interval_ms,
            timeout_ms=probe.timeout_ms,
            start=start,
            # They would exceed a longer interval that was asked for.
            bursts=(probe.idle_interval_ms or 0) <= ACTIVE_MS,
        ),
        sessions_max=config.limits.sessions,
        session_idle_ms=config.limits.session_idle_ms,
    )
