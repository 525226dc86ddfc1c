"""Defines every configuration key of the sidecar, with its default, its valid range and its description.

The descriptions also appear in the JSON Schema and in docs/reference/configuration.md. Keys and defaults are a public
interface, so never rename a key. Constraints between keys are in `rules`. If a key without a value would switch a
protection off, mark the key with `NoBlank`.
"""

from __future__ import annotations

import re
from typing import Annotated, Literal, TypeAlias

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    ValidationInfo,
    field_serializer,
    field_validator,
    model_validator,
)

from tidegate.config import rules
from tidegate.config.advice import Advice
from tidegate.config.blanks import Matches, NoBlank
from tidegate.config.cipher_suites import CipherSuite
from tidegate.config.files import DefaultTrustStore
from tidegate.config.origin import Origin
from tidegate.config.values import (
    ANY_CASE,
    SERVERS_MAX,
    SPLIT_AT_COMMAS,
    Address,
    AddressMap,
    Entries,
    Extension,
    File,
    FileOrInline,
    Flag,
    HostPattern,
    HostPort,
    Parameter,
    PortRange,
    Ports,
    ReachableHost,
    Server,
    Text,
    Url,
    Whole,
    as_choice,
)

SecurityProtocol: TypeAlias = Annotated[Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"], ANY_CASE]
ClientAuth: TypeAlias = Annotated[Literal["none", "optional", "required"], ANY_CASE]
SaslMechanism: TypeAlias = Annotated[
    Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "AWS_MSK_IAM", "GSSAPI"], ANY_CASE
]
Level: TypeAlias = Literal["eventual", "session", "linearizable"]
Scope: TypeAlias = Literal["connection", "client_id", "service"]
WriteBarrier: TypeAlias = Literal["none", "visible", "effective", "on_use", "auto"]
OnTimeout: TypeAlias = Literal["error", "freshest", "stale", "close"]
LogLevel: TypeAlias = Annotated[
    Literal["debug", "info", "warning", "error"],
    ANY_CASE,
    # Kafka's own log calls this level WARN.
    BeforeValidator(lambda level: "warning" if as_choice(level, ["warn"]) == "warn" else level),
]
AllowedHosts: TypeAlias = Annotated[
    tuple[HostPattern, ...], Entries(0, 1000), SPLIT_AT_COMMAS, NoBlank("name the hosts", "to use the default policy")
]

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
INT32_MAX = 2**31 - 1
TIB = 2**40
KDC_FAILOVER_S = 60
"""The extra time that the first Kerberos login gets, in case the first Kerberos server (KDC) hangs.

The login takes several requests, and MIT's library waits 10 s for the hanging KDC in each request.
"""
_ONE_IF_EMPTY = BeforeValidator(lambda sections: [{}] if sections is None else sections)
_TLS_TO_BROKERS = Matches("cluster.security.protocol", "SSL")
_NO_BLANK_KERBEROS = NoBlank(
    "name it",
    "to log in as the principal of the default ticket cache",
    only_if=lambda sasl: sasl.mechanism == "GSSAPI" and not (sasl.kerberos_principal or sasl.kerberos_ticket_cache),
)


def _no_blank_aws_identity(remedy: str) -> NoBlank:
    """Return the mark for `aws_profile` and `aws_role_arn`. The two keys exclude each other, so one of them may be
    blank if the other names the identity.
    """
    return NoBlank(
        remedy,
        "to log in with AWS's default credentials",
        only_if=lambda sasl: sasl.mechanism == "AWS_MSK_IAM" and not (sasl.aws_profile or sasl.aws_role_arn),
    )


