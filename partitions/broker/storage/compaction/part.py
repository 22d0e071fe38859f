"""Tracks the compacted part of a log: the files that compaction has written, which precede the
log's first segment.

The log's manifest (`log.snapshot`) lists them, and is replaced atomically. Files that it no longer
lists are deleted after that, or once no follower receives them any more.
"""

from bisect import bisect_right
from collections.abc import Sequence

from partitions.broker.storage.compaction.files import CompactedFile
from partitions.broker.storage.compaction.job import (
    CompactedSegment,
    CompactionJob,
    CompactionSource,
)
from partitions.broker.storage.compaction.names import generation_of
from partitions.broker.storage.compaction.stream import SnapshotStream
from partitions.broker.storage.files import FileCache


class CompactedPart:
    """Tracks which compacted files one log uses, which compaction is running, and which files wait
    to be deleted."""

    __slots__ = (
        "files",
        "generation",
        "size_bytes",
        "sources",
        "stream",
        "_cache",
        "_garbage",
        "_path",
        "_running",
    )

    def __init__(
        self, files: FileCache, path: str, found: Sequence[CompactedFile], generation: int = 0
    ) -> None:
        """Track the compacted files `found` in the log's directory `path`, which must have no
        others. `generation` is the last number that was used to make their names unique."""
        self._use(found)
        self.stream: SnapshotStream | None = None
        """The snapshot that followers are receiving, whose files must not be deleted."""
        self._cache = files
        self._path = path
        self._garbage: list[str] = []
        """Paths that wait to be deleted."""
        listed = [generation_of(each.segment.name) or 0 for each in found]
        self.generation = max([generation, *listed])
        """Each compaction or received snapshot puts a new number, its generation, in the names of
        its files, so that no name is used twice. This is the highest one so far."""
        self._running = -1
        """The generation of the running compaction, whose result alone is accepted; -1 for none."""

    def _use(self, files: Sequence[CompactedFile]) -> None:
        self.files = list(files)
        """Oldest first, without gaps between their offsets."""
        self.size_bytes = sum([each.size for each in files])
        """Without the indexes."""
        self.sources: tuple[CompactionSource, ...] = tuple([each.source for each in files])
        """The files as input for the next compaction."""

    @property
    def segments(self) -> tuple[CompactedSegment, ...]:
        """The descriptions of the compacted files, as the log's `log.snapshot` file lists them."""
        return tuple([each.segment for each in self.files])

    @property
    def end(self) -> int:
        """The offset after the compacted part; 0 if there is none."""
        return self.files[-1].end_offset if self.files else 0

    @property
    def hides_times(self) -> bool:
        """Whether a compacted file has records with later timestamps than its index says. Look-ups
        by time may miss those until a compaction has rewritten the file."""
        return any(each.hides_times for each in self.files)

    # --- changes

    def new_generation(self, now_ms: int = 0) -> int:
        """Return an unused number for the names of new compacted files. It is at least `now_ms`, so
        that passing the current time also avoids the numbers of earlier broker processes."""
        self.generation = max(self.generation + 1, now_ms)
        return self.generation

    def begin(self, now_ms: int) -> int:
        """Register a new compaction, and return the unique number (generation) for the names of its
        files. Results of earlier compactions are refused from now on."""
        self._running = self.new_generation(now_ms)
        return self._running

    def awaits(self, job: CompactionJob) -> bool:
        """Return whether `job` is the compaction that was begun last, and has had no result yet."""
        return job.generation == self._running

    def replace(self, segments: Sequence[CompactedSegment], arrivals: Sequence[int]) -> None:
        """Use these compacted files from now on, each with its records' arrival, and mark all
        earlier ones for deletion."""
        self._running = -1
        self._remove(self.files)
        pairs = zip(segments, arrivals, strict=True)
        self._use([CompactedFile(self._cache, self._path, *pair) for pair in pairs])

    def drop_below(self, offset: int) -> bool:
        """Mark the files that end at or below `offset` for deletion. Return whether there were
        any."""
        dropped = self.files[: bisect_right(self.files, offset, key=lambda each: each.end_offset)]
        self._remove(dropped)
        del self.files[: len(dropped)]
        self.size_bytes -= sum([each.size for each in dropped])
        self.sources = self.sources[len(dropped) :]
        return bool(dropped)

    def discard(self, generation: int) -> None:
        """Mark for deletion all files of a compaction whose result is not used."""
        if self._running == generation:
            self._running = -1
        needed = {path for each in self.files for path in each.all_paths()}
        for name in self._cache.fs.listdir(self._path):
            path = f"{self._path}/{name}"
            if generation_of(name) == generation and path not in needed:
                self._garbage.append(path)

    def _remove(self, files: Sequence[CompactedFile]) -> None:
        self._garbage += [path for each in files for path in each.all_paths()]

    # --- removal

    def add_garbage(self, paths: Sequence[str]) -> None:
        """Mark for deletion files that were never part of the log, such as those of an abandoned
        snapshot."""
        self._garbage += paths

    def garbage(self) -> list[str]:
        """Return the paths that are marked for deletion, except those that a follower is
        receiving."""
        sent = self.stream.paths if self.stream is not None else frozenset()
        return [path for path in self._garbage if path not in sent]

    def take_garbage(self) -> list[str]:
        """Return and forget the paths that are marked for deletion. The caller may delete them once
        a `log.snapshot` that does not list them is durable."""
        taken = self.garbage()
        self._garbage = sorted(set(self._garbage).difference(taken))
        return taken

    def all_paths(self) -> list[str]:
        """Return the paths of the files in use, and of those that are marked for deletion."""
        return [*self._garbage, *(path for each in self.files for path in each.all_paths())]

    def close(self) -> None:
        """Close all compacted files and their indexes."""
        for path in self.all_paths():
            self._cache.forget(path)
