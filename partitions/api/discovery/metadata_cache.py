"""A cache of encoded Metadata responses, valid until the metadata changes."""

from __future__ import annotations

from collections.abc import Callable, Hashable

from partitions import wire
from partitions.api.framework.context import EncodedBody

ENTRIES_MAX = 64
"""Distinct requests in the cache: versions times listeners times lists of topics."""
ENTRY_BYTES_MAX = 4 * 1024 * 1024
BYTES_MAX = 16 * 1024 * 1024
"""Limit of all bodies together: a large cluster has more distinct requests than memory."""
_HEAD_BYTES = 8
"""The size and the correlation id, which the session writes."""


def _throttle_at(version: int) -> int | None:
    """`throttle_time_ms` is the first field since version 3; since version 9 it follows the tags of
    the header, of which there are none: one byte."""
    if version < 3:
        return None
    return 1 if version >= 9 else 0


def encode(version: int, answer: wire.metadata.MetadataResponse) -> EncodedBody:
    """A body that several requests can share."""
    encoded = wire.encode_response(wire.ApiKey.METADATA, version, 0, answer)
    errors = wire.error_finder(wire.ApiKey.METADATA)(answer)
    return EncodedBody(b"".join(encoded)[_HEAD_BYTES:], errors, _throttle_at(version))


class MetadataCache:
    """One per broker. `generation` identifies the state from which the bodies are made."""

    __slots__ = ("_bodies", "_bytes", "_generation", "hits", "misses")

    def __init__(self) -> None:
        self._generation: Hashable = None
        self._bodies: dict[Hashable, EncodedBody] = {}
        self._bytes = 0
        self.hits = 0
        self.misses = 0

    def find(self, generation: Hashable, question: Hashable) -> EncodedBody | None:
        """The body for `question`, if it is kept."""
        body = self._bodies.get(question) if generation == self._generation else None
        self.hits += body is not None
        return body

    def encoded(
        self,
        generation: Hashable,
        question: Hashable,
        version: int,
        make: Callable[[], wire.metadata.MetadataResponse],
    ) -> EncodedBody:
        """The body for `question` (which includes `version`), created if it is missing."""
        if generation != self._generation:
            self._bodies.clear()
            self._bytes = 0
            self._generation = generation
        body = self.find(generation, question)
        if body is not None:
            return body
        self.misses += 1
        body = encode(version, make())
        if len(body.tail) <= ENTRY_BYTES_MAX:
            self._keep(question, body)
        return body

    def _keep(self, question: Hashable, body: EncodedBody) -> None:
        self._bytes += len(body.tail)
        self._bodies[question] = body
        while len(self._bodies) > ENTRIES_MAX or self._bytes > BYTES_MAX:
            oldest = next(iter(self._bodies))
            self._bytes -= len(self._bodies.pop(oldest).tail)
