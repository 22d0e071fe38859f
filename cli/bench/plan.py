"""What a run is to do, and the values of its records."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import Final, NamedTuple

from metadata.input import files

RANDOM_BYTES: Final = 4 * 2**20
"""More than a batch has, so that compression finds no value twice."""
VALUES_MAX: Final = 100_000


class MeasurementLength(NamedTuple):
    """How long a measurement or its warm-up lasts: until either is reached."""

    seconds: float = inf
    records: int = sys.maxsize

    def at(self, per_second: float) -> int:
        """The number of records at a fixed rate."""
        return round(min(self.seconds * per_second, self.records))


@dataclass(frozen=True, slots=True)
class BenchPlan:
    """The same for each cluster."""

    values: Sequence[bytes]
    """Records have these in turn."""
    counted: MeasurementLength
    warmup: MeasurementLength
    rounds: int
    at_full_speed: bool
    per_second: float | None
    """The rate for latencies, if they are measured."""
    topic: str | None
    """The user's. Without one, each round creates and deletes its own."""
    writes: bool
    partitions: int
    replication_factor: int | None
    configs: Mapping[str, str]
    fetch_bytes: int
    reporting_s: float

    @property
    def record_bytes(self) -> float:
        """The mean size of a value."""
        return sum(map(len, self.values)) / len(self.values)


def random_values(size: int) -> list[bytes]:
    """Values that cannot be compressed."""
    return [os.urandom(size) for _ in range(min(RANDOM_BYTES // size + 1, VALUES_MAX))]


def values_in(path: Path) -> tuple[list[bytes], bool]:
    """The first lines of a file that are not empty, and whether these are all. InvalidFile."""
    values: list[bytes] = []
    size = 0
    for line in filter(None, files.lines(path, files.RECORDS, binary=True)):
        size += len(line)
        if values and (size > files.RECORDS.bytes_max or len(values) == VALUES_MAX):
            return values, False
        values.append(line)
    if not values:
        raise files.InvalidFile(path, "it has no line to send")
    return values, True
