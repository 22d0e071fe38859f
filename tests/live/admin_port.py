"""Requests to a broker's admin port."""

from http.client import HTTPConnection
from typing import NamedTuple

from cli.shared_options import Address
from raftlog.metrics.exposition import TEXT
from tests.kits.strict_metrics import Family, parse

ASK_S = 20.0


class Reply(NamedTuple):
    status: int
    content_type: str
    text: str


def get(address: Address, path: str, accept: str = "*/*", method: str = "GET") -> Reply:
    connection = HTTPConnection(address.host, address.port, timeout=ASK_S)
    try:
        connection.request(method, path, headers={"Accept": accept})
        response = connection.getresponse()
        kind = response.getheader("Content-Type") or ""
        return Reply(response.status, kind, response.read().decode())
    finally:
        connection.close()


def scrape(address: Address) -> dict[str, Family]:
    reply = get(address, "/metrics")
    assert (reply.status, reply.content_type) == (200, TEXT)
    return parse(reply.text)
