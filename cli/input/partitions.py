"""click's type for some partitions of a topic."""

from typing import Any

import click

from cli.input.param_type import ParamType
from partitions.clients.tools.admin.topic_partitions import PartitionSelection


class PartitionSelectionType(ParamType[PartitionSelection]):
    """click's type for a topic with optional partitions: `topic` or `topic:0,1,2`."""

    name = "topic[:partition,...]"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> PartitionSelection:
        """Parse the selection, or fail with a usage error. A topic's name cannot contain a
        colon."""
        if isinstance(value, PartitionSelection):
            return value
        topic, colon, numbers = str(value).partition(":")
        parts = numbers.split(",") if colon else []
        if not topic or not all(part.isdecimal() and int(part) < 2**31 for part in parts):
            self.fail(f"{value!r} is not topic or topic:0,1,2", param, ctx)
        return PartitionSelection(topic, tuple(sorted({int(part) for part in parts})))