class Section(BaseModel):
    """The base class of all configuration sections. A section is immutable, rejects unknown keys, and keeps its values
    out of error messages.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True, validate_default=False)

    @model_validator(mode="before")
    @classmethod
    def _may_be_empty(cls, keys: object) -> object:
        """Treat null as an empty section, because YAML parses a section that has only comments as null."""
        return {} if keys is None else keys


class Ssl(Section):
    """The TLS settings, such as the trusted certificate authorities, the certificate and the private key."""

    ca_file: Annotated[
        FileOrInline | None, NoBlank("name a file", "to trust the system's CAs", (_TLS_TO_BROKERS,), in_chart=True)
    ] = None
    """File with the trusted CA certificates, as PEM, DER, PKCS12 or JKS. The name can be a pattern, such as `ca*.crt`.
    If null, connections to brokers trust the system's CA certificates.
    """
    ca_password_file: FileOrInline | None = None
    """File with the password of `ca_file`, if `ca_file` is a PKCS12 or JKS store."""
    crl_file: Annotated[
        File | None,
        NoBlank("name a file", "to accept revoked certificates", (_TLS_TO_BROKERS, Matches("ca_file")), in_chart=True),
    ] = None
    """PEM file with certificate revocation lists. The file must contain a list for each CA that has directly
    signed the certificate of a server or client that Tidegate verifies. If null, revocation is not checked.
    """
    cert_file: FileOrInline | None = None
    """File with the certificate chain that Tidegate presents, as PEM or DER. It can also be a PKCS12 or JKS store that
    includes the private key.
    """
    key_file: FileOrInline | None = None
    """File with the private key of the certificate in `cert_file`. If null, the private key is read from `cert_file`.
    """
    key_password_file: FileOrInline | None = None
    """File with the password of the private key, or of the key store that contains the key."""
    verify_hostname: Flag = True
    """Whether a broker's certificate must match its host name."""
    min_version: Annotated[Literal["TLSv1.2", "TLSv1.3"], ANY_CASE] = "TLSv1.2"
    """Oldest accepted version of TLS."""
    cipher_suites: Annotated[
        tuple[CipherSuite, ...],
        Entries(0, 100),
        SPLIT_AT_COMMAS,
        NoBlank("name the suites", "to accept the default suites", (_TLS_TO_BROKERS, Matches("cert_file"))),
    ] = ()
    """Accepted cipher suites of TLS 1.2, by their OpenSSL names. If the list is empty, the default cipher suites are
    accepted.
    """

    @property
    def has_configured_ca(self) -> bool:
        """Whether the user has chosen the trusted certificate authorities for Kafka. Neither the system's authorities
        nor a `DefaultTrustStore` count.
        """
        return self.ca_file is not None and not isinstance(self.ca_file, DefaultTrustStore)


