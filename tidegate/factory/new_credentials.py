"""Passes what confluent-kafka's `set_sasl_credentials` gets on to a factory's own sidecar.

The library's call neither waits nor fails for a wrong password, so a secret that the sidecar does not take is logged:
here if the secret cannot be offered, and otherwise by the sidecar, once that has tried the secret.
"""

import logging
from typing import Final

from tidegate.child_sidecar import ChildSidecar
from tidegate.client_libraries import OnCredentials
from tidegate.client_libraries.client_options.reading import ClientOptions

log = logging.getLogger("tidegate.factory")

_PASSWORD: Final = "sasl.password"  # noqa: S105 - the name of a property
_OTHER_USER: Final = "it is of another user, and the sidecar's user changes only with a new factory"


def follow_credentials(
    child: ChildSidecar, client: ClientOptions, lender: ClientOptions | None, *, lends_identity: bool
) -> OnCredentials:
    """Returns the function for one client's calls. It does not refer to the options, which may refer to the client.

    Args:
        lender: the client whose login the sidecar has borrowed; None if the sidecar has a login of its own, or none.
    """
    is_borrowed = lender is not None and lender.secret_property == _PASSWORD
    # Kafka keeps a user's password for each mechanism apart.
    has_other_mechanism = lender is not None and not lends_identity and client.mechanism != lender.mechanism
    own_user = client.login.properties.get("sasl.username")
    shares_login = lends_identity or own_user == child.user
    credentials = (own_user, client.secret)

    def offer(user: str, password: str) -> str | None:
        """Sends the password to the sidecar, or returns the reason why the sidecar cannot take the password.

        Returns None also if the password belongs to a login that the sidecar does not use.
        """
        if child.user is None or has_other_mechanism:
            return None
        if user != child.user:
            return _OTHER_USER if shares_login else None
        if not is_borrowed:
            return "the sidecar's login is from security or command_config, so change its password there too"
        return None if password and child.send(password) else "it cannot be sent to the sidecar"

    def follow(user: str, password: str) -> None:
        nonlocal credentials
        reason = offer(user, password)
        # Some programs call this periodically with unchanged credentials, so warn only when the credentials change.
        if reason is not None and (user, password) != credentials:
            log.warning("the sidecar has not taken a client's new secret: %s", reason)
        credentials = (user, password)

    return follow
