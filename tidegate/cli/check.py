"""Implements `tidegate check FILE`, which validates a configuration file."""

from __future__ import annotations

import click

from tidegate.cli.backend_packages import require_backend_packages
from tidegate.cli.paths import PATH
from tidegate.config.backend import BackendConfig
from tidegate.config.load import load_any
from tidegate.config.sidecar import Cluster, SidecarConfig
from tidegate.runtime.printable import one_line


@click.command()
@click.option(
    "--files",
    is_flag=True,
    help="Also open the files that FILE refers to, such as certificates, keys and password files.",
)
@click.option("--config", "config_file", type=PATH, metavar="FILE", help="The same as the argument FILE.")
@click.argument("file", type=PATH, required=False)
@click.pass_context
def check(ctx: click.Context, file: str | None, config_file: str | None, files: bool) -> None:
    """Validate a configuration file.

    FILE is a sidecar's configuration, a backend's configuration, or the properties of a Kafka client.
    The command recognizes the kind of file by its keys. If the file is invalid, the exit code is 2, and
    the first twenty errors are printed to standard error as `FILE:LINE: key.path: reason`.

    For a client's properties, the command prints the connection settings that it has found, such as `2
    brokers, SSL, no login`. If it finds neither brokers nor a security.protocol, the exit code is 2. A
    file without brokers is also invalid if it has a misspelt bootstrap.servers. If the result is
    PLAINTEXT although the file has a security.protocol with TLS or SASL, the command warns that this
    setting is not used.

    \b
    Example:
      tidegate check --files sidecar.yaml
    """
    if file is None:
        file = config_file
    elif config_file is not None:
        raise click.UsageError("Give either FILE or --config FILE, not both.")
    if file is None:
        raise click.UsageError("Missing argument 'FILE'.")
    config = load_any(file)
    if files:
        _open_files(ctx, config)
    kind = {BackendConfig: "backend", SidecarConfig: "sidecar", Cluster: "client"}[type(config)]
    # Unknown properties are ignored, so the summary shows what was recognized.
    understood = f": {_connection_summary(config)}" if isinstance(config, Cluster) else ""
    click.echo(one_line(f"{file}: valid {kind} configuration{understood}"))


def _connection_summary(cluster: Cluster) -> str:
    """Returns a short text with the number of bootstrap servers, the security protocol and the kind of login.

    The text contains no value that could be a secret.
    """
    security = cluster.security
    count = len(cluster.bootstrap_servers)
    brokers = f"{count} brokers" if count > 1 else "1 broker" if count else "no brokers"
    logins = [security.sasl.mechanism] if security.sasl.mechanism else []
    certificates = ["a client certificate"] if security.ssl.cert_file is not None else []
    login = f"login with {' and '.join([*logins, *certificates])}" if logins or certificates else "no login"
    return f"{brokers}, {security.protocol}, {login}"


def _open_files(ctx: click.Context, config: SidecarConfig | BackendConfig | Cluster) -> None:
    """Checks each file that the configuration refers to, such as a certificate or a key, by opening it. Raises
    `ConfigError` if a file is unusable.

    It uses the same code as a sidecar or backend that starts with this configuration.
    """
    if isinstance(config, BackendConfig):
        require_backend_packages(ctx)
        from tidegate.backend.settings_from_config import settings_of

        settings_of(config)
    else:
        from tidegate.sidecar.reloading import SecurityFiles

        if isinstance(config, Cluster):
            config = SidecarConfig.model_construct(cluster=config)
        SecurityFiles(config, former=config)
