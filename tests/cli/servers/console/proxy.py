"""A reverse proxy that does what the manual asks of one: it passes on the Host and the path."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from tests.kits.browser import PATIENCE_S

_OF_ONE_HOP = ("connection", "content-length", "transfer-encoding")


@contextmanager
def proxy_for(url: str) -> Iterator[str]:
    """The proxy's address for this one. Nothing outside its path is passed on."""
    behind = urlsplit(url)

    class Handler(BaseHTTPRequestHandler):
        timeout = PATIENCE_S

        def do_GET(self) -> None:
            with suppress(OSError):  # The browser has left the page.
                if self.path.startswith(f"{behind.path}/"):
                    self.forward()
                else:
                    self.send_error(404)

        do_POST = do_GET  # noqa: N815

        def forward(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            try:
                with closing(HTTPConnection(behind.netloc, timeout=PATIENCE_S)) as connection:
                    connection.request(self.command, self.path, body or None, dict(self.headers))
                    response = connection.getresponse()
                    data = response.read()
            except OSError, HTTPException:
                self.send_error(502)
                return
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() not in _OF_ONE_HOP:
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, *_: object) -> None:
            """Requests are not logged."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{behind.path}"
        finally:
            server.shutdown()
