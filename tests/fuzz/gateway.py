"""The JSON gateway: the items are the reads of a connection. With FRAMED, each is a route's number,
a token's, and a body."""

from metadata.store.etcd.gateway.json_messages import write
from tests.fuzz import divided, joined
from tests.fuzz.requests import methods, sessions
from tests.fuzz.store import AUTH, BYTEWISE, TOKENS, converse
from tests.kits.store.gateway_client import GatewayClient, chunk, post

FRAMED, NO_STORE = 8, 16
"""Without a store, inputs run many times as fast."""
_PAGES = ("/version", "/metrics", "/health?serializable=true&exclude=NOSPACE", "/readyz?verbose")
_CHUNKED = b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n"


def routes() -> list[str]:
    return [route for method in methods() for route in method.routes]


def run(given: bytes) -> bytes:
    options, items = divided(given)
    if options & FRAMED:
        items = [_request(options, each) for each in items if len(each) >= 2]
    if not options & NO_STORE:
        return converse(options, items, grpc=False)
    client = GatewayClient(lambda started: started.call.reply(started.request))
    return b"".join(map(client.send, items))


def _request(options: int, item: bytes) -> bytes:
    paths, token = routes(), TOKENS[item[1] % 4] if options & AUTH else ""
    return post(paths[item[0] % len(paths)], item[2:], f"Authorization: {token}")


def seeds() -> list[bytes]:
    found = []
    for session in sessions():
        items = [
            bytes([routes().index(method.routes[0]), 0]) + write(request)
            for method, request in session
            if method.routes
        ]
        if items:
            found += [joined(FRAMED | how, *items) for how in (0, AUTH, NO_STORE)]
            found.append(joined(AUTH, *[_request(AUTH, each) for each in items]))
    body = chunk(b'{"key":"YQ==",') + chunk(b'"sortOrder":"DESCEND","limit":1e1}') + chunk(b"")
    head = _CHUNKED + b"Expect: 100-continue\r\n\r\n"
    found += [joined(how, head, body) for how in (BYTEWISE, NO_STORE)]
    return found + [joined(0, post(page, b"", verb="GET")) for page in _PAGES]