class Sasl(Section):
    """SASL credentials with which the sidecar logs in to the brokers."""

    mechanism: SaslMechanism | None = None
    """SASL mechanism with which the sidecar logs in. Required if `protocol` is `SASL_PLAINTEXT` or `SASL_SSL`."""
    username: Text | None = None
    """User name for PLAIN and SCRAM."""
    password_file: FileOrInline | None = None
    """File with the password for PLAIN and SCRAM."""
    token_file: FileOrInline | None = None
    """File with the OAuth token for OAUTHBEARER. The sidecar reads the file again for every login."""
    token_command: Annotated[tuple[Text, ...], Entries(0, 100)] = ()
    """A program that the sidecar runs to get its credentials, followed by the program's arguments. The program must
    print an OAuth token for OAUTHBEARER, or the password for PLAIN.
    """
    token_endpoint: Url | None = None
    """URL from which the sidecar gets OAuth tokens for OAUTHBEARER, with the client credentials grant."""
    token_endpoint_ca_file: Annotated[
        FileOrInline | None,
        NoBlank("name a file", "to trust the system's CAs", (Matches("token_endpoint", "^https:"),), in_chart=True),
    ] = None
    """File with the CA certificates that are trusted for `token_endpoint`. If null, the system's CA certificates are
    trusted.
    """
    token_endpoint_ca_password_file: FileOrInline | None = None
    """File with the password of `token_endpoint_ca_file`, if that file is a PKCS12 or JKS store."""
    token_endpoint_verify_hostname: Flag = True
    """Whether the certificate of `token_endpoint` must match its host name."""
    token_connect_timeout_ms: Annotated[int, Whole(1, HOUR_MS)] = 20_000
    """Timeout for connecting to `token_endpoint`."""
    token_read_timeout_ms: Annotated[int, Whole(1, HOUR_MS)] = 20_000
    """Timeout for the response of `token_endpoint`."""
    token_retry_backoff_ms: Annotated[int, Whole(1, HOUR_MS)] = 100
    """Delay before the sidecar retries a failed request to `token_endpoint`, AWS or the Kerberos KDC. The delay doubles
    with each retry.
    """
    token_retry_backoff_max_ms: Annotated[int, Whole(0, HOUR_MS)] = 10_000
    """If the sidecar fails to get credentials from `token_endpoint`, AWS or the Kerberos KDC, it retries for this total
    time. After this time, the logins that need these credentials fail.
    """
    client_id: Text | None = None
    """OAuth client id that the sidecar sends to `token_endpoint`."""
    client_secret_file: FileOrInline | None = None
    """File with the OAuth client secret that the sidecar sends to `token_endpoint`."""
    scope: Text | None = None
    """OAuth scope that the sidecar requests from `token_endpoint`."""
    token_parameters: Annotated[tuple[Parameter, ...], Entries(0, 100)] = ()
    """Further parameters of the request to `token_endpoint`, such as `audience=kafka`."""
    extensions: Annotated[tuple[Extension, ...], Entries(0, 100), SPLIT_AT_COMMAS] = ()
    """SASL extensions of OAUTHBEARER or SCRAM, such as `logicalCluster=lkc-1` or `tokenauth=true`."""
    aws_region: Text | None = None
    """AWS region for AWS_MSK_IAM. If null, the region is taken from the host names of the bootstrap servers, or else
    from the environment variable `AWS_REGION`.
    """
    aws_profile: Annotated[Text | None, _no_blank_aws_identity("name a profile")] = None
    """AWS profile for AWS_MSK_IAM. If null, AWS's default credentials are used."""
    aws_role_arn: Annotated[Text | None, _no_blank_aws_identity("name a role")] = None
    """ARN of an AWS role that the sidecar assumes for AWS_MSK_IAM. The sidecar uses AWS's default credentials to assume
    the role.
    """
    aws_role_session_name: Text | None = None
    """Session name with which the sidecar assumes the role `aws_role_arn`. If null, the name is `tidegate`."""
    aws_role_external_id: Text | None = None
    """External id with which the sidecar assumes the role `aws_role_arn`."""
    aws_sts_region: Text | None = None
    """Region of the AWS STS service at which the sidecar assumes the role `aws_role_arn`. If null, the region comes
    from your AWS configuration.
    """
    kerberos_service_name: Text = "kafka"
    """Kerberos service name of the brokers, for GSSAPI."""
    kerberos_principal: Text | None = None
    """Kerberos principal that the sidecar uses to log in. Required if you set `kerberos_keytab_file`. If null, the
    sidecar uses the principal in the Kerberos ticket cache.
    """
    kerberos_keytab_file: Annotated[File | None, _NO_BLANK_KERBEROS] = None
    """Kerberos keytab with the key of `kerberos_principal`. The sidecar reads the file again for every ticket renewal.
    If null, tickets come from a ticket cache.
    """
    kerberos_ticket_cache: Annotated[Text | None, _NO_BLANK_KERBEROS] = None
    """Name of a Kerberos ticket cache that `kinit` has filled. Write the name as in the environment variable
    `KRB5CCNAME`. If null, the default cache is used.
    """

    @property
    def extra_token_wait_s(self) -> float:
        """The number of seconds to add to the timeout for the sidecar's first login. The extra time is needed because
        fetching an OAuth token or a Kerberos ticket can be slow.

        The number is the amount by which the user has raised the token timeouts above their defaults, plus
        `KDC_FAILOVER_S` for GSSAPI.
        """
        keys = ("token_connect_timeout_ms", "token_read_timeout_ms", "token_retry_backoff_max_ms")
        configured_ms: int = sum(max(0, getattr(self, key) - Sasl.model_fields[key].default) for key in keys)
        return configured_ms / 1000 + (KDC_FAILOVER_S if self.mechanism == "GSSAPI" else 0)

    @field_serializer("token_command", when_used="json")
    def _without_arguments(self, command: tuple[str, ...]) -> tuple[str, ...]:
        """Return only the program name of `token_command`, for JSON output such as the HTTP route /config. The
        command's arguments are left out, because they might contain secrets.
        """
        return command[:1]

    @field_serializer("token_parameters", when_used="json")
    def _without_values(self, parameters: tuple[str, ...]) -> tuple[str, ...]:
        """Hide the values of `token_parameters` in JSON output, because some OAuth servers take a secret as a
        parameter.
        """
        return tuple(f"{parameter.partition('=')[0]}=..." for parameter in parameters)

    @field_serializer("token_endpoint", when_used="json")
    def _without_query(self, url: str | None) -> str | None:
        """Hide the query string of `token_endpoint` in JSON output, because some OAuth servers take a secret there."""
        return url and re.sub(r"\?.*", "?...", url)


