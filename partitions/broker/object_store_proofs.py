"""This broker's steps of the proof that all brokers share the object store."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Any

from metadata.cluster.errors import ErrorCode
from metadata.quorum.object_store_proofs import ARGUMENTS, PROVE_STORE, STEP_US, Step
from metadata.rpc import Answer, OnAnswer, Rpc
from partitions.broker.object_store import ClusterObjectStore
from partitions.object_stores.seam import (
    BytesContent,
    Listing,
    ObjectMissing,
    ObjectStore,
    ObjectStoreError,
)
from partitions.storage.remote.folders import cluster_prefix, mark_key
from partitions.storage.remote.segments import RemoteSegment
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

SAMPLES_MAX = 8
"""Partitions of a broker whose objects are looked for when the store has moved."""
_MARK = b"The brokers of this cluster upload only where they see this object. Do not delete it.\n"


def serve_proofs(
    rpc: Rpc,
    reactor: Reactor,
    objects: ClusterObjectStore,
    cluster_id: str,
    node: int,
    newest: Callable[[], Iterable[RemoteSegment]],
) -> None:
    """Answer the controller, on every broker. `newest`: segments that another URL must have."""

    def take(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        step, url, token, other = arguments
        try:
            store = objects.at(url)
        except ValueError as error:
            on_answer(Answer(None, ErrorCode.INVALID_CONFIG.value, f"refuses the URL: {error}"))
            return
        folder = f"{cluster_prefix(cluster_id)}/proofs"
        own, others = (f"{folder}/{token.hex()}-{each}" for each in (node, other))
        reply = _Reply(reactor, on_answer)
        if step is Step.WRITE and url != objects.url:
            write = partial(store.put, own, BytesContent(token), reply.wrote)
            _find(store, [*islice(newest(), SAMPLES_MAX)], write, reply)
        elif step is Step.WRITE:
            store.put(own, BytesContent(token), reply.wrote)
        elif step is Step.READ:
            _read(store, others, token, other, reply)
        elif step is Step.REMOVE:
            store.delete(
                [own], lambda error: reply.tell(f"cannot delete: {error}" if error else "")
            )
        else:
            store.put(mark_key(cluster_id), BytesContent(_MARK), reply.wrote)

    rpc.serve(PROVE_STORE, ARGUMENTS, take)


class _Reply:
    """Answers once, and in time."""

    def __init__(self, reactor: Reactor, on_answer: OnAnswer) -> None:
        self._on_answer: OnAnswer | None = on_answer
        late = f"got no response from the store within {STEP_US // 1_000_000} s"
        self._timer = reactor.call_at(reactor.now_us() + STEP_US, lambda: self.tell(late))

    def wrote(self, error: ObjectStoreError | None) -> None:
        self.tell(f"cannot write: {error}" if error else "")

    def tell(self, problem: str) -> None:
        """`problem` continues "broker N ..."; it is empty after a success."""
        on_answer, self._on_answer = self._on_answer, None
        self._timer.cancel()
        if on_answer is not None:
            on_answer(Answer(None, ErrorCode.INVALID_CONFIG.value if problem else None, problem))


def _find(
    store: ObjectStore, segments: list[RemoteSegment], then: Callable[[], object], reply: _Reply
) -> None:
    """Go on if the store has the last bytes of these segments."""
    if not segments:
        then()
        return
    segment = segments.pop()

    def got(data: bytes | ObjectStoreError) -> None:
        if isinstance(data, ObjectMissing) or data == b"":
            reply.tell(
                f"does not find all of {segment.data_key} there: stop the uploads, and copy every "
                "object with its key"
            )
        elif isinstance(data, ObjectStoreError):
            reply.tell(f"cannot read: {data}")
        else:
            _find(store, segments, then, reply)

    store.get(segment.data_key, segment.size - 1, 1, got, background=True)


def _read(store: ObjectStore, key: str, token: bytes, other: int, reply: _Reply) -> None:
    unseen = (
        f"does not see what broker {other} has written: all brokers need the same store, and a "
        "folder must be shared between their machines"
    )

    def listed(page: Listing | ObjectStoreError) -> None:
        if isinstance(page, ObjectStoreError):
            reply.tell(f"cannot list: {page}")
        elif any(each.key == key for each in page.objects):
            reply.tell("")
        elif page.more:
            store.list(folder, page.objects[-1].key, listed)
        else:
            reply.tell(unseen)

    def got(data: bytes | ObjectStoreError) -> None:
        if data == token:
            store.list(folder, key.rpartition("-")[0], listed)
        elif isinstance(data, bytes | ObjectMissing):
            reply.tell(unseen)
        else:
            reply.tell(f"cannot read: {data}")

    folder = key.rpartition("/")[0]
    store.get(key, 0, len(token), got, background=True)
