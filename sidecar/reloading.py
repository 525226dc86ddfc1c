"""Reloads the configuration and its files while the sidecar runs (tests/architecture/wire_rules.md 6.2).

    SIGHUP, or a file has changed, and not again since the previous check
      -> load the configuration, certificates and tokens; on an error, nothing changes
      -> apply the keys that need no restart, and log the others

Open connections keep their TLS context and credentials, and are closed if their certificate may no longer be accepted.
"""

import logging
import os
from collections.abc import Iterable, Iterator, MutableMapping
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from pydantic import BaseModel

from tidegate.config.changes import Changes, RestartRequired, changes
from tidegate.config.faults import ConfigError
from tidegate.config.files import file_error, read_token
from tidegate.config.rules import is_tls
from tidegate.config.sidecar import Listener as ListenerConfig
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.tls import TlsContext, files_of, server_context
from tidegate.sidecar.net.audit.audit_file import AuditFile
from tidegate.sidecar.net.credentials.access import Access

log = logging.getLogger("tidegate.reload")

CHECK_INTERVAL_S: Final = 1.0
"""How often the files are checked for changes."""
SIGNAL: Final = "SIGHUP"
"""The cause of a reload that somebody has asked for."""

_WRITTEN: Final = ("audit_file", "state_file")

_FileState = tuple[int, int, int]


class Reloadable(Protocol):
    """The application, as the reloader sees it."""

    config: SidecarConfig

    def reconfigure(self, config: SidecarConfig, security: "SecurityFiles") -> None:
        """Applies a new configuration."""


class SecurityFiles:
    """The contents of the files that a configuration names; raises `ConfigError` if one cannot be used.

    Attributes:
        contexts: the listeners' TLS contexts, in order; None without TLS.
        access: TLS and credentials for brokers.
        admin_token: the bearer token of the admin listener, if any.
        audit_file: the file of the audit log; None if it is off, or the same as before.
    """

    def __init__(self, config: SidecarConfig, former: SidecarConfig) -> None:
        self.contexts = [listener_tls(listener) for listener in config.listeners]
        self.access = Access.prepare(config.cluster.security)
        self.admin_token = admin_token(config)
        # The same file is not opened again: a disk that fails or hangs must not prevent that a certificate is revoked.
        is_new = config.logging.audit_file != former.logging.audit_file
        self.audit_file = audit_file(config) if is_new else None


def listener_tls(listener: ListenerConfig) -> TlsContext | None:
    """Returns a listener's TLS context; None without TLS.

    Raises:
        ConfigError: a file cannot be used.
    """
    security = listener.security
    return server_context(security.ssl, security.client_auth) if is_tls(security.protocol) else None


def admin_token(config: SidecarConfig) -> str | None:
    """Returns the bearer token of the admin listener; None if it needs none.

    Raises:
        ConfigError: its file cannot be used.
    """
    file = config.admin.token_file
    return None if file is None else read_token(file)


def audit_file(config: SidecarConfig) -> AuditFile | None:
    """Returns the open file of the audit log; None if it is off.

    Raises:
        ConfigError: it cannot be opened.
    """
    path = config.logging.audit_file
    return None if path is None else AuditFile(path)