class ClusterSecurity(Section):
    """The security settings for connections to the brokers. The TLS settings apply to all of these connections, and the
    SASL credentials are for the sidecar's own logins.
    """

    protocol: SecurityProtocol = "PLAINTEXT"
    """Security protocol of the brokers' listener."""
    ssl: Ssl = Ssl()
    sasl: Sasl = Sasl()

    _keys_agree = rules.validator(rules.security_faults)
    _uses_canonical_names: bool = False
    _origin: Origin = Origin()

    @property
    def origin(self) -> Origin:
        """An `Origin`, which records where the user has written these security settings, for example in a YAML file or
        in a Kafka client's properties file.
        """
        return self._origin

    @property
    def advice(self) -> Advice:
        """An `Advice`, which tells the user which of these settings to change if TLS or a login fails."""
        return Advice(
            self.protocol,
            self._origin,
            brokers_use_default_store=isinstance(self.ssl.ca_file, DefaultTrustStore),
            issuer_uses_default_store=isinstance(self.sasl.token_endpoint_ca_file, DefaultTrustStore),
        )

    def with_origin(self, origin: Origin) -> ClusterSecurity:
        """Return a copy of these settings with a new `origin`. The origin records where the user has written the
        settings.
        """
        copy = self.model_copy()
        copy._origin = origin
        return copy

    @property
    def uses_canonical_names(self) -> bool:
        """Whether the sidecar resolves the DNS alias of a bootstrap server to the canonical host name. The user turns
        this on with the Kafka client property `client.dns.lookup`.
        """
        return self._uses_canonical_names

    def with_canonical_names(self) -> ClusterSecurity:
        """Return a copy of these settings with `uses_canonical_names` set to True. The DNS aliases of bootstrap servers
        are then resolved to their canonical host names.
        """
        copy = self.model_copy()
        copy._uses_canonical_names = True
        return copy


class Probe(Section):
    """The intervals and the timeout of probes. A probe is a request with which the sidecar asks a broker or a
    controller for its metadata offset.
    """

    idle_interval_ms: Annotated[int, Whole(10, HOUR_MS)] | None = None
    """How often an idle sidecar asks the brokers and controllers for their offsets in the metadata log. If null, the
    sidecar asks each broker roughly every 20 s, and asks the controllers (with DescribeQuorum) roughly every 45 s.
    """
    min_interval_ms: Annotated[int, Whole(1, 10_000)] = 2
    """While clients wait for a broker to catch up, the sidecar repeatedly asks that broker for its offset in the
    metadata log. This key is the minimum time between two such requests.
    """
    timeout_ms: Annotated[int, Whole(10, 60_000)] = 1000
    """Timeout of the requests with which the sidecar asks a broker for its offset in the metadata log. After this
    timeout, the sidecar treats the broker as down if other brokers respond much faster. Otherwise it waits longer.
    """

    _keys_agree = rules.validator(rules.probe_faults)


