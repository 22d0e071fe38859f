"""Describe a benchmark run, and generate or load the values of its records."""

import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import Final, NamedTuple

from metadata.input import files

RANDOM_BYTES: Final = 4 * 2**20
"""The benchmark generates about this many bytes of random record values, and cycles through them.

That is more than a batch holds, so that no value repeats within a batch, where it could be
compressed.
"""
VALUES_MAX: Final = 100_000


class MeasurementLength(NamedTuple):
    """A measurement or a warm-up ends after this time or this many records, whichever is first."""

    seconds: float = inf
    records: int = sys.maxsize

    def at(self, per_second: float) -> int:
        """Return how many records are sent at `per_second` records per second before this limit on
        time or on records is reached."""
        return round(min(self.seconds * per_second, self.records))


@dataclass(frozen=True, slots=True)
class BenchPlan:
    """A plan has the parameters of a benchmark, which are the same for every cluster compared."""

    values: Sequence[bytes]
    """The producer cycles through these record values."""
    counted: MeasurementLength
    warmup: MeasurementLength
    rounds: int
    at_full_speed: bool
    per_second: float | None
    """Latency is measured at this many records per second. None skips that measurement."""
    topic: str | None
    """The topic that the user named. If None, each trial creates a temporary topic, and deletes it
    afterwards."""
    writes: bool
    partitions: int
    replication_factor: int | None
    configs: Mapping[str, str]
    fetch_bytes: int
    reporting_s: float

    @property
    def record_bytes(self) -> float:
        """Return the mean size of a record's value in bytes."""
        return sum(map(len, self.values)) / len(self.values)


def random_values(size: int) -> list[bytes]:
    """Return random record values of `size` bytes, which cannot be compressed."""
    return [os.urandom(size) for _ in range(min(RANDOM_BYTES // size + 1, VALUES_MAX))]


def values_in(path: Path) -> tuple[list[bytes], bool]:
    """Return a file's first non-empty lines as record values, and whether that is the whole file.

    Raises InvalidFile if the file cannot be read or has no such line.
    """
    values: list[bytes] = []
    size = 0
    for line in filter(None, files.lines(path, files.RECORDS, binary=True)):
        size += len(line)
        if values and (size > files.RECORDS.bytes_max or len(values) == VALUES_MAX):
            return values, False
        values.append(line)
    if not values:
        raise files.InvalidFile(path, "the file has no line to send")
    return values, True
