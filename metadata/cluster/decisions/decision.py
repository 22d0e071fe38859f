"""Decisions, and the pipeline of those that are not committed yet."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, NamedTuple, TypeVar

from metadata.cluster.decisions.validation import validated
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import Record

T = TypeVar("T")


class Decision(NamedTuple, Generic[T]):
    """Records to write as one entry, and the answer to give once it is committed.

    Without records the answer depends on the image that it was based on:
    `metadata.quorum.proposals` determines when it is final.
    """

    records: tuple[Record, ...]
    result: T


class Pipeline:
    """Tracks the image as it will be once all entries that the controller has proposed are
    committed.

    Call `start` in each new leadership, after the leader's no-op is committed *and applied to the
    image given*. Then call `proposed` for each decision, in the order of the log.

    One leader's entries commit in order or not at all, so a decision is never applied to another
    image than the one it was based on. If the starting image lacked committed entries, new records
    could contradict them, and every replica would stop with ImageError.
    """

    __slots__ = ("_image",)

    def __init__(self, image: MetadataImage) -> None:
        """Start from a leader's committed image."""
        self._image = image

    @property
    def image(self) -> MetadataImage:
        """Return the image after all proposed entries, on which the next decision must be based.
        Its `position` is still that of the committed image that it started from."""
        return self._image

    def start(self, image: MetadataImage) -> None:
        """Drop proposed decisions, and restart from the committed `image`."""
        self._image = image

    def proposed(self, decision: Decision[T], propose: Callable[[bytes], object] = len) -> T:
        """Validate a decision's records, pass their entry to `propose`, and apply them to `image`.

        Return the decision's result. After an exception, such as MetadataError, nothing has
        changed.
        """
        if decision.records:
            payload, image = validated(self._image, decision.records)
            propose(payload)
            self._image = image
        return decision.result
