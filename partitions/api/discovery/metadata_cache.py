"""Caches encoded Metadata responses until the metadata or the leaders change."""

from __future__ import annotations

from collections.abc import Callable, Hashable

from partitions import wire
from partitions.api.framework.context import EncodedBody

ENTRIES_MAX = 64
"""The cache holds the responses to this many distinct requests, which differ in version, listener
or list of topics."""
ENTRY_BYTES_MAX = 4 * 1024 * 1024
BYTES_MAX = 16 * 1024 * 1024
"""All cached Metadata responses together take at most this many bytes. Without a limit, those of a
large cluster could exhaust the memory."""
_HEAD_BYTES = 8
"""The first this many bytes of an encoded response are its size and correlation id. They are not
cached, because the connection writes them for each request."""


def _throttle_at(version: int) -> int | None:
    """Return the position of `throttle_time_ms` in an encoded body, or None before version 3.

    It is the body's first field. From version 9, it follows one byte for the header's empty list of
    tags.
    """
    if version < 3:
        return None
    return 1 if version >= 9 else 0


def encode(version: int, answer: wire.metadata.MetadataResponse) -> EncodedBody:
    """Encode a Metadata response without its size and correlation id, so that several requests can
    share it."""
    encoded = wire.encode_response(wire.ApiKey.METADATA, version, 0, answer)
    errors = wire.error_finder(wire.ApiKey.METADATA)(answer)
    return EncodedBody(b"".join(encoded)[_HEAD_BYTES:], errors, _throttle_at(version))


class MetadataCache:
    """This is a broker's cache of encoded Metadata responses.

    Callers pass a `generation`, a value that changes whenever the metadata or the leaders do. The
    cache is emptied when it gets a new one.
    """

    __slots__ = ("_bodies", "_bytes", "_generation", "hits", "misses")

    def __init__(self) -> None:
        self._generation: Hashable = None
        self._bodies: dict[Hashable, EncodedBody] = {}
        self._bytes = 0
        self.hits = 0
        self.misses = 0

    def find(self, generation: Hashable, question: Hashable) -> EncodedBody | None:
        """Return the cached Metadata response for `question`, a key that identifies what the
        request asks for. Return None if there is none for this `generation`, a value that changes
        whenever the metadata or the leaders do."""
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
        """Return the cached Metadata response for `question`, a key that identifies what the
        request asks for and must include `version`. If there is none, build it with `make`, encode
        it and cache it."""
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
