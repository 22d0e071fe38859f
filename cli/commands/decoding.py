"""Commands that print records share the option `--decode`, which uses the schema registry."""

from typing import TYPE_CHECKING

import click

from cli.shared_options import Target, is_given
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.records.decoding import Decoding

decode_option = click.option(
    "--decode",
    is_flag=True,
    help="Print keys and values that were serialized with a schema of the registry as JSON. "
    "Others are printed as usual.",
)


def decoding_if(is_wanted: bool, target: Target) -> Decoding | None:
    """Return a decoder for records if --decode was given, and otherwise None.

    The schema libraries are imported only when they are needed. Raises Invalid if --schema-registry
    was given without --decode.
    """
    if is_wanted:
        from cli.records.decoding import Decoding

        return Decoding(target)
    if is_given("schema_registry"):
        raise Invalid("--schema-registry is only used with --decode")
    return None
