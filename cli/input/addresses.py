"""click's types for addresses."""

from __future__ import annotations

from typing import Any

import click

from cli.input.param_type import ParamType
from partitions.tools.addresses import DEFAULT_META, META_PORT, parse_address, parse_addresses
from raftlog.addresses import Address, InvalidAddress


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
