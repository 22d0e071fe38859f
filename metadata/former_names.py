"""The names that `metadata` once exported, and where they are now. They still work, with a
warning."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog.former_names import warn
from raftlog.types import Entry, EntryKind, LogPosition

if TYPE_CHECKING:
    from metadata.cluster.image import ImageDelta, MetadataImage

_ERRORS = ("ErrorCode", "ImageError", "MetadataError", "RecordError", "UnknownRecord")
HOMES = {
    **dict.fromkeys(_ERRORS, "metadata.cluster.errors"),
    **dict.fromkeys(("EMPTY_IMAGE", "ImageDelta", "MetadataImage"), "metadata.cluster.image"),
    **dict.fromkeys(("Leader", "LeaderTable"), "metadata.cluster.leaders"),
    "InvalidConfig": "metadata.settings.errors",
    "MetadataMachine": __name__,
}


class MetadataMachine:
    """Applies entries of the metadata log to an image in memory.

    Deprecated: use `metadata.cluster.machine.MetadataStateMachine`.
    """

    def __init__(self, image: MetadataImage | None = None) -> None:
        from metadata.cluster.image import EMPTY_IMAGE

        warn("metadata.MetadataMachine", "metadata.cluster.machine.MetadataStateMachine")
        self._image = EMPTY_IMAGE if image is None else image

    @property
    def image(self) -> MetadataImage:
        """Return the cluster's metadata as of the last applied entry."""
        return self._image

    def apply(self, entry: Entry) -> ImageDelta:
        """Apply the next committed entry. Raises RecordError and ImageError."""
        from metadata.cluster.codec import decode_entry
        from metadata.cluster.errors import ImageError
        from metadata.cluster.image import apply_records

        if entry.index != self._image.position.index + 1:
            raise ImageError(
                f"entry {entry.index} does not follow entry {self._image.position.index}, "
                "the last one applied"
            )
        records = decode_entry(entry.payload) if entry.kind is EntryKind.DATA else ()
        position = LogPosition(entry.index, entry.term, entry.end)
        self._image, delta = apply_records(self._image, records, position)
        return delta

    def install(self, data: bytes) -> ImageDelta:
        """Replace the state with a snapshot. Raises ImageError if the snapshot is older."""
        from metadata.cluster.errors import ImageError
        from metadata.cluster.image import difference
        from metadata.cluster.image.snapshot import decode_snapshot

        before, image = self._image, decode_snapshot(data)
        if image.position.index < before.position.index:
            raise ImageError(f"the snapshot is older than entry {before.position.index}")
        self._image = image
        return difference(before, image)

    def snapshot(self) -> bytes:
        """Serialize the state into bytes that `install` accepts."""
        from metadata.cluster.image.snapshot import encode_snapshot

        return encode_snapshot(self._image)