class Cluster(Section):
    """The Kafka cluster that the sidecar connects to."""

    bootstrap_servers: Annotated[tuple[Server, ...], Entries(1, SERVERS_MAX), SPLIT_AT_COMMAS]
    """Brokers for the initial connection, like Kafka's `bootstrap.servers`. Required unless the properties file in
    `cluster.command_config` sets `bootstrap.servers`.
    """
    command_config: Annotated[
        File | None,
        NoBlank(
            "name a file",
            "to connect without TLS or a login",
            only_if=lambda cluster: cluster.security == ClusterSecurity(),
        ),
    ] = None
    """A Kafka client's properties file. The sidecar takes its security settings from this file instead of from the
    section `cluster.security`.
    """
    allowed_hosts: AllowedHosts = ()
    """Host names or patterns, such as `*.kafka.example`, of the brokers that the sidecar is allowed to connect to. The
    bootstrap servers are always allowed. If the list is empty, the sidecar connects to any private IP address, but to a
    public IP address only in the cases that docs/security.md lists.
    """
    address_map: AddressMap = ()
    """Replacements for the addresses of brokers or bootstrap servers. For example, with `kafka-1:9092=127.0.0.1:9092`,
    the sidecar connects to `127.0.0.1:9092` instead of `kafka-1:9092`.
    """
    security: ClusterSecurity = ClusterSecurity()
    probe: Probe = Probe()

    @field_validator("security")
    @classmethod
    def _with_region(cls, security: ClusterSecurity, info: ValidationInfo) -> ClusterSecurity:
        """If the SASL mechanism is AWS_MSK_IAM and `aws_region` is not set, take the region from the host name of a
        bootstrap server. Return the security settings with this region.

        AWS's Java library does the same. In all other cases, the settings are returned unchanged.
        """
        if security.sasl.mechanism == "AWS_MSK_IAM" and security.sasl.aws_region is None:
            for server in info.data.get("bootstrap_servers", ()):
                if found := re.search(r"\.kafka[a-z-]*\.([a-z0-9-]+)\.(amazonaws\.com|api\.aws)", server.host):
                    return security.model_copy(
                        update={"sasl": security.sasl.model_copy(update={"aws_region": found[1]})}
                    )
        return security


class ListenerSecurity(Section):
    """The security settings, such as TLS, for the connections from clients to this listener."""

    protocol: SecurityProtocol = "PLAINTEXT"
    """Security protocol for connections from clients. A client's SASL login is always forwarded to the broker."""
    ssl: Ssl = Ssl()
    client_auth: ClientAuth = "none"
    """Whether clients must present a TLS certificate."""
    allowed_clients: Annotated[
        tuple[Text, ...],
        Entries(0, 1000),
        SPLIT_AT_COMMAS,
        NoBlank("name the clients", "to accept every certificate", (Matches("client_auth", "required"),)),
    ] = ()
    """The client certificates that the listener accepts. Identify each certificate by its common name (CN), or by a URI
    such as a SPIFFE id. If the list is empty, every certificate that a trusted CA has signed is accepted.
    """

    _keys_agree = rules.validator(rules.listener_security_faults)


