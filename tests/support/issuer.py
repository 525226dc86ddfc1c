"""An OAuth issuer on loopback: signed tokens for client credentials, and its key as JWKS."""

import base64
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl

from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256

LOGIN = "Basic " + base64.b64encode(b"alice:alice-secret").decode()


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Issuer(HTTPServer):
    """Knows the client alice.

    Attributes:
        login: the header Authorization that is accepted.
        logins: that header of each request for a token.
        forms: of the requests for tokens.
        bodies: of the same, as they were sent.
        response: status and body instead of a token, if set.
        faults: for the next requests, each a status, "close", "cut" (within the body), or an event to wait for.
        subjects: of the next tokens; then alice.
    """

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/token"
        self.key = rsa.generate_private_key(65537, 2048)
        self.lifetime_s = 3600
        self.login = LOGIN
        self.logins = []
        self.forms = []
        self.bodies = []
        self.response = None
        self.faults = []
        self.subjects = iter(())
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A client may have given up."""

    def jwks(self):
        modulus = encoded(self.key.public_key().public_numbers().n.to_bytes(256))
        return {"keys": [{"kty": "RSA", "kid": "1", "alg": "RS256", "use": "sig", "e": "AQAB", "n": modulus}]}

    def token(self):
        now_s = int(time.time())
        claims = {"iss": "issuer", "aud": "kafka", "iat": now_s, "exp": now_s + self.lifetime_s}
        claims["sub"] = next(self.subjects, "alice")
        signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        return f"{signed}.{encoded(self.key.sign(signed.encode(), padding.PKCS1v15(), SHA256()))}"


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self._respond(200, self.server.jwks())

    def do_POST(self):
        issuer = self.server
        issuer.bodies.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
        issuer.forms.append(dict(parse_qsl(issuer.bodies[-1])))
        issuer.logins.append(self.headers["Authorization"])
        fault = issuer.faults.pop(0) if issuer.faults else None
        if isinstance(fault, threading.Event):
            fault.wait()
        if fault in ("close", "cut"):
            self.wfile.write(b'HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{"access_' if fault == "cut" else b"")
        elif isinstance(fault, int):
            self._respond(fault, {})
        elif issuer.response is not None:
            self._respond(*issuer.response)
        elif self.headers["Authorization"] != issuer.login:
            self._respond(401, {"error": "invalid_client", "error_description": self.headers["Authorization"]})
        else:
            self._respond(200, {"access_token": issuer.token(), "expires_in": issuer.lifetime_s})

    def _respond(self, status, document):
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Content-Type", "application/json")
        self.send_header("Location", self.server.url)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
