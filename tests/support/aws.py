"""An environment in which AWS's SDK finds made-up static credentials, and asks no other host."""

import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl


def use_made_up_credentials(monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"):
        monkeypatch.setenv(name, os.devnull)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "alice")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "alice-secret")
    monkeypatch.setenv("AWS_REGION", "eu-west-1")


class Sts(HTTPServer):
    """AWS's token service on loopback, to which the SDK is directed. It grants alice's key for every role.

    Attributes:
        requests: the form of each, with the region of its signature.
    """

    def __init__(self, monkeypatch):
        super().__init__(("127.0.0.1", 0), _StsHandler)
        self.requests = []
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{self.server_port}")
        monkeypatch.setenv("no_proxy", "*")
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _StsHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.server.requests.append(form | {"region": self.headers["Authorization"].split("/")[2]})
        body = (
            b"<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>role</AccessKeyId>"
            b"<SecretAccessKey>alice-secret</SecretAccessKey><SessionToken>session</SessionToken>"
            b"</Credentials></AssumeRoleResult></AssumeRoleResponse>"
        )
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