class Listener(Section):
    """The ports to which clients connect. A listener has one bootstrap port, and one port for each broker."""

    name: Text = "default"
    """Unique name of the listener, which appears in logs."""
    bind: Address = HostPort("127.0.0.1", 19092)
    """Address at which the sidecar accepts the first connection of a client. Clients use this address as
    `bootstrap.servers`.
    """
    advertised_host: ReachableHost | None = None
    """Host that the sidecar tells clients to connect to. Write an IPv6 address without brackets. If null, the host in
    `bind` is used.
    """
    node_ports: Ports = PortRange(19101, 19199)
    """Range of ports in which the sidecar opens one port for each broker, on the host in `bind`. The broker with node
    id 1 gets the first port, node id 2 gets the second port, and so on. For node ids that exceed the number of ports,
    the counting starts again at the first port.
    """
    advertised_node_ports: Ports | None = None
    """Ports that the sidecar advertises to clients instead of `node_ports`, for example behind Docker's port mapping.
    Both ranges must have the same number of ports.
    """
    security: ListenerSecurity = ListenerSecurity()
    identity: Annotated[Literal["client", "sidecar"], ANY_CASE] = "client"
    """Who logs in to the brokers. With `client`, each client logs in with its own credentials. With `sidecar`, the
    sidecar logs in for all clients with the credentials in `cluster.security`.
    """

    @property
    def advertised(self) -> HostPort:
        """The address that clients use as `bootstrap.servers`."""
        return HostPort(self.advertised_host or self.bind.host, self.bind.port)

    _keys_agree = rules.validator(rules.listener_faults)


class Consistency(Section):
    """The consistency guarantee for the metadata that clients read. These settings say how up to date the metadata must
    be, and what the sidecar does if no broker catches up in time.
    """

    level: Annotated[Level, ANY_CASE] = "session"
    """How recent the response to a metadata read, such as a Metadata request, must be. With `session`, the response
    includes every metadata change that the sidecar's clients have made or seen (`consistency.scope` can restrict which
    clients count). With `linearizable`, the response includes every committed change. With `eventual`, the response can
    be stale.
    """
    scope: Annotated[Scope, ANY_CASE] = "service"
    """Which clients always see each other's metadata changes. Such a set of clients is called a session. A session
    consists of one connection (`connection`), all connections with the same client id (`client_id`), or all clients of
    this sidecar (`service`).
    """
    wait_timeout_ms: Annotated[int, Whole(100, 300_000)] = 3000
    """Maximum time that the sidecar delays a request or response while it waits for brokers to catch up with the
    metadata log. If you do not set this key, the maximum is normally 3 s, but rises to 20 s for metadata reads when all
    brokers are busy.
    """
    on_timeout: Annotated[OnTimeout, ANY_CASE] = "error"
    """What the sidecar does with a metadata read if no broker has recent enough metadata within `wait_timeout_ms`.
    `error` returns an error. `close` closes the connection. `freshest` sends the read to the most up-to-date broker,
    and `stale` sends it to the broker that the client is connected to. With `freshest` or `stale`, the response can
    contain stale metadata.
    """
    stall_limit_ms: Annotated[
        Annotated[int, Whole(1, 300_000)] | None, NoBlank("give a limit", "to let records wait without this limit")
    ] = 100
    """When the sidecar delays a request until brokers catch up with the metadata log, later requests on the same
    connection, such as produce and fetch requests, have to wait too. This key is the maximum delay of these later
    requests. If null, there is no limit.
    """
    write_barrier: Annotated[WriteBarrier, ANY_CASE] = "auto"
    """The sidecar can delay the response to a metadata write, such as CreateTopics, until the brokers have the change.
    This key selects what the sidecar waits for, and docs/guarantee.md explains the values. If you set
    `consistency.level: eventual`, the default of this key changes to `none`.
    """
    expose_state: Flag = False
    """Brokers that implement KIP-1243 add the header field ConsistencyState to their responses. If true, the sidecar
    forwards this field to clients. If false, the sidecar removes the field.
    """

    @model_validator(mode="before")
    @classmethod
    def _no_barrier_if_eventual(cls, keys: object) -> object:
        if isinstance(keys, dict) and as_choice(keys.get("level"), ["eventual"]) == "eventual":
            return {"write_barrier": "none", **keys}
        return keys


