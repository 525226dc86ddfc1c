"""Reloads the configuration, the certificates and the other configured files while the sidecar runs.

    SIGHUP arrives, or a file has changed and then stayed the same for one check
      -> load the configuration, certificates and tokens; if that fails, nothing changes
      -> without SIGHUP, ignore a configuration that weakens security, because its file may be half written
      -> apply the keys that need no restart, and log the other changed keys

Files are checked and read in threads, so that clients never wait for a disk or a pipe.

Open connections keep their TLS context. A connection that has logged in with the sidecar's credentials uses the new
credentials when it has to re-authenticate. A client's connection is closed if the new settings may no longer accept its
certificate. See tests/architecture/wire_rules.md 6.2.
"""

import asyncio
import logging
import os
from collections.abc import Iterable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from pydantic import BaseModel

from tidegate.config.changes import Changes, RestartRequired, changes
from tidegate.config.clients.system_properties import jaas_file, system_properties
from tidegate.config.faults import ConfigError
from tidegate.config.files import DefaultTrustStore, file_error, read_token
from tidegate.config.rules import is_tls
from tidegate.config.sidecar import Listener as ListenerConfig
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.tls import TlsContext, files_of, server_context
from tidegate.config.weakening import weakenings
from tidegate.runtime.daemon_thread import DaemonThread, run_in_daemon_thread
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.audit.audit_file import AuditFile
from tidegate.sidecar.net.credentials.access import Access

log = logging.getLogger("tidegate.reload")

CHECK_INTERVAL_S: Final = 1.0
"""How often the files are checked for changes."""
SIGNAL: Final = "SIGHUP"
"""The reason that is passed to `Reloader.reload` if the reload was requested, and was not caused by a changed file."""
LOAD_TIMEOUT_S: Final = 30.0

_HUNG_LOADS_MAX: Final = 16
_OUTPUT_FILE_KEYS: Final = ("audit_file", "state_file")

_FileState = tuple[int, int, int]
_FileStates = dict[Path, _FileState | None]


class Reloadable(Protocol):
    """The part of `App` that the `Reloader` uses."""

    config: SidecarConfig

    def reconfigure(self, config: SidecarConfig, security: "SecurityFiles") -> None:
        """Applies a new configuration."""


class SecurityFiles:
    """Loads the certificates, keys and secrets that a configuration refers to, and opens the audit log's file.

    Args:
        former: the configuration that is in use.
        keeps_login: see `Access.prepare`.

    Attributes:
        contexts: the TLS context of each listener, in the order of the listeners; None for a listener without TLS.
        access: the TLS context and the credentials for connections to brokers.
        admin_token: the bearer token of the admin listener, if it has one.
        audit_file: the file of the audit log. It is None if the audit log is off, or if its path has not changed.

    Raises:
        ConfigError: a file cannot be used.
    """

    def __init__(self, config: SidecarConfig, former: SidecarConfig, *, keeps_login: bool = False) -> None:
        self.contexts = [listener_tls(listener) for listener in config.listeners]
        self.access = Access.prepare(config.cluster.security, keeps_login=keeps_login)
        self.admin_token = admin_token(config)
        # If the path is unchanged, the audit file is not opened again. A disk that fails or hangs must not prevent a
        # reload that revokes a certificate.
        is_new = config.logging.audit_file != former.logging.audit_file
        self.audit_file = audit_file(config) if is_new else None


def listener_tls(listener: ListenerConfig) -> TlsContext | None:
    """Returns a listener's TLS context, or None if the listener does not use TLS.

    Raises:
        ConfigError: a file cannot be used.
    """
    security = listener.security
    return server_context(security.ssl, security.client_auth) if is_tls(security.protocol) else None


def admin_token(config: SidecarConfig) -> str | None:
    """Reads the bearer token that protects the admin HTTP listener. Returns None if no token is configured.

    Raises:
        ConfigError: the token file cannot be used.
    """
    file = config.admin.token_file
    return None if file is None else read_token(file)


