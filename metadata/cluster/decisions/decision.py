"""Defines `Decision`, the records and the response with which the controller handles a request, and
`Pipeline`, which tracks the metadata as it will be once all proposed records are committed."""

from collections.abc import Callable
from typing import NamedTuple

from metadata.cluster.decisions.validation import validated
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import Record


class Decision[T](NamedTuple):
    """The controller's handling of one request: the records to write as one entry of the metadata
    log, and the result to return once that entry is committed.

    Even without records, the result may rest on uncommitted metadata.
    `metadata.cluster.quorum.proposals` determines when it is safe to return.
    """

    records: tuple[Record, ...]
    result: T


class Pipeline:
    """Tracks the metadata as it will be once all entries that the controller has proposed are
    committed, so that the next request can be handled without waiting for them.

    Call `start` whenever this broker becomes the leader, with metadata that *already includes* the
    leader's committed no-op entry. Then call `proposed` for each decision, in the order of the log.

    One leader's entries commit in order or not at all, so records are only ever applied to the
    metadata for which they were made. If the starting metadata lacked committed entries, new
    records could contradict them, and every replica would stop with ImageError.
    """

    __slots__ = ("_image",)

    def __init__(self, image: MetadataImage) -> None:
        """Start from the controller's committed metadata, with no entries proposed yet."""
        self._image = image

    @property
    def image(self) -> MetadataImage:
        """Return the image after all proposed entries, on which the next decision must be based.
        Its `position` is still that of the committed image that it started from."""
        return self._image

    def start(self, image: MetadataImage) -> None:
        """Forget the effects of all proposed entries, and continue from the committed metadata
        `image`. Call this when the broker becomes the controller."""
        self._image = image

    def proposed[T](self, decision: Decision[T], propose: Callable[[bytes], object] = len) -> T:
        """Validate a decision's records, pass their entry to `propose`, and apply them to `image`.

        Return the decision's result. After an exception, such as MetadataError, nothing has
        changed.
        """
        if decision.records:
            payload, image = validated(self._image, decision.records)
            propose(payload)
            self._image = image
        return decision.result
