"""Builds advice for error messages about a failed TLS connection or a failed login to the brokers. The user can write
the settings in several formats, such as YAML or Java properties. The advice calls each setting by its name in the
user's format.

All advice that mentions a TLS or login setting for the brokers is worded here. The caller says what has happened, and
appends the advice. Advice never contains a configured value, because the value might be a secret.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from tidegate.config.origin import Origin


class _Setting(NamedTuple):
    """The names of one setting in three formats: Tidegate's `cluster.security`, Java's properties and librdkafka's
    properties. A name is empty if the format has no such setting.
    """

    key: str
    java: str = ""
    librdkafka: str = ""


_PROTOCOL: Final = _Setting("protocol", "security.protocol", "security.protocol")
_AUTHORITY: Final = _Setting("ssl.ca_file", "ssl.truststore.location", "ssl.ca.location")
_CERTIFICATE: Final = _Setting("ssl.cert_file", "ssl.keystore.location", "ssl.certificate.location")
_REVOCATIONS: Final = _Setting("ssl.crl_file", librdkafka="ssl.crl.location")
_HOSTNAME_CHECK: Final = _Setting(
    "ssl.verify_hostname", "ssl.endpoint.identification.algorithm", "ssl.endpoint.identification.algorithm"
)
_TLS_VERSION: Final = _Setting("ssl.min_version", "ssl.enabled.protocols", "ssl.cipher.suites")
_MECHANISM: Final = _Setting("sasl.mechanism", "sasl.mechanism", "sasl.mechanism")
_ISSUER_AUTHORITY: Final = _Setting(
    "sasl.token_endpoint_ca_file", "the option ssl.truststore.location of sasl.jaas.config", "https.ca.location"
)
_ISSUER_HOSTNAME_CHECK: Final = _Setting(
    "sasl.token_endpoint_verify_hostname", "the option oauth.ssl.endpoint.identification.algorithm of sasl.jaas.config"
)
_AWS_REGION: Final = _Setting("sasl.aws_region")

_EXTEND_DEFAULT_STORE: Final = "add its CA to the store in -Djavax.net.ssl.trustStore, which replaces the system's CAs"
_TRUST_ITSELF: Final = "a CA with the same subject cannot vouch for it, so add this certificate itself to"
_COMMAND_CONFIG: Final = {
    "config": "cluster.command_config",
    "options": "--command-config",
    "python": "the argument command_config",
}
_SIDECAR_IDENTITY: Final = {
    "config": "identity: sidecar in its entry of listeners",
    "options": "--identity sidecar",
    "python": 'the argument identity="sidecar"',
}


@dataclass(frozen=True, slots=True)
class Advice:
    """Tells the user what to change in the TLS and login settings. Each public method returns a phrase that begins with
    a verb, such as "set security.protocol to SSL".

    Attributes:
        protocol: the configured security protocol. The advice changes only the part that has failed, TLS or SASL.
        origin: where and in which format the user has written the settings.
        brokers_use_default_store: the brokers' certificates are verified with a `DefaultTrustStore`.
        issuer_uses_default_store: the OAuth token endpoint's certificate is verified with a `DefaultTrustStore`.
    """

    protocol: str = "PLAINTEXT"
    origin: Origin = field(default_factory=Origin)
    brokers_use_default_store: bool = False
    issuer_uses_default_store: bool = False

    def use_tls(self) -> str:
        """Return the advice to turn TLS on, because the broker's port requires TLS."""
        return self._set(_PROTOCOL, "SASL_SSL" if self._has_sasl else "SSL or SASL_SSL")

    def use_no_tls(self) -> str:
        """Return the advice to turn TLS off, because the broker's port does not use TLS."""
        return self._set(_PROTOCOL, "SASL_PLAINTEXT" if self._has_sasl else "PLAINTEXT or SASL_PLAINTEXT")

    def use_sasl(self) -> str:
        """Return the advice to configure SASL, because the broker's listener requires a login."""
        protocol = "SASL_SSL" if self._has_tls else "SASL_PLAINTEXT"
        return f"{self._set(_PROTOCOL, protocol)}, with {self._name(_MECHANISM)} and its credentials"

    def use_no_sasl(self) -> str:
        """Return the advice to turn SASL off, because the broker's listener does not use SASL."""
        return self._set(_PROTOCOL, "SSL" if self._has_tls else "PLAINTEXT")

    def choose_mechanism(self) -> str:
        """Return the advice to choose a SASL mechanism that the broker supports. The caller must list the supported
        mechanisms just before this advice, because the advice refers to that list with the words "one of them".
        """
        return self._set(_MECHANISM, "one of them")

    def check_login(self) -> str:
        """Return the advice to check the credentials and the SASL mechanism. Use this advice if a login has failed and
        the broker has given no reason.

        The mechanism is mentioned last, because a broker usually reports a wrong mechanism with an error.
        """
        return f"check user name and password, or the token, and then {self._name_and_place(_MECHANISM)}"

    def check_certificate(self) -> str:
        """Return the advice for a client certificate that is missing, or that the broker has rejected."""
        return f"check {self._name_and_place(_CERTIFICATE)}"

    def trust_authority(self) -> str:
        """Return the advice for a broker's certificate that was signed by an unknown certificate authority."""
        if self.brokers_use_default_store:
            return f"{_EXTEND_DEFAULT_STORE}, or name its CA in {self._name_and_place(_AUTHORITY)}"
        return f"add the certificate of its CA to {self._name_and_place(_AUTHORITY)}"

    def trust_self_signed(self, *, is_issuer: bool = False) -> str:
        """Return the advice for a self-signed certificate of a broker, or with `is_issuer` of an OAuth token endpoint.

        OpenSSL also takes a certificate for self-signed if it has the subject of its CA, and then ignores that CA.
        """
        place = self._name_and_place(_ISSUER_AUTHORITY if is_issuer else _AUTHORITY)
        if self.issuer_uses_default_store if is_issuer else self.brokers_use_default_store:
            return f"{_TRUST_ITSELF} the store in -Djavax.net.ssl.trustStore, or name it in {place}"
        return f"{_TRUST_ITSELF} {place}"

    def add_revocation_list(self) -> str:
        """Return the advice for a missing certificate revocation list (CRL). The advice is to add the CRL of the
        authority that has issued the broker's certificate.
        """
        return f"add the revocation list of the broker's CA to {self._name_and_place(_REVOCATIONS)}"

    def renew_revocation_list(self) -> str:
        """Return the advice to renew a certificate revocation list that has expired."""
        return f"renew {self._name_and_place(_REVOCATIONS)}"

    def skip_hostname_check(self) -> str:
        """Return the advice to turn off host name verification, because the broker's certificate does not match the
        broker's host name.
        """
        if self.origin.form == "keys":
            return self._set(_HOSTNAME_CHECK, "false")
        if self._option(_HOSTNAME_CHECK) not in (None, _HOSTNAME_CHECK.librdkafka):
            return self._set(_HOSTNAME_CHECK, "False")
        return self._set(_HOSTNAME_CHECK, "none (for Java, an empty value)" if self._may_be_java else "none")

    def check_tls_version(self) -> str:
        """Return the advice for a broker that has no TLS version in common with Tidegate."""
        return f"check {self._name_and_place(_TLS_VERSION)}"

    def trust_issuer(self) -> str:
        """Return the advice to trust the certificate authority of an OAuth token endpoint. Use this advice if an
        unknown authority has signed the endpoint's certificate.
        """
        remedy = f"name its CA in {self._name_and_place(_ISSUER_AUTHORITY)}"
        return f"{_EXTEND_DEFAULT_STORE}, or {remedy}" if self.issuer_uses_default_store else remedy

    def use_name_of_issuer(self) -> str:
        """Return the advice to use a host name that is in the certificate of the OAuth token endpoint. Use this advice
        if the certificate does not match the configured host name.

        librdkafka has no property that turns this check off, so its users are only told to use another host name.
        """
        remedy = "use a host name that is in its certificate"
        if not self._name(_ISSUER_HOSTNAME_CHECK):
            return remedy
        return f"{remedy}, or {self._set(_ISSUER_HOSTNAME_CHECK, 'false' if self.origin.form == 'keys' else 'nothing')}"

    def name_aws_region(self) -> str:
        """Return the advice to set the AWS region, which an AWS_MSK_IAM login needs.

        Kafka's clients have no property for the region, so their users are only told about the environment variable.
        """
        remedy = "set the environment variable AWS_REGION"
        return f"{remedy}, or {self._name_and_place(_AWS_REGION)}" if self._name(_AWS_REGION) else remedy

    def use_sidecar_identity(self) -> str:
        """Return the advice to let the sidecar log in on behalf of a client, with the sidecar's own credentials. Use
        this advice if a client does not log in by itself.

        This advice is also for a client that cannot log in.
        """
        return f"let the sidecar log in for it, with {_SIDECAR_IDENTITY[self.origin.interface]}"

    @property
    def _has_tls(self) -> bool:
        return self.protocol.endswith("SSL")

    @property
    def _has_sasl(self) -> bool:
        return self.protocol.startswith("SASL_")

    @property
    def _may_be_java(self) -> bool:
        return self.origin.is_command_config or self.origin.interface != "python"

    def _set(self, setting: _Setting, value: str) -> str:
        return f"set {self._name(setting)} to {value}{self._place(setting)}"

    def _name_and_place(self, setting: _Setting) -> str:
        return self._name(setting) + self._place(setting)

    def _name(self, setting: _Setting) -> str:
        """Return the name that `setting` has in the user's configuration format, such as YAML or Java properties.
        Return an empty string if the setting does not exist in that format.
        """
        if self.origin.form == "keys":
            return self.origin.key_prefix + setting.key
        if self._may_be_java:
            return " or ".join(dict.fromkeys(filter(None, (setting.java, setting.librdkafka))))
        return self._option(setting) or setting.librdkafka

    def _option(self, setting: _Setting) -> str | None:
        """Return the name of the option for `setting` in the Python Kafka client library that the user's program uses.

        The result is None if the library has no such option, or if the settings were not taken from the first client
        that Tidegate's client factory created.
        """
        if self.origin.form != "client_options":
            return None
        names = self.origin.option_names
        return setting.librdkafka if names is None else names.get(setting.librdkafka)

    def _place(self, setting: _Setting) -> str:
        """Return a phrase that tells the user where to write `setting`, such as " in the file of --command-config".
        Return an empty string if the place is Tidegate's main configuration file (`--config`).
        """
        origin = self.origin
        if origin.is_command_config:
            return f" in the file of {_COMMAND_CONFIG[origin.interface]}"
        if origin.interface == "options":
            return " in a file that you pass with --command-config"
        if self._option(setting):
            return " in the options of the factory's first client"
        return " in the argument security" if origin.interface == "python" else ""


OF_CONFIG_FILE: Final = Advice()
"""The default advice, for callers that have no configuration. It uses the key names of a `--config` file."""
