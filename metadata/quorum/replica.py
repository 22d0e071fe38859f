"""This broker's replica of the metadata log, and the image that it builds.

Every broker has one. Voters elect the controller among them; the others are learners, which have
the same log without a vote (`metadata.quorum.members`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from metadata.cluster.codec import level_set_by
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.image.snapshot import snapshot_parts
from metadata.cluster.machine import MetadataStateMachine, Watcher
from raftlog.engine import Engine, MachineReplica
from raftlog.types import Entry, EntryKind, HardState

SNAPSHOT_ENTRIES = 5_000
"""A new snapshot is taken after this many entries."""
SNAPSHOT_BYTES = 20 * 1024 * 1024
"""A new snapshot is taken after this many bytes of entries
(metadata.log.max.record.bytes.between.snapshots)."""
_READ_BYTES = 1024 * 1024


class MetadataReplica(MachineReplica[ImageDelta]):
    """`on_offline` is called when this replica is damaged: without metadata a broker must stop."""

    machine: MetadataStateMachine

    def __init__(
        self, on_offline: Callable[[str], None], snapshot_bytes: int = SNAPSHOT_BYTES
    ) -> None:
        """A snapshot is taken after `snapshot_bytes` of entries, or SNAPSHOT_ENTRIES of them."""
        super().__init__(
            MetadataStateMachine(),
            snapshot_entries=SNAPSHOT_ENTRIES,
            snapshot_bytes=snapshot_bytes,
            eager_commit=True,
        )
        self._on_offline = on_offline
        self.before_command = self._note_level

    def start(self, engine: Engine, group_id: int, hard_state: HardState) -> None:
        """Entries that are in the log already may never be applied here, without a majority. So
        their levels are looked for now."""
        for entries in self.unapplied():
            for entry in entries:
                if entry.kind is EntryKind.DATA:
                    self._note_level(entry.payload)
        super().start(engine, group_id, hard_state)

    def unapplied(self) -> Iterator[list[Entry]]:
        """The entries of the log that the image does not have yet, in parts. It blocks."""
        index, last = self.applied + 1, self.log.last().index
        while index <= last:
            entries = self.log.read(index, last + 1, _READ_BYTES)
            index += len(entries)
            yield entries

    def before_level(self, callback: Callable[[int], None]) -> None:
        """Call back with a feature level before an entry or a snapshot that has it is written, and
        at the start with those that are there."""
        self.machine.before_level = callback

    def _note_level(self, command: bytes) -> None:
        if level := level_set_by(command):
            self.machine.before_level(level)

    @property
    def image(self) -> MetadataImage:
        """The newest committed image this broker knows."""
        return self.machine.image

    def watch(self, watcher: Watcher) -> None:
        """Call `watcher(image, delta)` after every committed entry that changed something."""
        self.machine.watch(watcher)

    def save(self) -> Iterator[bytes]:
        """A snapshot of the image with the position of the last applied entry: the previous release
        continues from there, both in its log and in observers' fetches."""
        return snapshot_parts(self.image, self.log.position(self.applied))

    def offline(self, reason: str) -> None:
        """Report the damage to the broker, then go offline."""
        self._on_offline(reason)
        super().offline(reason)