def audit_file(config: SidecarConfig) -> AuditFile | None:
    """Opens the file of the audit log. Returns None if the audit log is off.

    Raises:
        ConfigError: the file cannot be opened.
    """
    path = config.logging.audit_file
    return None if path is None else AuditFile(path)


class _Loaded(NamedTuple):
    changes: Changes
    security: SecurityFiles
    file_states: _FileStates
    refused_weakenings: list[str]
    """The reasons why the new configuration was ignored. The list is empty if that configuration was used."""
    weakenings_after_restart: list[str]
    """The weakenings that SIGHUP has accepted, but that apply only after a restart."""


class Reloader:
    """Watches the configured files, and reloads the configuration when they change or when a reload is requested.

    Args:
        source: the configuration file; None if the configuration came from command-line arguments.
        counters: records the outcome of each reload.

    Attributes:
        lock: held during a reload. Any other code that changes the configuration must take this lock, because the end
            of a reload would undo its change.
    """

    def __init__(self, app: Reloadable, source: Path | None, counters: Counters) -> None:
        self._app = app
        self._source = source
        self._counters = counters
        self._file_states = _file_states(app.config, source)
        self._changed_states: _FileStates | None = None
        self._replaced: set[Path] = set()
        self._weakenings_after_restart: list[str] = []
        self._credential_states = _credential_states()
        self.lock = asyncio.Lock()
        self._loads: list[Future[_Loaded]] = []
        self._checker = DaemonThread("tidegate files")

    def close(self) -> None:
        """Ends the thread that checks the files."""
        self._checker.end()

    async def check_files(self) -> None:
        """Reloads the configuration if a watched file has changed. Call this every `CHECK_INTERVAL_S`.

        The reload waits until two checks in a row find the same state, because a file may still be being written.
        """
        if not self._file_states or self.lock.locked():
            return
        file_states = await asyncio.wrap_future(self._checker.submit(self._check, self._app.config))
        if file_states == self._file_states:
            self._changed_states = None
        elif file_states == self._changed_states:
            names = sorted({str(file) for file, _ in file_states.items() ^ self._file_states.items()})
            await self.reload(f"{', '.join(names)} changed")
        else:
            self._changed_states = file_states

    async def reload(self, why: str) -> None:
        """Reloads the configuration and all its files. Logs which keys were applied and which need a restart, or why
        the reload failed.
        """
        async with self.lock:
            ended = "refused"
            try:
                loaded = await self._load_in_thread(why)
            except ConfigError as error:
                _log_failure(str(error))
            except RestartRequired as error:
                _log_failure(f"the new one needs a restart ({error})")
            except TimeoutError:
                _log_failure("a file is a pipe without a writer, or its disk hangs; correct that, and send SIGHUP")
            else:
                self._app.reconfigure(loaded.changes.config, loaded.security)
                self._file_states = loaded.file_states
                _log_changes(why, loaded.changes)
                if loaded.refused_weakenings:
                    _log_refused_weakenings(self._app.config, self._source, loaded.refused_weakenings)
                else:
                    self._weakenings_after_restart = loaded.weakenings_after_restart
                    ended = "needs_restart" if loaded.changes.restart else "done"
            finally:
                self._counters.reloads[ended] += 1
                self._counters.last_reload_refused = ended == "refused"
                self._changed_states = None

    async def _load_in_thread(self, why: str) -> _Loaded:
        """Reads the configuration and its files in a new thread.

        Each load has its own thread, so that a load that hangs does not block the next load.
        """
        self._loads = [load for load in self._loads if not load.done()]
        if len(self._loads) >= _HUNG_LOADS_MAX:
            raise TimeoutError
        load = run_in_daemon_thread("tidegate reload", partial(self._read_files, self._app.config, why))
        self._loads.append(load)
        async with asyncio.timeout(LOAD_TIMEOUT_S):
            return await asyncio.wrap_future(load)

    # These methods run in threads

    def _check(self, config: SidecarConfig) -> _FileStates:
        self._warn_of_replaced_files(config, but=self._replaced)
        return _file_states(config, self._source)

    def _read_files(self, former: SidecarConfig, why: str) -> _Loaded:
        # Take each file's state before reading the file. If the file changes during the load, it is then loaded again.
        before = self._file_states = _file_states(former, self._source)
        self._warn_of_replaced_files(former)
        _refuse_pipes([] if self._source is None else [self._source])
        if why != SIGNAL:
            _refuse_lost_trust_store(former)
        new = _load(former, self._source)
        refused = []
        if why != SIGNAL:
            refused = [each for each in weakenings(former, new) if each not in self._weakenings_after_restart]
        if refused:
            # Certificates must still be renewed and revoked, so the reload continues with the running settings.
            new = former
        outcome = changes(former, new)
        states = {file: before.get(file, state) for file, state in _file_states(outcome.config, self._source).items()}
        _refuse_pipes(watched_files(outcome.config, None))
        _refuse_pipes(sorted({*configured_files(outcome.config)} - {*configured_files(former)}))
        # A password from a pipe cannot be read again. Keep that login, so that certificates can still be renewed.
        sasl = outcome.config.cluster.security.sasl
        keeps_login = sasl == former.cluster.security.sasl and any(map(_is_pipe, _files_in(sasl)))
        security = SecurityFiles(outcome.config, former, keeps_login=keeps_login)
        if why == SIGNAL:
            self._warn_of_old_credentials()
        return _Loaded(outcome, security, states, refused, list(weakenings(outcome.config, new)))

    def _warn_of_replaced_files(self, config: SidecarConfig, but: Iterable[Path] = ()) -> None:
        self._replaced = set(filter(_is_replaced_on_host, watched_files(config, self._source)))
        for file in sorted(self._replaced.difference(but)):
            log.warning(
                "%s is mounted as a single file, and was replaced on the host: reloads read its old content; "
                "restart the container, and mount the file's folder instead (in Kubernetes, without subPath)",
                file,
            )

    def _warn_of_old_credentials(self) -> None:
        """Logs a warning that lists the files in systemd's credentials directory that systemd has not updated. Such a
        file is a copy, and can be older than its original.

        A file is listed if it has not changed since startup or since the last requested reload.

        The user who requests a reload may have replaced an original file, which the sidecar cannot see.
        """
        former, self._credential_states = self._credential_states, _credential_states()
        if same := [str(file) for file, state in self._credential_states.items() if former.get(file) == state]:
            log.warning(
                "systemd has not renewed its copy of %s: if you have replaced the original of a LoadCredential, "
                "restart the service, or from systemd 260 set RefreshOnReload=credentials",
                ", ".join(same),
            )


