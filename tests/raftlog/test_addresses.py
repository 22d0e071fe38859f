"""Addresses: one grammar for settings, commands and the embedded store."""

import pytest

from raftlog.addresses import InvalidAddress, join, normal, split


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("host:1", "host", 1),
        ("a_b.c-d:65535", "a_b.c-d", 65535),
        ("[::1]:9092", "::1", 9092),
        ("[fe80::1%br-lan]:1", "fe80::1%br-lan", 1),
    ],
)
def test_an_address_is_split_and_joined(text: str, host: str, port: int) -> None:
    assert split(text) == (host, port)
    assert join(host, port) == normal(text) == text


@pytest.mark.parametrize("text", [":0", ":9092", "host:0", "0.0.0.0:1"])
def test_listeners_may_leave_out_the_host_or_the_port(text: str) -> None:
    host, port = split(text, to_bind=True)
    assert f"{host}:{port}" == text


@pytest.mark.parametrize(
    "text",
    [
        "",
        "host",
        "host:",
        "host:x",
        "host:65536",
        ":1",
        "host:0",
        "a b:1",
        "a..b:1",
        "[a..b]:1",
        "[a%b]:1",
        "http://a:1",
        "*:1",
        "$(x):1",
    ],
)
def test_other_texts_are_refused(text: str) -> None:
    with pytest.raises(InvalidAddress, match=r"write host:port$"):
        split(text)


def test_an_ipv6_host_needs_brackets() -> None:
    with pytest.raises(InvalidAddress, match="write host:port, with an IPv6 host in brackets"):
        split("::1:9092")
