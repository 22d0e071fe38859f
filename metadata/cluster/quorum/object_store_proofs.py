"""Tests that all live brokers reach the same object store, before tiered storage is turned on.

The controller leads them through the steps of `ProofStep`: each writes a test object, reads another
broker's, and deletes its own. Finally one broker writes a marker object. A broker that was down, or
joins later, uploads nothing until it sees that marker.
"""

from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Final

from metadata.cluster.errors import ErrorCode
from metadata.cluster.image import MetadataImage
from metadata.rpc import TEXT, OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import Bytes, Int, OneOf, tuple_of
from raftlog.seams import Reactor
from raftlog.types import ReplicaId


class ProofStep(Enum):
    """The steps that brokers take, in this order, to prove that they share an object store."""

    WRITE = "write"
    """Each broker writes a test object of its own."""
    READ = "read"
    """Each broker reads another broker's test object, and finds it in a listing."""
    REMOVE = "remove"
    """In this step of the test that all brokers share one object store, each broker deletes the
    test object that it wrote."""
    MARKER = "mark"
    """In the last step of the test that all brokers share one object store, one broker writes a
    marker object. The marker stays, and shows that this is the cluster's object store."""


PROVE_STORE: Final = "prove_object_store"
"""With this operation, the controller asks a broker to do one step of the test that all brokers
share one object store, such as writing a test object. It returns null."""
ARGUMENTS: Final = tuple_of(step=OneOf(ProofStep), url=TEXT, token=Bytes(16), other=Int(0))
STEP_US: Final = 6_000_000
"""A broker has this long for one step of the object store's test, such as writing a test object. So
all steps together fit into the 30 s that clients usually wait."""
_SLACK_US: Final = 1_000_000


class ObjectStoreProofs:
    """Tests that all live brokers share one object store, by having them read each other's test
    objects. Concurrent requests for the same URL share one test."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        hears: Callable[[ReplicaId], bool],
    ) -> None:
        """`hears(replica)` says whether a broker is connected or is this one. That is needed
        because a stopped broker is only fenced later."""
        self._hears = hears
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._waiting: dict[tuple[str, bool], list[OnAnswer]] = {}

    def prove(self, url: str, on_answer: OnAnswer, *, marks: bool) -> None:
        """Prove that the brokers share the store at `url`. `on_answer` gets no error, or
        INVALID_CONFIG with the reason. Unless `marks` is true, no marker is left in the store."""
        waiting = self._waiting.setdefault((url, marks), [])
        waiting.append(on_answer)
        if len(waiting) == 1:
            live = [each for each in self._image().unfenced() if self._hears(each.replica)]
            nodes = [broker.node for broker in live]
            steps = [step for step in ProofStep if marks or step is not ProofStep.MARKER]
            token = self._reactor.random.randbytes(16)
            _Proof(self._rpc, url, token, nodes, steps, partial(self._ended, url, marks)).go_on()

    def _ended(self, url: str, marks: bool, problem: str) -> None:
        refusal = RpcAnswer(
            None, ErrorCode.INVALID_CONFIG.value, f"{url} cannot be used: {problem}"
        )
        for on_answer in self._waiting.pop((url, marks)):
            on_answer(refusal if problem else RpcAnswer())


class _Proof:
    def __init__(
        self,
        rpc: Rpc,
        url: str,
        token: bytes,
        nodes: list[int],
        steps: list[ProofStep],
        done: Callable[[str], None],
    ) -> None:
        self._rpc = rpc
        self._about = url, token
        self._nodes = nodes
        self._steps = steps
        self._done = done
        self._asked: set[int] = set()
        self._problems: dict[int, str] = {}

    def go_on(self) -> None:
        if not self._nodes:
            self._done("no broker is live")
        elif self._problems:
            if ProofStep.REMOVE in self._steps:
                self._ask(ProofStep.REMOVE, lambda node, answer: None)
            node = min(self._problems)
            self._done(f"broker {node} {self._problems[node]}")
        elif self._steps:
            self._ask(self._steps.pop(0), self._told)
        else:
            self._done("")

    def _ask(self, step: ProofStep, told: Callable[[int, RpcAnswer], None]) -> None:
        nodes = self._nodes[:1] if step is ProofStep.MARKER else self._nodes
        self._asked = set(nodes)
        for at, node in enumerate(nodes):
            arguments = [step.value, *self._about, nodes[at - 1]]
            self._rpc.call(node, PROVE_STORE, arguments, partial(told, node), STEP_US + _SLACK_US)

    def _told(self, node: int, answer: RpcAnswer) -> None:
        if answer.error == ErrorCode.INVALID_CONFIG.value:
            self._problems[node] = answer.message
        elif answer.error is not None:
            self._problems[node] = "did not respond. Try again when it is back, or fenced"
        self._asked.discard(node)
        if not self._asked:
            self.go_on()
