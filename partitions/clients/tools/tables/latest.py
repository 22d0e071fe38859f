"""Keeps only the latest value of each key, in two passes, so that only keys stay in memory."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

import numpy as np

from partitions.clients.tools.tables.fetching import DeletedRange, RecordColumns

_Version = tuple[int, int, int, bool]
"""Identifies a key's latest record, as (timestamp, partition, offset, has a value). The last item
is False for a tombstone."""


class LatestValueFilter:
    """Filters records down to the latest value of each key.

    Call `choose` on a first pass over the records, and `select` on a second. Both passes can be
    repeated for newer records.
    """

    def __init__(self) -> None:
        self._chosen: dict[bytes | None, _Version | None] = {}
        """Maps each record key to the position of its latest record. The entry becomes None once
        that record has been output, so that no key gets two rows."""

    def knows(self, key: bytes | None) -> bool:
        """Return whether `choose`, which scans a topic for each key's latest record, has seen any
        record with this key, even a tombstone."""
        return key in self._chosen

    def choose(self, batches: Iterable[RecordColumns]) -> None:
        """Scan the records in `batches`, and remember the position of each key's latest one: by
        offset within a partition, and by timestamp across partitions.

        The method `select` later outputs the records at those positions. Keys that it has already
        output are skipped.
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
        """Filter a batch down to the records that an earlier scan of the topic (the method
        `choose`) found to be the latest of their key, without tombstones. With `keyless`, records
        that have no key are kept too."""
        wanted = np.array(records.keys.is_null(), bool) & keyless
        columns = records.keys, records.partitions, records.offsets
        rows = zip(*(each.tolist() for each in columns), strict=True)
        for row, (key, partition, offset) in enumerate(rows):
            if (version := self._chosen.get(key)) and version[1:] == (partition, offset, True):
                wanted[row], self._chosen[key] = True, None
        return records.where(wanted)

    def missing(self) -> Iterator[DeletedRange]:
        """Yield the position of each record that a first scan of the topic (`choose`) found to be
        its key's latest value, but that was deleted before a second scan (`select`) could output
        it."""
        cause = "the latest value of a key was deleted before it was read"
        for _, partition, offset, has_value in filter(None, self._chosen.values()):
            if has_value:
                yield DeletedRange(partition, offset, cause)
