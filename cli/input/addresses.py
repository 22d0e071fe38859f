"""Defines click's types for options that take one address or a list of addresses."""

from typing import Any

import click

from cli.input.param_type import ParamType
from partitions.clients.tools.addresses import (
    DEFAULT_META,
    META_PORT,
    parse_address,
    parse_addresses,
)
from raftlog.addresses import Address, InvalidAddress


class AddressText(ParamType[Address]):
    """click's type for one address, `host:port`. An IPv6 host goes in brackets."""

    name = "host:port"

    def __init__(self, port: int = META_PORT) -> None:
        """`port` is the default for a host that is given without a port."""
        self._port = port

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> Address:
        """Parse the address, or fail with a usage error that gives an example."""
        if isinstance(value, Address):
            return value
        try:
            return parse_address(str(value), self._port)
        except InvalidAddress as error:
            self.fail(f"{error} (for example {DEFAULT_META})", param, ctx)


class AddressList(ParamType[tuple[Address, ...]]):
    """click's type for the addresses of a key-value store's members, `host:port[,host:port...]`."""

    name = "host:port,..."

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[Address, ...]:
        """Parse the addresses, or fail with a usage error that names the invalid one."""
        if isinstance(value, tuple):
            return value
        try:
            return parse_addresses(str(value), META_PORT)
        except InvalidAddress as error:
            self.fail(f"{error} (for example {DEFAULT_META})", param, ctx)
