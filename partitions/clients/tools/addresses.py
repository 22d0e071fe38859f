"""Parses the addresses that users type: `host:port`, or a host with a default port."""

import re
from contextlib import suppress
from typing import Final

from raftlog.addresses import Address, InvalidAddress, split

KAFKA_PORT: Final = 9092
META_PORT: Final = 7001
DEFAULT_BOOTSTRAP = f"127.0.0.1:{KAFKA_PORT}"
DEFAULT_META = f"127.0.0.1:{META_PORT}"
_PROTOCOL: Final = re.compile(r"^(plaintext|ssl|sasl_plaintext|sasl_ssl)://", re.IGNORECASE)


def parse_address(text: str, port: int) -> Address:
    """Parse `host:port`, or a bare host, which gets the default `port`. Raises InvalidAddress."""
    if not text.isdecimal():
        with suppress(InvalidAddress):
            return Address(*split(f"{text}:{port}"))
    return Address(*split(text))


def parse_addresses(text: str, port: int) -> tuple[Address, ...]:
    """Parse a list of addresses separated by commas or spaces. Raises InvalidAddress.

    If `port` is Kafka's, an address may begin with a security protocol, as in SSL://host:9093. That
    prefix is dropped here; `protocols_in` returns it.
    """
    parts = _parts(text)
    if not parts:
        raise InvalidAddress("no address given; expected host:port")
    if port == KAFKA_PORT:
        parts = [_PROTOCOL.sub("", part) for part in parts]
    return tuple(parse_address(part, port) for part in parts)


def protocols_in(text: str) -> set[str]:
    """Return the security protocols that prefix the addresses, such as SSL in SSL://host:9093."""
    return {found[1].upper() for part in _parts(text) if (found := _PROTOCOL.match(part))}


def _parts(text: str) -> list[str]:
    return text.replace(",", " ").split()
