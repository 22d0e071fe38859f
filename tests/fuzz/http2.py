"""HTTP/2: the items are the reads of a connection. With FRAMED, frames without their lengths."""

from hpack import Encoder

from metadata.store.etcd.grpc import frames
from metadata.store.etcd.grpc.frames import frame
from tests.fuzz import divided, joined
from tests.fuzz.requests import sessions
from tests.fuzz.store import AUTH, BYTEWISE, LATE_READER, TOKENS, converse
from tests.kits.store.grpc_client import FIELDS, START, GrpcClient, data, packed

FRAMED, NO_STORE = 8, 16
"""Without a store, inputs run many times as fast."""
_PRIORITY, _CONTINUATION, _PADDED, _HAS_PRIORITY = 2, 9, 8, 32


def run(given: bytes) -> bytes:
    options, items = divided(given)
    if options & FRAMED:
        items = [START, *[max(0, len(each) - 6).to_bytes(3) + each for each in items]]
    if not options & NO_STORE:
        return converse(options, items, grpc=True)
    client = GrpcClient(lambda started: started.call.reply(started.request))
    for item in items:
        client.send(item)
    assert client.kept_bytes <= frames.HEAD_BYTES + frames.FRAME_BYTES_MAX
    client.connection.lost()
    assert all(each.call.ended for each in client.started)
    return b"".join(each.payload for each in client.frames)


def seeds() -> list[bytes]:
    found = []
    for number, session in enumerate(sessions()):
        encoder, sent = Encoder(), [frames.settings({frames.INITIAL_WINDOW_SIZE: 20, 1: 100})]
        for stream, (method, request) in zip(range(1, 99, 2), session, strict=False):
            block = encoder.encode({":path": method.path, **FIELDS, "token": TOKENS[0]}, number % 2)
            if number % 3:
                sent.append(frame(frames.HEADERS, frames.END_HEADERS, stream, block))
                sent.append(data(stream, request, last=True))
            else:
                first, padded = b"\1" + bytes(5) + block[:9] + b"\0", b"\2%b\0\0" % packed(request)
                sent.append(frame(frames.HEADERS, _PADDED | _HAS_PRIORITY, stream, first))
                sent.append(frame(_CONTINUATION, frames.END_HEADERS, stream, block[9:]))
                sent.append(frame(frames.DATA, _PADDED | frames.END_STREAM, stream, padded))
            sent.append(frames.window_update(stream, 100_000))
        sent += [frame(frames.PING, 0, 0, bytes(8)), frame(_PRIORITY, 0, 1, bytes(5))]
        sent += [frame(frames.RST_STREAM, 0, 1, bytes(4)), frame(frames.GOAWAY, 0, 0, bytes(8))]
        found.append(joined((0, AUTH, BYTEWISE, LATE_READER)[number % 4], START, *sent))
        found += [joined(FRAMED | how, *[each[3:] for each in sent]) for how in (0, NO_STORE)]
    return found
