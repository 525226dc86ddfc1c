"""The sidecar's SCRAM credentials, for the routed reads of a client that logs in as the same user.

A SCRAM login cannot be replayed. But Kafka's `ScramSaslServer` takes the principal from the first message alone: the
principal is the user, or with ``tokenauth=true`` the owner of the delegation token with that id. So a client is the
sidecar's principal if its first message is the one that the sidecar would send with the same nonce. The messages are
compared as bytes, so that the sidecar cannot understand an escape or an extension differently than a broker does.

Knows nothing of the client's password: the broker checks that, and `identities` waits for the broker's verdict.
"""

import re
from dataclasses import dataclass, field
from typing import Final, Self, final

from tidegate.sidecar.net.credentials.sasl import Credentials, Login, client_first_bare

_CLIENT_FIRST: Final = re.compile(
    rb"n,(?:a=(?P<authorization_id>[^,]+))?,(?P<bare>n=(?P<name>[^,]+),r=(?P<nonce>[\x21-\x2b\x2d-\x7e]+)(?:,.*)?)"
)
"""RFC 5802, section 7, without channel binding."""


@final
@dataclass(slots=True, unsafe_hash=True)
class SharedLogin:
    """A `Login` that follows the sidecar's password, but never changes its user. Logins of one user are equal.

    Attributes:
        user: the mechanism, the user name and the extensions.
    """

    user: tuple[str, ...]
    _own: Login = field(compare=False, repr=False)
    _credentials: Credentials = field(compare=False, repr=False)

    @classmethod
    def of(cls, own: Login | None, mechanism: str, client_first: bytes) -> Self | None:
        """Returns the login for a client whose first SASL message names the user of ``own``; otherwise None."""
        if own is None or not mechanism.startswith("SCRAM-"):
            return None
        credentials = own.current()
        if not isinstance(credentials, Credentials) or credentials.mechanism != mechanism:
            return None
        found = _CLIENT_FIRST.fullmatch(client_first)
        # Kafka refuses any other authorization id, but another kind of broker might let the client act as that user.
        if found is None or found["authorization_id"] not in (None, found["name"]):
            return None
        expected = client_first_bare(credentials.username, found["nonce"].decode(), *credentials.extensions)
        return cls(_user_of(credentials), own, credentials) if found["bare"] == expected else None

    async def refresh(self) -> None:
        """Reads the password again. After a reload to another user, the former user's last password stays in use."""
        await self._own.refresh()
        latest = self._own.current()
        if isinstance(latest, Credentials) and _user_of(latest) == self.user:
            self._credentials = latest

    def current(self) -> Credentials:
        """Returns the user's credentials as they were last read."""
        return self._credentials


def _user_of(credentials: Credentials) -> tuple[str, ...]:
    return credentials.mechanism, credentials.username, *credentials.extensions
