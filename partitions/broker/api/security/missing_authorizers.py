"""Finds the brokers whose settings say nothing about ACLs.

    lacks_authorizer  []  ->  true or false

Such a broker stops as soon as its cluster has an ACL. So the first ACL is refused while they run:
otherwise it would stop all brokers that a rolling restart has not given the authorizer yet.
"""

from collections.abc import Callable, Collection
from functools import partial
from typing import Final

from metadata.rpc import Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING, BOOL

OPERATION: Final = "lacks_authorizer"
ANSWER_US: Final = 2_000_000


class MissingAuthorizers:
    """Tells other brokers whether this one lacks `authorizer.class.name`, and asks them."""

    def __init__(self, rpc: Rpc, others: Callable[[], Collection[int]], *, is_missing: bool):
        """`others` returns the ids of the other brokers that are not fenced."""
        self._rpc = rpc
        self._others = others
        rpc.serve(OPERATION, ANYTHING, lambda _, __, answer: answer(RpcAnswer(is_missing)))

    def find(self, done: Callable[[list[int]], None]) -> None:
        """Call `done` with the ids of those brokers. One that does not answer is not among them:
        it is down, or of a release that would not stop."""
        nodes = self._others()
        lacks: dict[int, bool] = {}

        def answered(node: int, answer: RpcAnswer) -> None:
            lacks[node] = answer.error is None and answer.value
            if len(lacks) == len(nodes):
                done(sorted([each for each in nodes if lacks[each]]))

        if not nodes:
            done([])
        for node in nodes:
            self._rpc.call(node, OPERATION, [], partial(answered, node), ANSWER_US, BOOL)
