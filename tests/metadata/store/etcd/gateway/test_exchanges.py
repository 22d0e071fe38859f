"""What real clients sent, and what etcd 3.5.1 answered: the files beside this one.

An exchange is the request's line and body, the status, and the body of the response. Streams are
cut after a few lines.
"""

import random
import re
from pathlib import Path
from typing import NamedTuple

import pytest

from metadata.store.etcd import messages
from metadata.store.etcd.call import GrpcStatus
from metadata.store.etcd.gateway.json_messages import read
from tests.kits.store.gateway_client import METHODS, GatewayClient, Started, chunk

HEADS = {
    "patroni": (
        "Host: 127.0.0.1:2379",
        "Accept-Encoding: identity",
        "Content-Length: {}",
        "user-agent: Patroni/4.1.5 Python/3.11.7 Linux",
        "Content-Type: application/json",
    ),
    "etcd3gw": (
        "Host: 127.0.0.1:2379",
        "User-Agent: python-requests/2.34.2",
        "Accept-Encoding: gzip, deflate",
        "Accept: */*",
        "Connection: keep-alive",
        "Content-Length: {}",
        "Content-Type: application/json",
    ),
}


class Exchange(NamedTuple):
    """A request and its response."""

    line: str
    body: str
    status: str
    answer: list[str]

    def request(self, client: str) -> bytes:
        """What this client sends."""
        headers = [each for each in HEADS[client] if self.body or "Content" not in each]
        head = "\r\n".join((f"{self.line} HTTP/1.1", *headers)).format(len(self.body))
        return f"{head}\r\n\r\n{self.body}".encode()

    def response(self) -> bytes:
        """Status and body, with the head left out."""
        lines = [f"{line}\n".encode() for line in self.answer]
        if not self.is_stream:
            return self.status.encode() + lines[0].strip()
        end = b"" if "watch" in self.line else chunk(b"")
        return self.status.encode() + b"".join(map(chunk, lines)) + end

    @property
    def is_stream(self) -> bool:
        return self.answer[0].startswith('{"result"')

    def serve(self, started: Started) -> None:
        """Answer as etcd did."""
        path, call, _ = started
        assert self.line == f"POST {path}"
        if self.status != "200":
            error = re.fullmatch(r'{"error":"(.*)","code":(\d+),"message":"\1"}', self.answer[0])
            assert error
            call.end(GrpcStatus(int(error[2]), error[1]))
            return
        for line in self.answer:
            text = line.removeprefix('{"result":')[:-1] if self.is_stream else line
            call.send(read(getattr(messages, f"{METHODS[path]}Response"), text.encode())[0])
        if "watch" not in path:
            call.end()


def exchanges(client: str) -> list[Exchange]:
    """Those of a client. The watch comes last, because it has no end."""
    text = (Path(__file__).parent / f"{client}.txt").read_text()
    found = []
    for line, *rest in map(str.splitlines, text.split("\n\n")):
        body = "" if line.startswith("GET") else rest.pop(0)
        found.append(Exchange(line, body, rest[0], rest[1:]))
    return sorted(found, key=lambda each: "watch" in each.line)


def without_heads(responses: bytes) -> bytes:
    """Statuses and bodies."""
    return re.sub(rb"HTTP/1.1 (\d+) .*?\r\n\r\n", rb"\1", responses, flags=re.DOTALL)


def server(client: str) -> GatewayClient:
    """Answers the client's requests in order, as etcd did."""
    left = iter([each for each in exchanges(client) if each.body])
    return GatewayClient(lambda started: next(left).serve(started))


@pytest.mark.parametrize("client", HEADS)
def test_answers_as_etcd(client: str) -> None:
    gateway = server(client)
    for exchange in exchanges(client):
        response = gateway.send(exchange.request(client))
        assert without_heads(response) == exchange.response()


@pytest.mark.parametrize("client", HEADS)
def test_answers_the_same_however_requests_are_split(client: str) -> None:
    requests = b"".join(each.request(client) for each in exchanges(client))
    expected = b"".join(each.response() for each in exchanges(client))
    chance = random.Random(1)
    for _ in range(8):
        gateway, received, start = server(client), b"", 0
        while start < len(requests):
            end = start + chance.choice((1, 10, 100, 1000, 10_000))
            received += gateway.send(requests[start:end])
            start = end
        assert without_heads(received) == expected


def mutated(data: bytes, chance: random.Random) -> bytes:
    """Some bytes changed, removed or repeated."""
    changed = bytearray(data)
    for _ in range(chance.choice((1, 1, 3, 10))):
        place = chance.randrange(len(changed) + 1)
        length = chance.choice((1, 1, 5, 50))
        some = changed[place : place + length]
        noise = chance.choice(b'\0\t\r\n "\\{}[],:;/-019aA\xe9\xff').to_bytes()
        changed[place : place + length] = chance.choice((noise, b"", some * 2, noise + some))
    return bytes(changed)


def reply(started: Started) -> None:
    """Answer with an empty response."""
    started.call.reply(getattr(messages, f"{METHODS[started.path]}Response")())


def test_whatever_is_sent_is_answered_or_ends_the_connection() -> None:
    chance = random.Random(2)
    requests = [each.request(client) for client in HEADS for each in exchanges(client)]
    for _ in range(300):
        gateway = GatewayClient(reply)
        answered = gateway.send(mutated(chance.choice(requests), chance))
        for _ in range(20):  # the rest of the body, if its length has changed
            answered = answered or gateway.send(b"x" * 50_000)
        assert answered or gateway.closed