def configured_files(config: SidecarConfig, source: Path | None = None) -> Iterator[Path]:
    """Yields the configuration file and every input file that the configuration refers to."""
    return _files_in((source, config))


def _files_in(value: object) -> Iterator[Path]:
    if isinstance(value, Path):
        yield value
    elif isinstance(value, BaseModel):
        yield from _files_in([each for key, each in value if key not in _OUTPUT_FILE_KEYS])
    elif isinstance(value, list | tuple):
        for each in value:
            yield from _files_in(each)


def watched_files(config: SidecarConfig, source: Path | None) -> Iterable[Path]:
    """Yields the files whose change triggers a reload.

    The files with the password or token for the brokers are not included, because they are read again for each login.
    """
    if source is not None:
        yield source
    if (command_config := _command_config(config)) is not None:
        yield command_config
        if config.cluster.security.sasl.mechanism and (jaas := jaas_file(system_properties())) and os.path.isfile(jaas):
            yield jaas
    yield from files_of(config.cluster.security.ssl)
    for listener in config.listeners:
        yield from files_of(listener.security.ssl)
    if config.admin.token_file is not None:
        yield config.admin.token_file


def _command_config(config: SidecarConfig) -> Path | None:
    """Returns the path given with `--command-config`, or None if there is none or it is not a regular file.

    A pipe, such as `--command-config <(...)`, cannot be read a second time.
    """
    file = config.cluster.command_config
    return None if file is None or (os.path.exists(file) and not os.path.isfile(file)) else file


