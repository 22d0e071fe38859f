"""Defines the options for reading a topic as a table, and the errors for unreadable records."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from partitions.clients.tools.errors import Failed, Invalid

FORMATS: Final = ("auto", "json", "text", "bytes")
ON_ERRORS: Final = ("fail", "keep")
SAMPLE: Final = 10_000
SAMPLE_ALL: Final = "with --sample 0, or sample=0, all records decide the columns"

Offsets = int | Mapping[int, int] | None
"""An offset bound is one offset for all partitions, a dict by partition, or None for no bound."""


@dataclass(frozen=True, kw_only=True)
class TableOptions:
    """Which records a table has and how they are decoded. `quorate.read_table` explains each
    field."""

    since_ms: int | None = None
    until_ms: int | None = None
    lateness_ms: int | None = None
    partitions: tuple[int, ...] = ()
    start_offset: Offsets = None
    end_offset: Offsets = None
    latest: bool = False
    key_format: str = "auto"
    value_format: str = "auto"
    schema: Any = None
    sample: int = SAMPLE
    errors: str = "fail"

    def __post_init__(self) -> None:
        choices = {"key_format": FORMATS, "value_format": FORMATS, "errors": ON_ERRORS}
        for name, allowed in choices.items():
            if getattr(self, name) not in allowed:
                raise Invalid(
                    f"{name} must be one of {', '.join(allowed)}, not {getattr(self, name)!r}"
                )
        if self.until_ms is not None and (self.since_ms or 0) > self.until_ms:
            raise Invalid("`since` is after `until`")
        if self.lateness_ms is not None and (self.until_ms is None or self.lateness_ms < 0):
            raise Invalid("`lateness` needs `until`, and cannot be negative")
        if self.schema is not None and self.value_format in ("text", "bytes"):
            raise Invalid(f"values that are read as {self.value_format} take no schema")
        numbers = [self.sample, *self.partitions]
        for bound in (self.start_offset, self.end_offset):
            numbers += [*bound, *bound.values()] if isinstance(bound, Mapping) else [bound or 0]
        if not all(hasattr(each, "__index__") and each >= 0 for each in numbers):
            raise Invalid("partitions, offsets and the sample must be non-negative integers")

    @property
    def has_bounds(self) -> bool:
        """Whether times, offsets or partitions limit the records."""
        bounds = self.since_ms, self.until_ms, self.partitions, self.start_offset, self.end_offset
        return any(bounds)


class UnreadableRecord(Failed):
    """A record does not fit the table's columns, or was deleted before it could be read."""

    def __init__(self, topic: str, partition: int, offset: int, cause: str) -> None:
        super().__init__(
            f"offset {offset} of {topic} partition {partition}: {cause.rstrip('.')}",
            'with --errors keep, or errors="keep", it becomes a row with _error',
        )
        self.topic, self.partition, self.offset = topic, partition, offset


class SampleTooSmall(UnreadableRecord):
    """A record is valid, but does not fit the table's columns. Those were inferred from only some
    of the topic's records, and none of them was like it."""
