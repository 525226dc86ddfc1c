"""A fake admin listener, with the reports of a sidecar."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

BROKER = {
    "node_id": 1,
    "address": "127.0.0.1:9092",
    "port": 19101,
    "ports": {"default": 19101},
    "state": "up",
    "visible_offset": 41,
    "effective_offset": None,
    "lag_records": 0,
    "lag_ms": 0,
    "in_flight": 3,
    "probe_age_ms": 120,
}
RESPONSES: dict[str, Any] = {
    "/readyz": {"ready": False, "reasons": ["draining"], "guarantee": "full"},
    "/summary": {"answers": ["Protected.", "No broker is [red]late.", "Held nothing."], "warnings": ["A warning."]},
    "/brokers": [BROKER],
    "/head": {"offset": 41, "leader_epoch": 3, "age_ms": 120, "source": "describe_quorum"},
    "/sessions": [{"session": "[red]service", "token": "abc", "pending": True, "clients": 3, "last_seen_ms": 12}],
    "/held": [],
    "/config": {"consistency": {"level": "session", "write_barrier": "auto"}},
    "/recent": [{"text": "Metadata v13 of client [red]app; answered by 2"}],
}


@contextmanager
def http_server(responses: dict[str, Any], token: str | None = None, status: int = 200) -> Iterator[str]:
    """Runs an HTTP server with these responses by path; bytes are sent unchanged, anything else as JSON."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if token is not None and self.headers["Authorization"] != f"Bearer {token}":
                self.send_response(401)
                self.send_header("Content-Length", "0")
                self.end_headers()
                return
            path = self.path if self.path in responses else self.path.partition("?")[0]
            response = responses.get(path, {"error": "no such path"})
            body = response if isinstance(response, bytes) else json.dumps(response).encode()
            self.send_response(503 if path == "/readyz" else status if path in responses else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
