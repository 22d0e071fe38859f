"""Addresses as people write them, and click's types for them."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any, Final

import click

from cli.input.param_type import ParamType
from raftlog.addresses import Address, InvalidAddress, split

KAFKA_PORT: Final = 9092
META_PORT: Final = 7001
DEFAULT_BOOTSTRAP = f"127.0.0.1:{KAFKA_PORT}"
DEFAULT_META = f"127.0.0.1:{META_PORT}"
_PROTOCOL: Final = re.compile(r"^(plaintext|ssl|sasl_plaintext|sasl_ssl)://", re.IGNORECASE)


def parse_address(text: str, port: int) -> Address:
    """`host:port`, or a host alone, which has `port`. Raises InvalidAddress."""
    if not text.isdecimal():
        with suppress(InvalidAddress):
            return Address(*split(f"{text}:{port}"))
    return Address(*split(text))


def parse_addresses(text: str, port: int) -> tuple[Address, ...]:
    """Addresses between commas or spaces. Those of brokers may begin with a security protocol, as
    listeners do: see `protocols_in`. Raises InvalidAddress."""
    parts = _parts(text)
    if not parts:
        raise InvalidAddress("no address given; expected host:port")
    if port == KAFKA_PORT:
        parts = [_PROTOCOL.sub("", part) for part in parts]
    return tuple(parse_address(part, port) for part in parts)


def protocols_in(text: str) -> set[str]:
    """The security protocols before addresses, as in SSL://host:9093."""
    return {found[1].upper() for part in _parts(text) if (found := _PROTOCOL.match(part))}


def _parts(text: str) -> list[str]:
    return text.replace(",", " ").split()


class AddressText(ParamType[Address]):
    """`host:port`, an IPv6 host in brackets."""

    name = "host:port"

    def __init__(self, port: int = META_PORT) -> None:
        """`port` is that of a host without one."""
        self._port = port

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> Address:
        """Parse, or fail with what is wrong."""
        if isinstance(value, Address):
            return value
        try:
            return parse_address(str(value), self._port)
        except InvalidAddress as error:
            self.fail(f"{error} (for example {DEFAULT_META})", param, ctx)


class AddressList(ParamType[tuple[Address, ...]]):
    """`host:port[,host:port...]` of a store's members."""

    name = "host:port,..."

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[Address, ...]:
        """Parse, or fail with the part that is wrong."""
        if isinstance(value, tuple):
            return value
        try:
            return parse_addresses(str(value), META_PORT)
        except InvalidAddress as error:
            self.fail(f"{error} (for example {DEFAULT_META})", param, ctx)
