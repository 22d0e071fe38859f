"""Serves the metadata log by fetch requests, for brokers of an earlier release that are not voters
of the metadata quorum.

All other brokers replicate the metadata log with Raft. The older ones fetch committed entries
instead, or a snapshot of the metadata if those entries have been compacted.

There are two operations, whose arguments and responses are CBOR lists:

    metadata_fetch     [next index, max bytes]  ->  [[term, leader or null, confirmed], rows]
    metadata_snapshot  [index or 0, cursor, max bytes]  ->  [index, cursor, data, done]

Each row is an entry: `[index, term, kind, base, span, payload]`. `rows` is null when entry
`next index` has been compacted: the broker then reads a snapshot. Without new entries, the response
is delayed for up to POLL_US. A snapshot is sent in chunks. `index` 0 requests the newest; a
response with another index than requested means that the requested snapshot was dropped.

Any broker may respond, because the entries that it has applied are committed. But it cannot know
how far it lags behind the leader.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from metadata.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import Int, tuple_of
from raftlog.seams import Reactor, Timer
from raftlog.types import ReplicaId

FETCH = "metadata_fetch"
SNAPSHOT = "metadata_snapshot"
POLL_US = 1_000_000
"""A fetch waits at most this long for new entries."""
CHUNK_BYTES_MAX = 256 * 1024
"""A response has at most this many bytes of payload, unless a single entry is larger."""
ROWS_MAX = 1_000
SNAPSHOT_KEPT_US = 30_000_000
"""An encoded image is dropped this long after its last read."""


_INDEX = Int(0)
_FETCH = tuple_of(next_index=Int(1), max_bytes=Int(1))
_SNAPSHOT = tuple_of(index=_INDEX, cursor=_INDEX, max_bytes=Int(1))


class LastFetch(NamedTuple):
    """The index at which a broker last fetched the metadata log, and when it did."""

    next_index: int
    at_us: int


class _PendingFetch(NamedTuple):
    next_index: int
    max_bytes: int
    on_answer: OnAnswer
    timer: Timer


class _EncodedImage(NamedTuple):
    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    data: bytes
    timer: Timer


class MetadataSource:
    """Serves the metadata log and its snapshots to brokers without a replica. Each broker has at
    most one pending fetch."""

    def __init__(self, reactor: Reactor, rpc: Rpc, app: MetadataReplica) -> None:
        self._reactor = reactor
        self._app = app
        self._polls: dict[int, _PendingFetch] = {}
        self._armed: dict[int, None] = {}
        """The log indexes that already have a `when_applied` callback, which completes the fetches
        that wait for that entry."""
        self._kept: _EncodedImage | None = None
        self.asked: dict[ReplicaId, LastFetch] = {}
        """Unregistered brokers are dropped whenever a new one is added."""
        app.watch_leadership(lambda state: self._answer_all())
        rpc.serve(FETCH, _FETCH, self._fetch)
        rpc.serve(SNAPSHOT, _SNAPSHOT, self._snapshot)

    # --- entries

    def _fetch(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        next_index, max_bytes = arguments
        self._answer(sender.node)
        self._note(sender, next_index)
        if self._app.applied >= next_index:
            on_answer(RpcAnswer(self._news(next_index, max_bytes)))
            return
        due = self._reactor.now_us() + POLL_US
        timer = self._reactor.call_at(due, lambda: self._answer(sender.node))
        self._polls[sender.node] = _PendingFetch(next_index, max_bytes, on_answer, timer)
        if next_index not in self._armed:
            self._armed[next_index] = None
            self._app.when_applied(next_index, lambda: self._applied(next_index))

    def _note(self, sender: ReplicaId, next_index: int) -> None:
        if sender not in self.asked:
            known = {broker.replica for broker in self._app.image.brokers.values()}
            self.asked = {who: asked for who, asked in self.asked.items() if who in known}
        self.asked[sender] = LastFetch(next_index, self._reactor.now_us())

    def _news(self, next_index: int, max_bytes: int) -> list[Any]:
        state = self._app.state
        node = None if state.leader is None else state.leader.node
        return [[state.term, node, state.confirmed], self._rows(next_index, max_bytes)]

    def _rows(self, next_index: int, max_bytes: int) -> list[list[Any]] | None:
        log = self._app.log
        if next_index <= log.snapshot().position.index:
            return None
        high = min(self._app.applied + 1, next_index + ROWS_MAX)
        if next_index >= high:
            return []
        entries = log.read(next_index, high, min(max_bytes, CHUNK_BYTES_MAX))
        return [
            [*entry[:2], int(entry.kind), *entry[3:5], bytes(entry.payload)] for entry in entries
        ]

    def _applied(self, index: int) -> None:
        del self._armed[index]
        applied = self._app.applied
        for node in [n for n, poll in self._polls.items() if poll.next_index <= applied]:
            self._answer(node)

    def _answer_all(self) -> None:
        for node in list(self._polls):
            self._answer(node)

    def _answer(self, node: int) -> None:
        """Complete the long-polling fetch of broker `node`, if it has one, with the entries of the
        metadata log that are available now."""
        poll = self._polls.pop(node, None)
        if poll is not None:
            poll.timer.cancel()
            poll.on_answer(RpcAnswer(self._news(poll.next_index, poll.max_bytes)))

    # --- snapshots

    def _snapshot(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        index, cursor, max_bytes = arguments
        kept = self._keep(index)
        if index != kept.index:
            cursor = 0
        part = kept.data[cursor : cursor + min(max_bytes, CHUNK_BYTES_MAX)]
        done = cursor + len(part) >= len(kept.data)
        on_answer(RpcAnswer([kept.index, cursor, part, done]))

    def _keep(self, wanted: int) -> _EncodedImage:
        """Return an encoded snapshot of the metadata, to be sent in chunks.

        The cached snapshot is reused if its index is `wanted` or the last applied index. Otherwise
        a new one replaces it. Either way, the cache's expiry timer restarts.
        """
        kept = self._kept
        present = self._app.applied
        if kept is None or kept.index not in (wanted, present):
            index, data = present, b"".join(self._app.save())
        else:
            index, data = kept.index, kept.data
        if kept is not None:
            kept.timer.cancel()
        timer = self._reactor.call_at(self._reactor.now_us() + SNAPSHOT_KEPT_US, self._drop)
        self._kept = _EncodedImage(index, data, timer)
        return self._kept

    def _drop(self) -> None:
        self._kept = None
