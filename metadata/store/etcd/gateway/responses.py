"""Writes the HTTP responses of one connection to the JSON gateway.

Output is collected, and written to the socket once per iteration of the event loop.
"""

from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Any, Final

from h11 import Connection, Data, EndOfMessage, Event, InformationalResponse, Request, Response

from raftlog.types import Buffer

JSON: Final = "application/json"
PLAIN: Final = "text/plain; charset=utf-8"


class _Announced:
    """A stand-in for data that is written later; h11 only needs its size."""

    def __init__(self, size: int) -> None:
        self._size = size

    def __len__(self) -> int:
        return self._size


class ResponseWriter:
    """Writes the responses of one connection, one after the other."""

    def __init__(
        self,
        http: Connection,
        write: Callable[[list[Buffer]], object],
        call_soon: Callable[[Callable[[], None]], None],
        on_flushed: Callable[[], None],
    ) -> None:
        """`on_flushed` is called after each write, and when everything was sent."""
        self.queued_bytes = 0
        """Output that the kernel has not accepted yet."""
        self._http = http
        self._write = write
        self._call_soon = call_soon
        self._on_flushed = on_flushed
        self._out: list[Buffer] = []
        self._scheduled = False
        self.request: Request | None = None
        """The next response answers this request."""
        self.missing_bytes = 0
        """What is still to be written of the HTTP chunk whose size `announce` has sent."""
        self._after: list[bytes] = []

    def expect(self, request: Request) -> None:
        """Note the request that is answered next, and send "100 Continue" if it asks for that."""
        self.request = request
        if self._http.they_are_waiting_for_100_continue:
            self._send(InformationalResponse(status_code=100, headers=[], reason=b"Continue"))

    def next(self) -> None:
        """Get ready for the next request, after a response that has ended."""
        self.request = None
        self._http.start_next_cycle()

    def whole(self, status: int, content_type: str, body: bytes, *headers: tuple[str, str]) -> None:
        """Write a whole response."""
        self._start(status, content_type, ("Content-Length", str(len(body))), *headers)
        if body and (self.request is None or self.request.method != b"HEAD"):
            self._send(Data(data=body))
        self._send(EndOfMessage())

    def plain(self, status: int, *headers: tuple[str, str]) -> None:
        """Write a response whose body is only the phrase of its HTTP status."""
        self.whole(status, PLAIN, f"{HTTPStatus(status).phrase}\n".encode(), *headers)

    def start(self, *headers: tuple[str, str]) -> None:
        """Write the status line and headers of a JSON response whose body follows in parts."""
        self._start(200, JSON, *headers)

    def announce(self, size: int) -> None:
        """Begin a part of `size` bytes, whose data follows through `pieces`.

        The part is one HTTP chunk, because some clients treat each chunk as a message.
        """
        data: Any = _Announced(size)
        buffers = self._http.send_with_data_passthrough(Data(data=data)) or []
        at = buffers.index(data)
        self._queue(buffers[:at])
        self.missing_bytes, self._after = size, buffers[at + 1 :]

    def pieces(self, pieces: Sequence[Buffer]) -> None:
        """Write more data of the part that `announce` began."""
        data = b"".join(pieces)
        self.missing_bytes -= len(data)
        if data:
            self._queue([data] if self.missing_bytes else [data, *self._after])

    def part(self, data: bytes) -> None:
        """Write the next part of a response, as one chunk."""
        self._send(Data(data=data))

    def end(self) -> None:
        """End the response that `start` began."""
        self._send(EndOfMessage())

    def _start(self, status: int, content_type: str, *headers: tuple[str, str]) -> None:
        all_headers = [("Content-Type", content_type), *headers]
        reason = HTTPStatus(status).phrase.encode()
        self._send(Response(status_code=status, headers=all_headers, reason=reason))

    def _send(self, event: Event) -> None:
        self._queue(self._http.send_with_data_passthrough(event) or ())

    def _queue(self, buffers: Sequence[Buffer]) -> None:
        self._out += buffers
        self.queued_bytes += sum(map(len, buffers))
        self.schedule()

    def schedule(self) -> None:
        """Schedule a flush for the end of this pass of the event loop."""
        if not self._scheduled:
            self._scheduled = True
            self._call_soon(self._flush)

    def _flush(self) -> None:
        if self._out:
            out, self._out = self._out, []
            self._write(out)
        self._scheduled = False
        self._on_flushed()

    def sent(self, size: int) -> None:
        """Record that the kernel has accepted `size` bytes of the output."""
        self.queued_bytes -= size
        if not self.queued_bytes:
            self.schedule()
