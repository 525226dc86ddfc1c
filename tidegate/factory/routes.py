"""Adapts the options of the Kafka clients that a `Factory` creates, so that the clients use the factory's route. A
route is one of three ways to reach the brokers: directly, through a sidecar that is already running, or through a
sidecar that the factory starts as a child process.

This module knows neither the store nor the created clients. Each `options_for` raises `ValueError` if a client's
options conflict with the route.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, TypeAlias, final

from tidegate.child_sidecar import ChildSidecar, NotReady
from tidegate.client_libraries import OnCredentials
from tidegate.client_libraries.client_options import rules
from tidegate.client_libraries.client_options.brokers import check_brokers, warn_of_tls_prefix
from tidegate.client_libraries.client_options.dialects import DIALECTS
from tidegate.client_libraries.client_options.reading import ClientOptions, split_brokers, uses_tls
from tidegate.factory.new_credentials import follow_credentials
from tidegate.sidecar_admin import SidecarAdmin, import_for_requests

log = logging.getLogger("tidegate.factory")

_DO_NOT_WAIT: Final = (
    "If the brokers are merely down, a service can still start: pass wait_for_brokers=False to Factory"
)


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class ChildArguments:
    """The arguments of `Factory` that configure the sidecar process which the factory starts. The argument `bootstrap`
    is not stored here.

    Attributes:
        on_report: None if `start` waits for the brokers. Otherwise it is `late_start.handle_report`, with the store
            already bound as its first argument.
    """

    security: Mapping[str, Any] | None
    command_config: str | None
    identity: str
    consistency: Mapping[str, str]
    address_map: Sequence[str]
    on_report: Callable[..., None] | None

    @property
    def waits_for_brokers(self) -> bool:
        """Whether the method `start` of this class blocks until the new sidecar has connected to the brokers and is
        ready.
        """
        return self.on_report is None

    @property
    def is_explicit(self) -> bool:
        """Whether `Factory` was called with the argument `security` or `command_config`. These arguments give the
        sidecar its own TLS and login settings.
        """
        return bool(self.security) or self.command_config is not None

    @property
    def lends_identity(self) -> bool:
        """Whether the factory has `identity="sidecar"`. In that mode, the clients do not log in, and the sidecar uses
        its own login for all their connections to the brokers.
        """
        return self.identity.lower() == "sidecar"

    @property
    def may_name_brokers(self) -> bool:
        """Whether the factory's arguments might contain bootstrap servers. This is true in two cases: the argument
        `security` contains bootstrap servers, or the argument `command_config` names a file.

        The file is not read.
        """
        names = DIALECTS["confluent-kafka"].brokers
        return self.command_config is not None or any(map((self.security or {}).get, names))

    def file_lacks_brokers(self) -> bool:
        """Returns True if the factory's argument `command_config` names a valid file, but that file contains no
        bootstrap servers.

        The first client then has to supply the brokers.
        """
        # Imported here and below, because usually only the sidecar's process needs to read a configuration.
        from tidegate.config.faults import ConfigError
        from tidegate.config.load import read_command_config

        # A pipe cannot be read again.
        if self.security or self.command_config is None or not os.path.isfile(self.command_config):
            return False
        try:
            return "bootstrap_servers" not in read_command_config(self.command_config)
        except ConfigError:
            return False

    def brokers(self) -> str:
        """Returns the bootstrap servers that are set in the factory's argument `command_config` or `security`. Raises
        `ValueError` if neither argument sets bootstrap servers.
        """
        from tidegate.config.cluster_arguments import load_cluster
        from tidegate.config.faults import ConfigError

        try:
            return ",".join(map(str, load_cluster(None, self.command_config, self.security).bootstrap_servers))
        except ConfigError as error:
            raise ValueError(str(error)) from None

    def start(self, brokers: str | None, lender: ClientOptions | None = None) -> ChildSidecar:
        """Starts the sidecar process, and returns the `ChildSidecar` that manages the process. `lender` is either None
        or the options of a Kafka client. If `lender` is given, the sidecar uses that client's TLS and login settings.

        It raises the same types of errors as `ChildSidecar`.
        """
        is_borrowed = lender is not None
        if self.on_report is not None:
            import_for_requests()
        try:
            return ChildSidecar(
                brokers,
                self.security if lender is None else lender.properties,
                self.consistency,
                command_config=self.command_config,
                identity=self.identity,
                address_map=self.address_map,
                checks_head=is_borrowed or not self.waits_for_brokers,
                takes_secrets=lender is not None and lender.secret is not None,
                lender=None if lender is None else {"option_names": lender.option_names},
                on_report=self.on_report and partial(self.on_report, is_borrowed=is_borrowed),
            )
        except NotReady as error:
            raise ConnectionError(f"{error}. {_DO_NOT_WAIT}") from None
        except ValueError as error:
            if "identity: must be sidecar" in str(error):
                raise ValueError(f"{error}; {rules.LEND_IDENTITY}") from None
            raise


def is_unreachable(error: Exception) -> bool:
    """Returns whether `error` means that `ChildArguments.start` has timed out while waiting for the brokers."""
    return isinstance(error, ConnectionError) and str(error).endswith(_DO_NOT_WAIT)


@final
class Direct:
    """The route without a sidecar, on which clients connect directly to the brokers. A factory uses this route if it
    was created with `ConsistencyContextStore.empty()`, which turns consistency off.

    Clients keep their options. The factory only adds the brokers if the options have none.

    Args:
        were_given: whether the brokers come from the factory's arguments. If so, a client that lists brokers must
            list at least one of them.
    """

    def __init__(self, bootstrap: str, *, were_given: bool) -> None:
        self.bootstrap = bootstrap
        self._were_given = were_given

    def options_for(self, client: ClientOptions, bootstrap: str) -> dict[str, Any]:
        """Returns a copy of the client's options. If the options list no bootstrap servers, the copy gets the servers
        in `bootstrap`.
        """
        known = split_brokers(self.bootstrap) if self._were_given else client.brokers
        names_brokers = check_brokers(client, known)
        return dict(client.given) if names_brokers else client.with_brokers(bootstrap)


@final
class ThroughRunning:
    """The route through a sidecar that is already running.

    That sidecar may be on another machine, so clients keep their TLS and login settings.

    Raises:
        ValueError: with the sidecar's consistency settings, reads would not wait for the offset in a store.
        ConnectionError: the sidecar does not respond.
    """

    def __init__(self, admin: SidecarAdmin) -> None:
        _, config = admin.request("/config")
        try:
            listener = config["listeners"][0]
            bound_host, _, port = listener["bind"].rpartition(":")
            level = config["consistency"]["level"]
            scope = config["consistency"]["scope"]
            brokers = config["cluster"]["bootstrap_servers"]
            self._takes_tls = uses_tls(listener["security"]["protocol"])
        except (KeyError, IndexError, TypeError, AttributeError) as error:
            raise admin.not_a_sidecar_error() from error
        if level == "eventual" or scope != "service":
            raise ValueError(
                f"the sidecar at {admin.address} must have consistency.scope: service, and a consistency.level other "
                "than eventual; otherwise its clients would not see what is in the store"
            )
        host = listener["advertised_host"]
        if host is None:
            self.bootstrap = f"{bound_host}:{port}"
        else:
            self.bootstrap = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self._known = (*split_brokers(brokers), self.bootstrap)

    def options_for(self, client: ClientOptions, bootstrap: str) -> dict[str, Any]:
        """Returns a copy of the client's options in which the bootstrap servers are replaced by `bootstrap`, the
        sidecar's address.
        """
        if check_brokers(client, self._known) and client.uses_tls and not self._takes_tls:
            raise ValueError(
                f"{client.dialect.protocol} asks for TLS, but the running sidecar takes clients without TLS; "
                "give its listener a certificate, or turn TLS off in this client"
            )
        return client.with_brokers(bootstrap)


@final
class ThroughChild:
    """The route through the sidecar process that the factory has started, which listens on the loopback interface.

    This sidecar makes the TLS connections to the brokers for its clients. With `identity="sidecar"`, it also logs in
    for them.

    Args:
        first: the client for which the sidecar was started. It is None if the brokers were passed to the factory.
    """

    def __init__(self, child: ChildSidecar, arguments: ChildArguments, first: ClientOptions | None) -> None:
        self.bootstrap = child.bootstrap
        self._child = child
        self._last_secret = first and first.secret
        self._known = (*child.brokers, *(first.brokers if first else ()), child.bootstrap)
        self._fingerprints = child.fingerprints
        self._arguments = arguments
        self._has_warned_of_context = False
        # If the sidecar uses the first client's settings, `start_for` has already checked that client's brokers.
        self._checked_brokers = first.brokers if first and not arguments.is_explicit else ()
        # Drop the first client's callbacks. They may refer to that client, and would then keep it alive.
        self._first = first and replace(first, given={name: first.given[name] for name in first.tls.local})

    def options_for(self, client: ClientOptions, bootstrap: str) -> dict[str, Any]:
        """Checks that the client's options are compatible with the sidecar. Returns a copy of the options that makes
        the client connect to the sidecar.
        """
        self._child.read_mailbox()
        lends_identity = self._arguments.lends_identity
        names_brokers = check_brokers(client, self._known)
        if client.brokers and client.brokers != self._checked_brokers and not client.uses_tls:
            self._checked_brokers = client.brokers
            warn_of_tls_prefix(client.brokers_option, client.brokers, self._fingerprints["protocol"][0])
        names_usual_option = names_brokers and client.dialect.brokers[0] in client.given
        is_meant_for_brokers = names_usual_option or client.uses_tls or (client.uses_sasl and lends_identity)
        if self._first is None and not is_meant_for_brokers:
            # These options already describe the connection to the sidecar, not a connection to the brokers.
            return client.with_brokers(bootstrap)
        rules.check_usable(client, lends_identity=lends_identity)
        if self._first is not None and not self._arguments.is_explicit and client.has_user_of(self._first):
            self._follow_secret(client, self._first)
        elif not self._connects_as_first(client):
            self._check_security(client)
        if lends_identity and client.may_hide_certificate and not self._has_warned_of_context:
            self._has_warned_of_context = True
            log.warning(
                'ssl_context is not used: with identity="sidecar", this client has the permissions of the '
                "sidecar's login, whichever certificate is in the context; another principal needs another factory"
            )
        return client.for_child(bootstrap, keeps_login=not lends_identity)

    def on_credentials(self, client: ClientOptions) -> OnCredentials:
        """Returns a callback that passes a new password of `client` on to the sidecar. The callback runs when the
        program calls the client's `set_sasl_credentials`.
        """
        lender = None if self._arguments.is_explicit else self._first
        return follow_credentials(self._child, client, lender, lends_identity=self._arguments.lends_identity)

    def _follow_secret(self, client: ClientOptions, lender: ClientOptions) -> None:
        """Checks a client's options, and sends the client's password or OAuth client secret to the sidecar.

        `client` must log in as the same user as `lender`, the first client, whose login the sidecar uses.
        """
        with_first_secret = client.with_secret_of(lender)
        if not self._connects_as_first(with_first_secret):
            self._check_security(with_first_secret)
        assert client.secret is not None, "`has_user_of` requires one"
        lends_identity = self._arguments.lends_identity
        # If the secret is new, wait for the sidecar to check it, so that the guarantee also covers this client's first
        # read. A known secret is sent too, because another process may have replaced it.
        is_in_use = self._child.offer(client.secret, waits=lends_identity or client.secret != self._last_secret)
        if is_in_use is None:
            # The sidecar has not answered, as during a restart, so assume that it still uses the last known secret.
            is_in_use = client.secret == self._last_secret
        # If the sidecar logs in for the client, no broker would ever tell the client that its secret is wrong.
        if lends_identity and not is_in_use:
            raise rules.different_secret_error(client)
        self._last_secret = client.secret

    def _connects_as_first(self, client: ClientOptions) -> bool:
        """Returns whether `client` has the same protocol and TLS settings as the factory's first client.

        With `identity="sidecar"`, the login must be the same too. If the settings are the same, they need no new check.
        """
        first = self._first
        if first is None or (client.protocol, client.tls) != (first.protocol, first.tls):
            return False
        if any(client.given[name] is not first.given[name] for name in client.tls.local):
            return False
        return client.login == first.login or not self._arguments.lends_identity

    def _check_security(self, client: ClientOptions) -> None:
        rules.check_protocol(client, self._fingerprints)
        option = rules.differing_tls_option(client, self._fingerprints, is_explicit=self._arguments.is_explicit)
        is_meant_for_sidecar = client.brokers == (self.bootstrap,) and not client.uses_tls
        if option is not None and not is_meant_for_sidecar:
            raise ValueError(
                f"{option} differs from the TLS settings with which this factory's sidecar reaches the brokers; "
                "give all clients the sidecar's settings, or use another factory"
            )
        if self._arguments.lends_identity:
            rules.check_login(client, self._fingerprints)


Route: TypeAlias = Direct | ThroughRunning | ThroughChild


def start_for(first: ClientOptions, arguments: ChildArguments) -> ChildSidecar:
    """Starts and returns a sidecar process. `first` has the options of the first Kafka client that the factory creates.
    The sidecar connects to the bootstrap servers in these options.

    No connection is made before the client's options have passed all checks.

    Raises:
        ValueError: the client lists no brokers, or the sidecar cannot connect with the client's settings.
        ConnectionError: for the same reasons as in `ChildSidecar`.
    """
    if not first.brokers:
        raise ValueError(_missing_brokers_message(first))
    rules.check_usable(first, lends_identity=arguments.lends_identity)
    brokers = ",".join(first.brokers)
    if arguments.is_explicit:
        _check_against_explicit(first, arguments)
        return arguments.start(brokers)
    rules.check_transferable(first, lends_identity=arguments.lends_identity)
    warn_of_tls_prefix(first.brokers_option, first.brokers, first.protocol)
    try:
        child = arguments.start(brokers, first)
    except ValueError as error:
        raise rules.with_client_option_names(first, error, lends_identity=arguments.lends_identity) from None
    if child.why_no_head is not None:
        warn_of_no_head(child.why_no_head, is_borrowed=True)
    return child


def warn_of_no_head(why: str, *, is_borrowed: bool) -> None:
    """Logs a warning that the brokers reject the sidecar's DescribeQuorum requests.

    The sidecar then cannot learn the head of the metadata log, and gives only a part of the guarantee.
    """
    if not is_borrowed:
        log.warning("the sidecar's login gets only a part of the guarantee: %s", why)
        return
    log.warning(
        "the sidecar has the login of the factory's first client, which gets only a part of the guarantee: %s. "
        "Or give the sidecar a login of its own, with Describe on the cluster and on the topics: "
        "Factory(store, security=...)",
        why,
    )


def _check_against_explicit(first: ClientOptions, arguments: ChildArguments) -> None:
    from tidegate.client_libraries.client_options.fingerprints import load_fingerprints

    sidecar = load_fingerprints(arguments.command_config, arguments.security)
    rules.check_protocol(first, sidecar)
    option = rules.differing_tls_option(first, sidecar, is_explicit=True)
    if arguments.lends_identity:
        rules.check_login(first, sidecar)
    if option is not None and first.uses_tls:
        winner = "security" if arguments.security else "command_config"
        log.warning("%s differs from the TLS settings in the factory's %s, which are used instead", option, winner)


def _missing_brokers_message(first: ClientOptions) -> str:
    message = f"the first client of a factory must name the brokers, in {first.brokers_option}"
    if first.given.get("bootstrap_servers"):
        return f'{message}; for bootstrap_servers, pass library="kafka-python" or library="aiokafka"'
    return f"{message}; or pass them to Factory"
