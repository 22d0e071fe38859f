"""Formats the responses and errors of a call through the JSON gateway."""

import json
from collections.abc import Callable, Iterator
from http import HTTPStatus
from itertools import chain
from typing import Any, Final

from metadata.store.etcd.call import CANCELED, OK, EtcdCall, GrpcStatus, Method
from metadata.store.etcd.gateway.json_messages import write, write_pieces
from metadata.store.etcd.gateway.responses import JSON, ResponseWriter
from metadata.store.etcd.pieces import Large
from raftlog.types import Buffer

_HTTP_STATUSES: Final = (
    *(200, 408, 500, 400, 504, 404, 409, 403, 429),
    *(400, 409, 400, 501, 500, 503, 500, 401),
)
"""Indexed by gRPC code."""


class GatewayCall(EtcdCall):
    """A call that takes one HTTP request."""

    __slots__ = (
        "_abort",
        "_began_us",
        "_body",
        "_code",
        "_counters",
        "_has_started",
        "_many",
        "_responses",
    )

    def __init__(
        self, responses: ResponseWriter, method: Method, abort: Callable[[], None]
    ) -> None:
        """Start a call. `abort` closes the connection.

        If the method streams its responses, each is sent at once as one HTTP chunk.
        """
        super().__init__()
        self._abort = abort
        self._responses = responses
        self._many = method.many_responses
        self._counters, self._began_us = method.counters, method.counters.start()
        self._code = CANCELED
        self._has_started = False
        self._body = b"{}"

    @property
    def queued_bytes(self) -> int:
        return self._responses.queued_bytes

    def send(self, response: Any) -> None:
        if self.ended:
            return
        if not self._many:
            self._body = write(response)
            return
        self._start()
        self._responses.part(b'{"result":%b}\n' % write(response))

    def encode(self, response: Large) -> Iterator[Buffer]:
        pieces = write_pieces(response)
        return chain([b'{"result":'], pieces, [b"}\n"]) if self._many else pieces

    def announce(self, size: int) -> None:
        if not self.ended:
            self._start(*([] if self._many else [("Content-Length", str(size))]))
            self._responses.announce(size)

    def send_pieces(self, pieces: list[Buffer]) -> None:
        if not self.ended:
            self._responses.pieces(pieces)

    def _start(self, *headers: tuple[str, str]) -> None:
        if not self._has_started:
            self._has_started = True
            self._responses.start(*headers)

    def end(self, status: GrpcStatus = OK) -> None:
        if self.ended:
            return
        self._code = status.code
        if self._responses.missing_bytes:
            self._abort()  # HTTP has no other way to end in the middle
        elif status.code != OK.code and (self._many or not self._has_started):
            self._fail(status)
        elif self._many or self._has_started:
            self._start()
            self._responses.end()
        else:
            self._responses.whole(200, JSON, self._body)
        self.lost()

    def _fail(self, status: GrpcStatus) -> None:
        code, text = status
        http = HTTPStatus(_HTTP_STATUSES[code])
        if not self._has_started:
            body = _json({"error": text, "code": code, "message": text})
            self._responses.whole(http, JSON, body)
            return
        error = {"grpc_code": code, "http_code": http, "message": text, "http_status": http.phrase}
        self._responses.part(_json({"error": error}))
        self._responses.end()

    def lost(self) -> None:
        """Mark the call as ended and run `on_ended`, without sending anything."""
        if not self.ended:
            self.ended = True
            self._counters.end(self._code, self._began_us)
            self.on_ended()


def _json(document: dict[str, Any]) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
