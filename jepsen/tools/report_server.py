"""Serves all stored runs over HTTP: a list of them, their reports, histories and logs."""

import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from io import BytesIO
from pathlib import Path
from threading import Semaphore, Timer
from typing import Any, Final
from urllib.parse import quote
from xml.etree.ElementTree import Element

from jepsen.clients.client import Unsuitable
from jepsen.live import runs
from jepsen.reports import run_directories
from jepsen.reports.markup import POLICY, element, page, table
from jepsen.reports.outcomes import badge

TITLES: Final = ("run", "verdict", "anomalies", "faults", "seed", "")
TEXT: Final = "text/plain; charset=utf-8"
TEXTS: Final = (".conf", ".json", ".jsonl", ".log", ".properties", ".toml", ".txt")
TYPES: Final = {".html": "text/html", **dict.fromkeys(TEXTS, TEXT)}
"""Content types by file extension. Browsers download all other files."""


def index(store: Path) -> bytes:
    """Render the HTML page that lists all runs in the directory `store`, the newest first."""
    rows = [_row(store, directory) for directory in reversed(list(run_directories.runs(store)))]
    return page(
        "Runs",
        element("h1", "Runs"),
        table(TITLES, rows) if rows else element("p", "No runs yet: quorate jepsen run"),
    )


def _row(store: Path, directory: Path) -> list[Element | str]:
    path = directory.relative_to(store).as_posix()
    report = element("a", path, href=quote(f"{path}/{run_directories.REPORT}"))
    try:
        results = run_directories.read_results(directory)
    except Unsuitable:
        return [report, "its results cannot be read"]
    anomalies = results["verdict"]["anomalies"] if results["ended"] else ()
    return [
        report,
        badge(results),
        ", ".join(anomalies),
        ", ".join(results["faults"]),
        element("span", "" if results["seed"] is None else str(results["seed"])),
        element("span", *_links(path, has_history=(directory / run_directories.HISTORY).exists())),
    ]


def _links(path: str, *, has_history: bool) -> Iterator[Element | str]:
    if has_history:
        yield element("a", "history", href=quote(f"{path}/{run_directories.HISTORY}"))
        yield " "
    yield element("a", "files", href=quote(f"{path}/"))


class ReportServer(ThreadingHTTPServer):
    """An HTTP server for a directory of runs. It limits the number of clients and each request's
    time."""

    clients_max = 32
    limit_s = 60.0

    def __init__(self, address: tuple[str, int], store: Path) -> None:
        super().__init__(address, partial(_Handler, directory=str(store.resolve())))
        self._slots = Semaphore(self.clients_max)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Close the connection at once if there are too many clients."""
        if self._slots.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        """Limit the total time of a request. A socket timeout would start again with each byte."""
        timer = Timer(self.limit_s, _disconnect, [request])
        timer.daemon = True  # Ctrl-C does not wait for clients
        timer.start()
        try:
            super().process_request_thread(request, client_address)
        finally:
            timer.cancel()
            self._slots.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore connections that the client has closed."""
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)


def _disconnect(request: socket.socket) -> None:
    with suppress(OSError):  # the client has closed the connection
        request.shutdown(socket.SHUT_RDWR)


class _Handler(SimpleHTTPRequestHandler):
    """Serves files, and creates the list of runs and missing reports on request."""

    def send_head(self) -> Any:
        """Send the headers of the HTTP response, and return its body as a file. Symbolic links are
        resolved first, so that no request reaches a file outside the served directory."""
        store = Path(self.directory)
        try:
            path = Path(self.translate_path(self.path)).resolve()
            if path == store:
                return self._send(index(store))
            if path.is_relative_to(store):
                if path.name == run_directories.REPORT and not path.exists():
                    return self._send(runs.draw(path.parent))
                return super().send_head()
            self.send_error(HTTPStatus.NOT_FOUND)
        except (Unsuitable, ValueError) as error:
            self.send_error(HTTPStatus.NOT_FOUND, explain=str(error))
        return None

    def guess_type(self, path: Any) -> str:
        """Show logs in the browser instead of downloading them."""
        return TYPES.get(Path(path).suffix, "application/octet-stream")

    def _send(self, document: bytes) -> BytesIO:
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", str(len(document)))
        self.end_headers()
        return BytesIO(document)

    def end_headers(self) -> None:
        """Add headers that keep browsers from running scripts that a system under test has
        written."""
        self.send_header("Content-Security-Policy", POLICY)
        self.send_header("X-Content-Type-Options", "nosniff")
        super().end_headers()

    def log_message(self, format: str, *arguments: object) -> None:
        """Do not log requests."""
