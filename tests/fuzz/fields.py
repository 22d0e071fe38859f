"""Well-formed requests with odd values in their fields: numbers of any size, other types, texts
that are nearly addresses. The input is a list of choices, so mutations never break the syntax."""

import json
from base64 import b64encode
from collections.abc import Sequence
from random import Random
from typing import Any

import cbor2

from metadata.store.etcd.gateway.json_messages import write
from metadata.store.state.members import etcd_cluster_id, etcd_member_id
from tests.fuzz import gateway, grpc, joined, peers
from tests.fuzz.requests import methods, sessions
from tests.fuzz.store import AUTH

JSON, GRPC, CLIENT, MEMBER = range(4)
BITS = (0, 1, 7, 8, 16, 31, 32, 33, 53, 62, 63, 64, 65, 128, 1024)
NUMBERS = sorted({sign * 2**n + step for n in BITS for sign in (1, -1) for step in (-1, 0, 1)})
HOSTS = ("a", "[::1]", "[1..1]", "[a%b]", "[::g]", "[]", "é" * 64, "a." * 160 + "a", "\0", "a b")
TEXTS = ("", "root", "ann", "some", "\0", "\U0001f600" * 255, "a" * 256, "9" * 30, "$2a$99$")
BYTES = (b"", b"\0", b"a", b"b", b"c", b"\xff", b"e/7", bytes(16), bytes(4_096), b"\xff" * 70_000)
OTHERS = (None, True, False, 0.5, -0.0, 1e19, 1e308, [], [[]], {}, {"a": {}}, "\ud800")
OWN_ID = etcd_member_id(etcd_cluster_id("fuzz"), 1)


class Choices:
    """Reads an input. After its end, every choice is the first one."""

    def __init__(self, given: bytes) -> None:
        self._bytes = iter(given)

    def below(self, count: int) -> int:
        return next(self._bytes, 0) % count

    def of(self, options: Sequence[Any]) -> Any:
        return options[self.below(len(options))]

    def number(self) -> int:
        return self.of((self.below(12), self.of(NUMBERS), self.of(NUMBERS), OWN_ID))

    def text(self) -> str:
        address = f"{self.of(HOSTS)}:{self.of((1, 2, 0, 65_535, 65_536))}"
        return self.of((self.of(TEXTS), address, f"http://{address}"))

    def anything(self) -> Any:
        return self.of((self.number(), self.number(), self.text(), self.of(OTHERS)))


def run(given: bytes) -> bytes:
    choices = Choices(given)
    way, auth = choices.below(4), AUTH * choices.below(2)
    if way in (CLIENT, MEMBER):
        calls = peers.of_clients() if way == CLIENT else peers.of_members()
        frames = [
            each[:1] + cbor2.dumps(_plain(choices, cbor2.loads(each[1:])))
            for each in choices.of(calls) + choices.of(calls)
        ]
        if way == CLIENT and auth:
            frames = [*peers.AUTHENTICATE, *frames]
        return peers.run(joined((peers.CLIENT if way == CLIENT else peers.MEMBER) | auth, *frames))
    requests = [each for _ in range(3) for each in choices.of(sessions())]
    items = []
    for method, seed in requests:
        request = method.request.FromString(seed.SerializeToString())
        for _ in range(choices.below(4)):
            _change(choices, request)
        if way == GRPC:
            head = [methods().index(method), grpc.OPEN * method.many_requests]
            items.append(bytes(head) + request.SerializeToString())
        elif method.routes:
            document = json.loads(write(request))
            if choices.below(2):
                _change_json(choices, request.DESCRIPTOR, document)
            route = gateway.routes().index(method.routes[0])
            items.append(bytes([route, 0]) + json.dumps(document).encode())
    if way == GRPC:
        return grpc.run(joined(auth, *items))
    return gateway.run(joined(gateway.FRAMED | auth, *items))


def _change(choices: Choices, message: Any, depth: int = 0) -> None:
    """Give one field of a message another value of its type."""
    if not message.DESCRIPTOR.fields or depth > 6:
        return
    field = choices.of(message.DESCRIPTOR.fields)
    present = getattr(message, field.name)
    if field.message_type is not None:
        if field.is_repeated:
            present = choices.of(present) if present and choices.below(2) else present.add()
        _change(choices, present, depth + 1)
        return
    if field.type == field.TYPE_BYTES:
        value = choices.of(BYTES)
    elif field.type == field.TYPE_STRING:
        value = choices.text()
    elif field.type == field.TYPE_BOOL:
        value = not present
    else:
        bits = 32 if field.type == field.TYPE_ENUM else 64
        low = 0 if field.type == field.TYPE_UINT64 else -(2 ** (bits - 1))
        value = min(max(choices.number(), low), low + 2**bits - 1)
    if field.is_repeated:
        present[:] = [value]
    else:
        setattr(message, field.name, value)


def _change_json(choices: Choices, message: Any, document: dict[str, Any], depth: int = 0) -> None:
    """Give one field any value, also one that its type does not have."""
    if not message.fields:
        return
    field = choices.of(message.fields)
    value = choices.of((choices.anything(), str(choices.number()), b64encode(b"a").decode()))
    if field.message_type is not None and depth < 6 and choices.below(4):
        value = {}
        _change_json(choices, field.message_type, value, depth + 1)
    document[field.name] = [value] if field.is_repeated and choices.below(4) else value


def _plain(choices: Choices, value: Any) -> Any:
    """The same data with a few other values. Writes are CBOR within bytes."""
    if type(value) is list:
        return [_plain(choices, each) for each in value]
    if type(value) is bytes and value[:1] in (b"\x84", b"\x85"):
        return cbor2.dumps(_plain(choices, cbor2.loads(value)))
    if choices.below(12) < 11:
        return value
    alike = {int: choices.number(), str: choices.text(), bytes: choices.of(BYTES)}
    other = choices.of((*[alike.get(type(value), not value)] * 5, choices.anything()))
    return "" if other == "\ud800" else other


def drawn(seed: int) -> bytes:
    """A random input."""
    return bytes([seed % 4]) + Random(seed).randbytes(1_000)


def seeds() -> list[bytes]:
    return [bytes([way, auth]) for way in range(4) for auth in (0, 1)]