class Limits(Section):
    """Limits on the resources that clients can use."""

    connections: Annotated[int, Whole(1, 1_000_000)] = 10_000
    """Maximum number of client connections. The sidecar closes any further connection at once."""
    in_flight_per_connection: Annotated[int, Whole(1, 100_000)] = 1000
    """Maximum number of unanswered requests on one client connection. At this limit, the sidecar pauses reading from
    the connection.
    """
    frame_bytes: Annotated[int, Whole(1024, INT32_MAX)] = 104_857_600
    """Maximum size of a request or response. If a request or response is larger, the sidecar closes the connection. If
    you do not set this key, the maximum is 2 GiB for fetch responses, and 100 MiB for all other requests and responses.
    """
    held_requests: Annotated[int, Whole(1, 1_000_000)] = 10_000
    """Maximum number of requests that the sidecar delays at one time until brokers catch up with the metadata log. The
    limit applies to all clients together.
    """
    held_bytes: Annotated[int, Whole(1024, TIB)] = 67_108_864
    """Maximum total size of the requests that the sidecar delays at one time until brokers catch up with the metadata
    log. The limit applies to all clients together.
    """
    waiting_response_bytes: Annotated[int, Whole(0, INT32_MAX)] = 1_048_576
    """While a metadata read waits for a broker, the sidecar queues the responses to later requests on the same
    connection. When the queued responses reach this size, the sidecar pauses reading from that client.
    """
    sessions: Annotated[int, Whole(1, 10_000_000)] = 10_000
    """Maximum number of sessions that the sidecar remembers (see `consistency.scope`). At the limit, the sidecar
    removes the least recently used session.
    """
    session_idle_ms: Annotated[int, Whole(1000, 30 * DAY_MS)] = 1_800_000
    """Time after which the sidecar removes an unused session (see `consistency.scope`)."""
    drain_timeout_ms: Annotated[int, Whole(0, HOUR_MS)] = 30_000
    """How long the sidecar waits for its clients to disconnect after it has received SIGTERM. After this time, the
    sidecar closes the remaining connections.
    """


class Admin(Section):
    """The HTTP server for the status page, the metrics and the health checks."""

    bind: Address = HostPort("127.0.0.1", 9464)
    """Address of the HTTP server for the status page, the metrics and the health checks."""
    token_file: Annotated[
        File | None, NoBlank("name a file", "to serve the reports without a token", in_chart=True)
    ] = None
    """File with the admin token, a secret that protects the sidecar's HTTP server. HTTP clients must send the secret as
    a bearer token. `/`, `/livez` and `/readyz` also work without the token, but `/readyz` then reports only whether the
    sidecar is ready.
    """
    allow_remote_without_token: Flag = False
    """Whether a sidecar without `admin.token_file` serves the status page, the JSON reports and `/token` at addresses
    other than loopback. If false, those addresses serve only `/livez`, `/metrics`, and `/readyz` without its reasons.
    """


class Logging(Section):
    """The settings for the log, which is written to standard error."""

    level: LogLevel = "info"
    """Minimum severity of the log lines that are written."""
    format: Annotated[Literal["text", "json"], ANY_CASE] = "text"
    """Format of a log line: text, or a JSON object."""


class SidecarLogging(Logging):
    """The settings for the sidecar's two logs: the ordinary log on standard error, and the audit log."""

    level: LogLevel = "info"
    """Minimum severity of the log lines that are written. `debug` adds a line for each request that the sidecar delays
    or sends to another broker.
    """
    audit_file: Annotated[File | None, NoBlank("name a file", "to keep no audit log", in_chart=True)] = None
    """File for the audit log. This log records logins and metadata writes. It records a metadata read only if a broker
    has denied the read. If null, no audit log is written.
    """


class SidecarConfig(Section):
    """The whole configuration of a sidecar."""

    cluster: Cluster
    listeners: Annotated[tuple[Listener, ...], Entries(1, 100), _ONE_IF_EMPTY] = (Listener(),)
    consistency: Consistency = Consistency()
    limits: Limits = Limits()
    admin: Admin = Admin()
    logging: SidecarLogging = SidecarLogging()
    state_file: File | None = None
    """The sidecar opens one port for each broker. It saves these port numbers in this file, and uses the same ports
    again after a restart.
    """

    _keys_agree = rules.validator(rules.sidecar_faults)
