"""Reads a `--command-config` file for tests that need only its security settings."""

from tidegate.config.load import read_command_config
from tidegate.config.sidecar import ClusterSecurity


def load_security(path):
    return ClusterSecurity.model_validate(read_command_config(path)["security"])