class Reloader:
    """Detects changed files, and reloads.

    Args:
        source: the configuration file; None if the configuration came from arguments.
        counts: the number of reloads by outcome, see `counters.RELOADS`.
    """

    def __init__(self, app: Reloadable, source: Path | None, counts: MutableMapping[str, int]) -> None:
        self._app = app
        self._source = source
        self._counts = counts
        self._file_states = self._read_file_states()
        self._unsettled: dict[Path, _FileState | None] | None = None
        self._replaced: set[Path] = set()
        self._credential_states = _credential_states()

    def check_files(self) -> None:
        """Reloads if files have changed, once they no longer do; to be called every `CHECK_INTERVAL_S`."""
        self._warn_of_replaced_files(but=self._replaced)
        file_states = self._read_file_states()
        if file_states == self._file_states:
            self._unsettled = None
        elif file_states == self._unsettled:
            names = sorted(str(file) for file, state in file_states.items() if self._file_states.get(file, ()) != state)
            self.reload(f"{', '.join(names)} changed" if names else "fewer files configured")
        else:
            self._unsettled = file_states

    def reload(self, why: str) -> None:
        """Reloads everything, and logs the changes, the keys that need a restart, or the errors."""
        app, ended = self._app, "refused"
        try:
            _refuse_pipes([] if self._source is None else [self._source])
            found = _load(app.config, self._source)
            outcome = changes(app.config, found)
            _refuse_pipes(watched_files(outcome.config, None))
            # A password that is in use is read at each login, so its pipe has a writer that repeats it.
            _refuse_pipes(sorted({*configured_files(outcome.config)} - {*configured_files(app.config)}))
            security = SecurityFiles(outcome.config, app.config)
        except ConfigError as error:
            for fault in str(error).splitlines():
                log.error("reload failed, the previous configuration stays in use: %s", fault)
        except RestartRequired as error:
            log.error("reload failed, the previous configuration stays in use: the new one needs a restart (%s)", error)
        else:
            app.reconfigure(outcome.config, security)
            ended = "needs_restart" if outcome.restart else "done"
            _log_changes(why, outcome)
            if why == SIGNAL:
                self._warn_of_old_credentials()
        finally:
            self._counts[ended] += 1
            self._file_states, self._unsettled = self._read_file_states(), None
            self._warn_of_replaced_files()

    def _warn_of_replaced_files(self, but: Iterable[Path] = ()) -> None:
        self._replaced = set(filter(_is_replaced_on_host, watched_files(self._app.config, self._source)))
        for file in sorted(self._replaced.difference(but)):
            log.warning(
                "%s is mounted as a single file, and was replaced on the host: reloads read its old content; "
                "restart the container, and mount the file's folder instead (in Kubernetes, without subPath)",
                file,
            )

    def _warn_of_old_credentials(self) -> None:
        """Whoever asks for a reload may have replaced an original, which the sidecar cannot see."""
        former, self._credential_states = self._credential_states, _credential_states()
        if same := [str(file) for file, state in self._credential_states.items() if former.get(file) == state]:
            log.warning(
                "systemd has not renewed its copy of %s: if you have replaced the original of a LoadCredential, "
                "restart the service, or from systemd 260 set RefreshOnReload=credentials",
                ", ".join(same),
            )

    def _read_file_states(self) -> dict[Path, _FileState | None]:
        return {file: _file_state(file) for file in watched_files(self._app.config, self._source)}


def configured_files(config: SidecarConfig, source: Path | None = None) -> Iterator[Path]:
    """Yields every file that the sidecar reads."""
    return _files_in((source, config))


def _files_in(value: object) -> Iterator[Path]:
    if isinstance(value, Path):
        yield value
    elif isinstance(value, BaseModel):
        yield from _files_in([each for key, each in value if key not in _WRITTEN])
    elif isinstance(value, list | tuple):
        for each in value:
            yield from _files_in(each)


def watched_files(config: SidecarConfig, source: Path | None) -> Iterable[Path]:
    """Returns the files to watch; passwords and tokens for brokers are not among them: they are read when needed."""
    if source is not None:
        yield source
    if (command_config := _command_config(config)) is not None:
        yield command_config
    yield from files_of(config.cluster.security.ssl)
    for listener in config.listeners:
        yield from files_of(listener.security.ssl)
    if config.admin.token_file is not None:
        yield config.admin.token_file


def _command_config(config: SidecarConfig) -> Path | None:
    """A pipe, as of `--command-config <(...)`, cannot be read again."""
    file = config.cluster.command_config
    return None if file is None or (os.path.exists(file) and not os.path.isfile(file)) else file


def _refuse_pipes(files: Iterable[Path]) -> None:
    """Reading a pipe may wait forever, and all clients would wait with it."""
    for file in files:
        with suppress(OSError):
            if file.is_fifo():
                raise file_error(file, "is a pipe, which cannot be read a second time; use a regular file")


def _load(config: SidecarConfig, source: Path | None) -> SidecarConfig:
    if source is None and _command_config(config) is None:
        return config
    # Imported by who has started the sidecar with a file; the others do without a parser of YAML.
    from tidegate.config.cluster_arguments import load_cluster
    from tidegate.config.load import load_sidecar

    if source is not None:
        return load_sidecar(source)
    found = load_cluster(
        config.cluster.bootstrap_servers, config.cluster.command_config, address_map=config.cluster.address_map
    )
    cluster = config.cluster.model_copy(update={key: getattr(found, key) for key in found.model_fields_set})
    return config.model_copy(update={"cluster": cluster})


def _file_state(file: Path) -> _FileState | None:
    try:
        found = file.stat()
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_size


def _credential_states() -> dict[Path, _FileState | None]:
    """Returns the states of the copies that systemd has made for this service."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    try:
        return {file: _file_state(file) for file in sorted(Path(folder).iterdir())} if folder else {}
    except OSError:
        return {}


def _is_replaced_on_host(file: Path) -> bool:
    """A mount keeps a file that no folder has any more. So does `/dev/fd/N`, but that resolves to no file."""
    try:
        # Twice, because an ordinary file has no link either if it is replaced during the call.
        return all(Path(os.path.realpath(file)).stat().st_nlink == 0 for _ in range(2))
    except OSError:
        return False


def _log_changes(why: str, outcome: Changes) -> None:
    log.info("reloaded (%s)", why)
    if outcome.live:
        log.info("applied: %s", ", ".join(outcome.live))
    if outcome.restart:
        log.warning("changed, but not applied until a restart: %s", ", ".join(outcome.restart))
