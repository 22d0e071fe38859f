"""gRPC's messages and the services: an item is a method's number, flags, and a message."""

import gzip
from collections.abc import Iterator

from metadata.store.etcd.grpc.frames import DATA, FRAME_BYTES_MAX, frame
from tests.fuzz import divided, joined
from tests.fuzz.requests import methods, sessions
from tests.fuzz.store import AUTH, TOKENS, converse
from tests.kits.store.grpc_client import START, headers

OPEN, GZIP, UNFRAMED, NEEDS_LEADER = 4, 8, 16, 32
"""Flags; the lowest two bits choose the token. The next item of a method continues an OPEN call."""


def run(given: bytes) -> bytes:
    options, items = divided(given)
    return converse(options, [START, *_calls(options, items)], grpc=True)


def _calls(options: int, items: list[bytes]) -> Iterator[bytes]:
    streams: dict[str, int] = {}
    for number, item in enumerate(each for each in items if len(each) >= 2):
        path, flags, message = methods()[item[0] % len(methods())].path, item[1], item[2:]
        stream, sent = streams.pop(path, 2 * number + 1), b""
        if stream == 2 * number + 1:
            token = ("token", TOKENS[flags % 4] or None if options & AUTH else None)
            leader = ("hasleader", "true" if flags & NEEDS_LEADER else None)
            sent = headers(stream, path, token, leader, ("grpc-encoding", "gzip"))
        if flags & OPEN:
            streams[path] = stream
        if flags & GZIP:
            message = gzip.compress(message, mtime=0)
        if not flags & UNFRAMED:
            message = bytes([bool(flags & GZIP)]) + len(message).to_bytes(4) + message
        for start in range(0, len(message), FRAME_BYTES_MAX):
            sent += frame(DATA, 0, stream, message[start : start + FRAME_BYTES_MAX])
        yield sent if flags & OPEN else sent + frame(DATA, 1, stream, b"")


def seeds() -> list[bytes]:
    found = []
    for session in sessions():
        for options, flags in ((0, 0), (AUTH, GZIP), (AUTH, 1)):
            items = [
                bytes([methods().index(method), flags | OPEN * method.many_requests])
                + request.SerializeToString()
                for method, request in session
            ]
            found.append(joined(options, *items))
    return found
