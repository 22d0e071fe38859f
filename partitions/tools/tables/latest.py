"""The latest value of each key. Two passes over the records keep only the keys in memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

import numpy as np

from partitions.tools.tables.fetching import DeletedRange, RecordColumns

_Version = tuple[int, int, int, bool]
"""The timestamp, partition and offset of a record, and whether it has a value."""


class LatestValueFilter:
    """It `choose`s in one pass, and `select`s in the next. Newer records can follow likewise."""

    def __init__(self) -> None:
        self._chosen: dict[bytes | None, _Version | None] = {}
        """A key has None once its row is given."""

    def knows(self, key: bytes | None) -> bool:
        """Whether the key had a value or a tombstone."""
        return key in self._chosen

    def choose(self, batches: Iterable[RecordColumns]) -> None:
        """Offsets decide within a partition, and timestamps between partitions.

        Keys that have their row are passed over.
        """
        last: dict[int, dict[bytes | None, _Version]] = defaultdict(dict)
        for found in batches:
            columns = found.timestamps, found.partitions, found.offsets, found.values.is_valid()
            versions = zip(*(each.tolist() for each in columns), strict=True)
            for key, version in zip(found.keys.to_pylist(), versions, strict=True):
                if key is not None and self._chosen.get(key, version) is not None:
                    last[version[1]][key] = version
        newest = last.popitem()[1] if last else {}
        while last:
            for key, version in last.popitem()[1].items():
                newest[key] = max(version, newest.get(key, version))
        self._chosen.update(newest)

    def select(self, records: RecordColumns, *, keyless: bool) -> RecordColumns:
        """The chosen records among these, and with `keyless` those that have no key."""
        wanted = np.array(records.keys.is_null(), bool) & keyless
        columns = records.keys, records.partitions, records.offsets
        rows = zip(*(each.tolist() for each in columns), strict=True)
        for row, (key, partition, offset) in enumerate(rows):
            if (version := self._chosen.get(key)) and version[1:] == (partition, offset, True):
                wanted[row], self._chosen[key] = True, None
        return records.where(wanted)

    def missing(self) -> Iterator[DeletedRange]:
        """The chosen values that no second pass has found."""
        cause = "the latest value of a key was deleted before it was read"
        for _, partition, offset, has_value in filter(None, self._chosen.values()):
            if has_value:
                yield DeletedRange(partition, offset, cause)
