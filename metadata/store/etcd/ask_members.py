"""Sends one request to all reachable members of a store."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from metadata.rpc import RpcAnswer
from metadata.store.member import StoreMember
from raftlog.cbor_schema import CborSchema

TIMEOUT_US: Final = 1_000_000


def ask_members(
    member: StoreMember,
    operation: str,
    arguments: Any,
    answer: CborSchema,
    then: Callable[[dict[int, Any]], None],
) -> None:
    """Call an operation on every reachable member, including this one.

    Once all have answered or timed out, `then` gets the successful answers by node id.
    """
    found: dict[int, Any] = {}
    nodes = [each.node for each in member.membership.status() if each.reachable]
    waiting = set(nodes)

    def answered(node: int, given: RpcAnswer) -> None:
        waiting.discard(node)
        if given.error is None:
            found[node] = given.value
        if not waiting:
            then(found)

    if not nodes:
        then(found)  # this member was removed
    for node in nodes:
        member.rpc.call(node, operation, arguments, partial(answered, node), TIMEOUT_US, answer)
