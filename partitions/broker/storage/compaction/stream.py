"""Sends a partition's snapshot to a follower: first its manifest (the contents of `log.snapshot`),
then the compacted files.

The bytes must not change while a follower receives them, so the manifest and the files are those
from when the transfer began. Every batch is checked before it is sent: a follower must not go
offline because of a leader's bad disk.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate

from partitions.broker.storage.compaction.files import CompactedFile
from partitions.broker.storage.reading import check_batches
from raftlog.types import Buffer, SnapshotMeta


class SnapshotStream:
    """Serves the bytes of one snapshot of a log to followers, in chunks."""

    def __init__(
        self,
        meta: SnapshotMeta,
        manifest: Sequence[bytes],
        files: Sequence[CompactedFile],
        epochs: Sequence[tuple[int, int]],
    ) -> None:
        self.meta = meta
        self.paths = frozenset(path for each in files for path in each.all_paths())
        """Files that must not be deleted while the stream is in use."""
        self._manifest = manifest
        self._starts = [0, *accumulate(map(len, manifest))]
        """The snapshot begins with the contents of `log.snapshot`, which are held in several
        buffers. These are the byte positions at which each buffer begins, and where the last
        ends."""
        self._files = [each for each in files if each.size]
        self._epochs = epochs

    def read(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """Return the snapshot's metadata, its bytes from `cursor` on, and whether they are the
        last."""
        starts, end = self._starts, cursor + max_bytes
        if cursor < starts[-1]:
            first, stop = bisect_right(starts, cursor) - 1, bisect_right(starts, end)
            parts = b"".join(self._manifest[first:stop])
            chunk = parts[cursor - starts[first] : end - starts[first]]
            return self.meta, chunk, not self._files and end >= starts[-1]
        position = cursor - starts[-1]
        for file in self._files:
            if position < file.size:
                data = bytes(self._checked(file, position, max_bytes))
                is_last = file is self._files[-1] and position + len(data) == file.size
                return self.meta, data, is_last
            position -= file.size
        return self.meta, b"", True

    def _checked(self, file: CompactedFile, position: int, max_bytes: int) -> Buffer:
        """Read and verify the whole batches from byte `position` on that fit in `max_bytes`. A
        batch that is larger than that is returned in parts, one per call."""
        start = file.batch_at(position)
        if start.position == position:
            checked = check_batches(file, self._epochs, start, max_bytes)
            if checked:
                return checked
            (_, header) = next(file.headers(position, file.size, start.offset))
            return file.check_batch(position, header)[:max_bytes]
        (_, header) = next(file.headers(start.position, file.size, start.offset))
        rest = start.position + header.size - position
        return file.read(min(rest, max_bytes), position)
