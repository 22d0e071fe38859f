"""Asks other brokers for the high watermarks of partitions, named by their Raft groups."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from metadata.rpc import Rpc, RpcAnswer
from raftlog.cbor_schema import Int, Items
from raftlog.time_slices import slices

OPERATION: Final = "high_watermarks"
LOG_STARTS: Final = "log_starts"
"""The RPC for log start offsets by Raft group."""
ASK_US: Final = 1_000_000
CALL_PARTITIONS: Final = 2000
UNKNOWN: Final = -1
GROUPS: Final = Items(Int(0), CALL_PARTITIONS)
_OFFSETS: Final = Items(Int(UNKNOWN), CALL_PARTITIONS)


def ask_watermarks(
    rpc: Rpc,
    by_node: Mapping[int, list[int]],
    on_done: Callable[[dict[int, int]], None],
    operation: str = OPERATION,
) -> None:
    """Ask each broker for the high watermarks of the Raft groups that `by_node` lists for it.

    `on_done` runs at once or within ASK_US, with the offsets by group. Groups without an answer are
    left out.
    """
    calls = [(node, some) for node, its in by_node.items() for some in slices(its, CALL_PARTITIONS)]
    missing, told = len(calls), dict[int, int]()

    def answered(groups: list[int], answer: RpcAnswer) -> None:
        nonlocal missing
        for group, end in zip(groups, answer.value or (), strict=False):
            if end != UNKNOWN:
                told[group] = end
        missing -= 1
        if not missing:
            on_done(told)

    if not calls:
        on_done(told)
    for node, some in calls:
        rpc.call(node, operation, some, partial(answered, some), ASK_US, _OFFSETS)
