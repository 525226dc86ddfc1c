"""The security settings of the brokers' listeners: protocol, authentication and authorization."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, final

from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.metadata.image.tokens import TokenSettings

PROTOCOLS: Final = {"PLAINTEXT": 0, "SSL": 1, "SASL_PLAINTEXT": 2, "SASL_SSL": 3}
"""Kafka's security protocols, with their ids."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Security:
    """The security settings that all brokers of a cluster share.

    Attributes:
        protocol: One of `PROTOCOLS`; also the name of the listener.
        tls: For SSL and SASL_SSL; includes whether client certificates are required.
        passwords: User to password, for SASL PLAIN.
        session_lifetime_ms: SASL clients must re-authenticate within this time; 0 for never
            (`connections.max.reauth.ms`).
        tokens: How delegation tokens are created; None to disable them.
        authorizer: None to allow every client everything.
    """

    protocol: str = "PLAINTEXT"
    tls: ssl.SSLContext | None = None
    passwords: Mapping[str, str] = field(default_factory=dict, repr=False)
    session_lifetime_ms: int = 3_600_000
    tokens: TokenSettings | None = None
    authorizer: AuthorizerSettings | None = None

    @property
    def is_sasl(self) -> bool:
        """Whether clients must authenticate with SASL."""
        return self.protocol.startswith("SASL_")

    @property
    def has_logins(self) -> bool:
        """Whether clients log in, with SASL or with a certificate."""
        return self.is_sasl or (self.tls is not None and self.tls.verify_mode != ssl.CERT_NONE)


NO_SECURITY: Final = Security()
"""Plaintext without authentication or authorization."""
