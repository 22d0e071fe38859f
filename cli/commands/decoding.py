"""`--decode` of the commands that print records."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from cli.records.rendering import HeaderReader, headers_of
from cli.shared_options import Target, is_given
from partitions.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.records.decoding import Decoding

decode_option = click.option(
    "--decode",
    is_flag=True,
    help="Print keys and values that name a schema of the registry as JSON; others as usual.",
)


def decoding_if(
    is_wanted: bool, target: Target, headers: HeaderReader = headers_of
) -> Decoding | None:
    """The libraries for schemas are only imported if they are needed."""
    if is_wanted:
        from cli.records.decoding import Decoding

        return Decoding(target, headers)
    if is_given("schema_registry"):
        raise Invalid("--schema-registry is only used with --decode")
    return None
