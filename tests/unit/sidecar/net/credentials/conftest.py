import asyncio
import base64
import hashlib
import hmac
import math

import pytest

from tests.support.fake_login import FakeSession
from tests.support.simulated_time import elapsed_s
from tidegate.codec.error_codes import ErrorCode


class NewUser:
    """A SCRAM user whom the brokers know from ``known_s`` on, or after ``rejections_max`` logins.

    ``logins`` has the time of each login.
    """

    def __init__(self):
        self.known_s, self.logins, self._messages = math.inf, [], {}
        self.rejections_max = math.inf

    def authenticate(self, session, body):
        message = bytes(body["auth_bytes"])
        if message.startswith(b"c="):
            salted = hashlib.pbkdf2_hmac("sha256", b"secret", b"A", 4096)
            signed = self._messages[id(session)] + b"," + message.partition(b",p=")[0]
            signature = hmac.digest(hmac.digest(salted, b"Server Key", "sha256"), signed, "sha256")
            session.principal = "new"
            return {"auth_bytes": b"v=" + base64.b64encode(signature)}
        self.logins.append(round(elapsed_s(), 1))
        if elapsed_s() < self.known_s and len(self.logins) <= self.rejections_max:
            return {"error_code": ErrorCode.SASL_AUTHENTICATION_FAILED, "error_message": "Authentication failed"}
        first = b"r=" + message.partition(b",r=")[2] + b",s=QQ==,i=4096"
        self._messages[id(session)] = message.removeprefix(b"n,,") + b"," + first
        return {"auth_bytes": first}


@pytest.fixture
def user(monkeypatch):
    async def at_once(function, *arguments):
        return function(*arguments)

    # Simulated time would not wait for the thread that hashes the password.
    monkeypatch.setattr(asyncio, "to_thread", at_once)
    found = NewUser()

    def authenticate(session, body):
        return found.authenticate(session, body)

    monkeypatch.setattr(FakeSession, "authenticate", authenticate)
    return found
