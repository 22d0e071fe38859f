"""A broker's replica of the metadata log, and the image that it builds.

Every broker has one. Voters elect the controller among them; the others are learners, which have
the same log without a vote (`metadata.cluster.quorum.members`).
"""

from collections.abc import Callable, Iterator

from metadata.cluster.codec import level_set_by
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.image.snapshot import snapshot_parts
from metadata.cluster.machine import MetadataStateMachine, Watcher
from raftlog.engine import Engine, MachineReplica
from raftlog.types import Entry, EntryKind, HardState

SNAPSHOT_ENTRIES = 5_000
SNAPSHOT_BYTES = 20 * 1024 * 1024
"""The default of `metadata.log.max.record.bytes.between.snapshots`."""
_READ_BYTES = 1024 * 1024


class MetadataReplica(MachineReplica[ImageDelta]):
    """A broker's replica of the metadata log.

    `on_offline` is called if the replica is damaged, because a broker cannot run without metadata.
    """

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
        """Start, after telling `before_level` the levels that stored but unapplied entries set.

        It must hear of them now, because without a majority those entries might never be applied
        here.
        """
        for entries in self.unapplied():
            for entry in entries:
                if entry.kind is EntryKind.DATA:
                    self._note_level(entry.payload)
        super().start(engine, group_id, hard_state)

    def unapplied(self) -> Iterator[list[Entry]]:
        """Yield the entries that the image does not have yet, in batches. Blocks on the disk."""
        index, last = self.applied + 1, self.log.last().index
        while index <= last:
            entries = self.log.read(index, last + 1, _READ_BYTES)
            index += len(entries)
            yield entries

    def before_level(self, callback: Callable[[int], None]) -> None:
        """Call `callback(level)` before an entry or snapshot of that feature level is stored.

        At startup, it also gets the levels that are already stored. The broker uses this to mark
        its data directory, so that releases that cannot read the level's formats refuse to open it.
        """
        self.machine.before_level = callback

    def _note_level(self, command: bytes) -> None:
        if level := level_set_by(command):
            self.machine.before_level(level)

    @property
    def image(self) -> MetadataImage:
        """The newest committed metadata that this broker has applied. It is immutable."""
        return self.machine.image

    def watch(self, watcher: Watcher) -> None:
        """Call `watcher(image, delta)` after every committed entry that changed something."""
        self.machine.watch(watcher)

    def save(self) -> Iterator[bytes]:
        """Yield an encoded snapshot of the metadata, in chunks.

        The snapshot has the position of the last applied entry of the log, also if that entry has
        no records.
        """
        return snapshot_parts(self.image, self.log.position(self.applied))

    def offline(self, reason: str) -> None:
        """Tell `on_offline` the reason, and then take the damaged replica out of service."""
        self._on_offline(reason)
        super().offline(reason)
