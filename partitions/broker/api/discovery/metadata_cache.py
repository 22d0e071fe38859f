"""Caches encoded Metadata responses until the metadata or the leaders change."""

from collections.abc import Callable, Hashable

from partitions.broker.api.framework.context import EncodedBody
from partitions.broker.api.framework.response_queue import encode_body
from partitions.protocol import wire

ENTRIES_MAX = 64
"""The cache holds the responses to this many distinct requests, which differ in version, listener
or list of topics."""
ENTRY_BYTES_MAX = 4 * 1024 * 1024
BYTES_MAX = 16 * 1024 * 1024
"""All cached Metadata responses together take at most this many bytes. Without a limit, those of a
large cluster could exhaust the memory."""


class MetadataCache:
    """A broker's cache of encoded Metadata responses.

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
        """Return the cached response, if any. `question` identifies what the request asks for."""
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
        body = encode_body(version, make())
        if len(body.tail) <= ENTRY_BYTES_MAX:
            self._keep(question, body)
        return body

    def _keep(self, question: Hashable, body: EncodedBody) -> None:
        self._bytes += len(body.tail)
        self._bodies[question] = body
        while len(self._bodies) > ENTRIES_MAX or self._bytes > BYTES_MAX:
            oldest = next(iter(self._bodies))
            self._bytes -= len(self._bodies.pop(oldest).tail)
