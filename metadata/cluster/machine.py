"""The Raft state machine of the metadata log: it applies committed records to an immutable copy of
the cluster's metadata (`MetadataImage`).

It does no I/O. Every broker runs it in a `raftlog.engine.MachineReplica`, as a voter or as a
learner.
"""

from collections.abc import Callable

from metadata.cluster.codec import decode_entry
from metadata.cluster.errors import ImageError
from metadata.cluster.feature_levels import check_known
from metadata.cluster.image import (
    EMPTY_IMAGE,
    ImageDelta,
    MetadataImage,
    apply_records,
    decode_snapshot,
    difference,
    encode_snapshot,
)
from raftlog.types import LogPosition

Watcher = Callable[[MetadataImage, ImageDelta], None]


class MetadataStateMachine:
    """Holds the newest committed image, and notifies watchers of changes."""

    __slots__ = ("_image", "_watchers", "before_level")

    def __init__(self) -> None:
        self._image = EMPTY_IMAGE
        self._watchers: list[Watcher] = []
        self.before_level: Callable[[int], None] = lambda level: None
        """Called with a new feature level, before any other code can see metadata of that level."""

    @property
    def image(self) -> MetadataImage:
        """Return the metadata after the last applied entry. The image never changes, so it can be
        kept."""
        return self._image

    def watch(self, watcher: Watcher) -> None:
        """Register `watcher`, to be called with the new metadata and its changes after every
        applied entry or snapshot that changed something."""
        self._watchers.append(watcher)

    def apply(self, command: bytes, position: LogPosition) -> ImageDelta:
        """Apply the records of the committed entry at `position`, notify the watchers, and return
        the changes.

        Raises RecordError if the entry cannot be decoded, and ImageError if it contradicts the
        metadata. Both are kinds of CorruptLog: the metadata stays unchanged, and this replica must
        stop. ImageError is also raised for an entry that was already applied, which is a bug of the
        caller.
        """
        if position.index <= self._image.position.index:
            raise ImageError(
                f"entry {position.index} was already applied: the metadata is at entry "
                f"{self._image.position.index}"
            )
        image, delta = apply_records(self._image, decode_entry(command), position)
        check_known(image)
        self._become(image, delta)
        return delta

    def restore(self, snapshot: bytes) -> None:
        """Replace the state by a snapshot's; ImageError when it is older than the current state."""
        image = decode_snapshot(snapshot)
        check_known(image)
        if image.position.index < self._image.position.index:
            raise ImageError(
                f"the snapshot at entry {image.position.index} is older than the metadata, "
                f"which is at entry {self._image.position.index}"
            )
        self._become(image, difference(self._image, image))

    def _become(self, image: MetadataImage, delta: ImageDelta) -> None:
        if image.feature_level != self._image.feature_level:
            self.before_level(image.feature_level)
        self._image = image
        if delta:
            for watcher in self._watchers:
                watcher(image, delta)

    def snapshot(self) -> bytes:
        """The state as bytes, for `restore` on another replica or after a restart."""
        return encode_snapshot(self._image)
