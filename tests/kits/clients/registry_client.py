"""A registry of another make: it gives the responses that a test has prepared, in chunks."""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "item", "type": "string"}, {"name": "to", "type": ["null", "Place"]}],
}
PLACE = {"type": "record", "name": "Place", "fields": [{"name": "zip", "type": "int"}]}
TEA = b"\0\0\0\0\7\x06tea\x02\x0a"
"""The value {"item": "tea", "to": {"zip": 5}} with schema 7."""


class Prepared(HTTPServer):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.responses: dict[str, object] = {}
        """By method and path, with or without the query. A number is an error's code."""
        self.authorization: str | None = None
        self.requests: list[tuple[str, str | None, object]] = []

    def add(self, subject: str, number: int, schema: object, **more: object) -> None:
        """As the subject's only version."""
        entry = {"schema": schema if isinstance(schema, str) else json.dumps(schema), **more}
        self.responses[f"GET /schemas/ids/{number}"] = entry
        self.responses[f"GET /subjects/{subject}/versions"] = [1]
        for version in ("1", "latest"):
            own = {"subject": subject, "version": 1, "id": number}
            self.responses[f"GET /subjects/{subject}/versions/{version}"] = entry | own

    def add_order(self, subject: str) -> None:
        self.add("place", 6, PLACE)
        self.add(
            subject, 7, ORDER, references=[{"name": "Place", "subject": "place", "version": 1}]
        )


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Prepared

    def do_GET(self) -> None:
        line, credentials = f"{self.command} {self.path}", self.headers["Authorization"]
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.server.requests.append((line, credentials, json.loads(body or "null")))
        missing = 40403 if "/schemas/ids" in line else 40401 if "GET /subjects" in line else 404
        known = self.server.responses
        found, status = known.get(line, known.get(line.partition("?")[0], missing)), 200
        if self.server.authorization not in (None, credentials):
            found = 401
        if isinstance(found, int):
            status, found = int(str(found)[:3]), {"error_code": found, "message": f"Error {found}"}
        data = found if isinstance(found, bytes) else json.dumps(found).encode()
        self.send_response(status)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.wfile.write(b"%x\r\n%b\r\n0\r\n\r\n" % (len(data), data))

    do_POST = do_PUT = do_DELETE = do_GET  # noqa: N815

    def log_message(self, *_: object) -> None:
        """It would mix with the output of commands."""


@contextmanager
def prepared(tls: ssl.SSLContext | None = None) -> Iterator[Prepared]:
    with Prepared(tls) as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