def _refuse_pipes(files: Iterable[Path]) -> None:
    for file in filter(_is_pipe, files):
        raise file_error(file, "is a pipe, which cannot be read a second time; use a regular file")


def _refuse_lost_trust_store(config: SidecarConfig) -> None:
    """Raises `ConfigError` if the `DefaultTrustStore` of the running configuration no longer exists.

    A missing store means the system's CAs. So a reload while the store is being replaced would widen the trust, and
    would stop watching the store.
    """
    for file in configured_files(config):
        if isinstance(file, DefaultTrustStore) and not os.path.exists(file):
            raise file_error(file, "no longer exists; restore it, or send SIGHUP to trust the system's CAs instead")


def _is_pipe(file: Path) -> bool:
    with suppress(OSError):
        return file.is_fifo()
    return False


def _load(config: SidecarConfig, source: Path | None) -> SidecarConfig:
    if source is None and _command_config(config) is None:
        return config
    # If the sidecar was started with a file, these modules are imported already. Other sidecars never load a YAML
    # parser.
    from tidegate.config.cluster_arguments import load_cluster
    from tidegate.config.load import load_sidecar

    if source is not None:
        return load_sidecar(source)
    found = load_cluster(
        config.cluster.bootstrap_servers, config.cluster.command_config, address_map=config.cluster.address_map
    )
    cluster = config.cluster.model_copy(update={key: getattr(found, key) for key in found.model_fields_set})
    return config.model_copy(update={"cluster": cluster})


def _file_states(config: SidecarConfig, source: Path | None) -> _FileStates:
    return {file: _file_state(file) for file in watched_files(config, source)}


def _file_state(file: Path) -> _FileState | None:
    try:
        found = file.stat()
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_size


def _credential_states() -> dict[Path, _FileState | None]:
    """Returns the inode, modification time and size of each file in systemd's credentials directory for this
    service.
    """
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    try:
        return {file: _file_state(file) for file in sorted(Path(folder).iterdir())} if folder else {}
    except OSError:
        return {}


def _is_replaced_on_host(file: Path) -> bool:
    """Returns whether a file is mounted into the container, and has since been replaced or deleted on the host.

    The mount keeps the old file, whose link count is then 0. A file behind `/dev/fd/N` can have no links either, but
    its resolved path does not exist.
    """
    try:
        # Check twice, because an ordinary file also has no links if it is replaced during the call.
        return all(Path(os.path.realpath(file)).stat().st_nlink == 0 for _ in range(2))
    except OSError:
        return False


def _log_failure(faults: str) -> None:
    for fault in faults.splitlines():
        log.error("reload failed, the previous configuration stays in use: %s", fault)


def _log_refused_weakenings(config: SidecarConfig, source: Path | None, refused: list[str]) -> None:
    files = filter(None, (source, config.cluster.command_config))
    log.error(
        "%s is not applied, because it weakens security: %s. If the file is complete, send SIGHUP or restart the "
        "sidecar. Until then, the previous configuration stays in use, and its certificates and token are reloaded",
        " with ".join(map(str, files)),
        "; ".join(refused),
    )


def _log_changes(why: str, outcome: Changes) -> None:
    log.info("reloaded (%s)", why)
    if outcome.live:
        log.info("applied: %s", ", ".join(outcome.live))
    if outcome.restart:
        log.warning("changed, but not applied until a restart: %s", ", ".join(outcome.restart))
    if outcome.weakened:
        log.warning("the new configuration weakens security: %s; is its file complete?", "; ".join(outcome.weakened))
