"""Carries out this broker's steps in the controller's test that all brokers share one object store.

Each broker writes a token, reads and lists another broker's, and deletes its own. A further step
writes the cluster's marker object.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from metadata.cluster.errors import ErrorCode
from metadata.cluster.quorum.object_store_proofs import ARGUMENTS, PROVE_STORE, STEP_US, ProofStep
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.assembly.object_store import ClusterObjectStore
from partitions.broker.storage.remote.folders import cluster_prefix, marker_key
from partitions.broker.storage.remote.segments import RemoteList
from partitions.broker.tiering.moving import MoveCheck
from partitions.object_stores.seam import (
    BytesContent,
    ObjectListing,
    ObjectMissing,
    ObjectStore,
    ObjectStoreError,
)
from raftlog import tasks
from raftlog.seams import Reactor
from raftlog.tasks import Call
from raftlog.types import ReplicaId

_MARKER = b"The brokers of this cluster upload only where they see this object. Do not delete it.\n"


def serve_proofs(
    rpc: Rpc,
    reactor: Reactor,
    objects: ClusterObjectStore,
    cluster_id: str,
    node: int,
    named: Callable[[], Iterable[RemoteList]],
) -> None:
    """Register the RPC handler with which the controller tests that all brokers reach the same
    object store at a URL, by having them write, read and delete test objects.

    `named()` returns the remote segments that the partitions' logs refer to, which must also exist
    at a new URL.
    """
    moves: dict[str, MoveCheck] = {}

    def take(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        nonlocal moves
        step, url, token, other = arguments
        try:
            store = objects.at(url)
        except ValueError as error:
            on_answer(RpcAnswer(None, ErrorCode.INVALID_CONFIG.value, f"refuses the URL: {error}"))
            return
        folder = f"{cluster_prefix(cluster_id)}/proofs"
        own, others = (f"{folder}/{token.hex()}-{each}" for each in (node, other))
        reply = _Reply(reactor, on_answer)

        def write(problem: str = "") -> None:
            if problem:
                reply.tell(problem)
            elif reply.is_open:
                store.put(own, BytesContent(token), reply.wrote)

        if step is ProofStep.WRITE and url != objects.url:
            moves = {to: each for to, each in moves.items() if not each.is_outdated}
            check = moves.setdefault(url, MoveCheck(reactor, objects, store))
            reply.why_late = check.postpone
            check.compare(named(), write)
        elif step is ProofStep.WRITE:
            write()
        elif step is ProofStep.READ:
            tasks.run(_read(store, others, token, other), reply.tell)
        elif step is ProofStep.REMOVE:
            store.delete(
                [own], lambda error: reply.tell(f"cannot delete: {error}" if error else "")
            )
        else:
            store.put(marker_key(cluster_id), BytesContent(_MARKER), reply.wrote)

    rpc.serve(PROVE_STORE, ARGUMENTS, take)


class _Reply:
    """Sends the controller exactly one reply to its request to test the object store (for example
    by writing an object). After `STEP_US` without a result, it replies with a timeout."""

    def __init__(self, reactor: Reactor, on_answer: OnAnswer) -> None:
        self._on_answer: OnAnswer | None = on_answer
        late = f"got no response from the store within {STEP_US // 1_000_000} s"
        self.why_late: Callable[[], str] = lambda: ""
        self._timer = reactor.call_at(
            reactor.now_us() + STEP_US, lambda: self.tell(self.why_late() or late)
        )

    @property
    def is_open(self) -> bool:
        return self._on_answer is not None

    def wrote(self, error: ObjectStoreError | None) -> None:
        self.tell(f"cannot write: {error}" if error else "")

    def tell(self, problem: str) -> None:
        """Send the controller the result of its request to test the object store, unless a result
        was already sent. `problem` is empty after a success, and otherwise continues the sentence
        "broker N ..."."""
        on_answer, self._on_answer = self._on_answer, None
        self._timer.cancel()
        if on_answer is not None:
            on_answer(RpcAnswer(None, ErrorCode.INVALID_CONFIG.value if problem else None, problem))


async def _read(store: ObjectStore, key: str, token: bytes, other: int) -> str:
    """Read and list the token of the broker `other`, and return the problem, if any."""
    unseen = (
        f"does not see what broker {other} has written: all brokers need the same store, and a "
        "folder must be shared between their machines"
    )
    try:
        if await Call[bytes](partial(store.get, key, 0, len(token), background=True)) != token:
            return unseen
    except ObjectStoreError as error:
        return unseen if isinstance(error, ObjectMissing) else f"cannot read: {error}"
    folder, after = key.rpartition("/")[0], key.rpartition("-")[0]
    while True:
        try:
            page = await Call[ObjectListing](partial(store.list, folder, after))
        except ObjectStoreError as error:
            return f"cannot list: {error}"
        if any(each.key == key for each in page.objects):
            return ""
        if not page.more:
            return unseen
        after = page.objects[-1].key
