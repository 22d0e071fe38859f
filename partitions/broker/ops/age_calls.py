"""Asks partitions' leaders which record waits for a group, and whether retention is near it.

    waiting_records  [[Raft group, offset, of a share group], ...]  ->  [backlog or null, ...]

Ages are sent in place of times, so that the brokers' clocks need not agree.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas.retention import Danger, RetentionSweep
from partitions.broker.replicas.waiting_records import RecordAges
from raftlog.cbor_schema import BOOL, Int, Items, Maybe, Struct, tuple_of
from raftlog.types import ReplicaId

OPERATION: Final = "waiting_records"
CALL_QUESTIONS: Final = 50
ASK_US: Final = 2_000_000


class Question(NamedTuple):
    """An offset in the partition of a Raft group. All groups that are there share the answer."""

    group: int
    offset: int
    is_share: bool


class LeaderBacklog(NamedTuple):
    """A leader's answer to a `Question`."""

    start: int
    stable_end: int
    end: int
    record: int
    """The offset of the first waiting record, or `end`."""
    age_ms: int | None
    is_endangered: bool
    """Whether retention will soon delete that record."""


_QUESTIONS: Final = Items(tuple_of(group=Int(0), offset=Int(0), is_share=BOOL), CALL_QUESTIONS)
_OFFSETS: Final = tuple((name, Int(0)) for name in ("start", "stable_end", "end", "record"))
_BACKLOG: Final = Struct(
    LeaderBacklog, (*_OFFSETS, ("age_ms", Maybe(Int(0))), ("is_endangered", BOOL))
)
_ANSWER: Final = Items(Maybe(_BACKLOG), CALL_QUESTIONS)


def serve(rpc: Rpc, records: RecordAges, retention: RetentionSweep) -> None:
    """Answer the calls of `ask`, for the partitions that this broker leads."""

    def handle(sender: ReplicaId, questions: Sequence[Question], on_answer: OnAnswer) -> None:
        dangers: dict[tuple[int, bool], Danger] = {}

        def backlog(group: int, offset: int, is_share: bool) -> list[int | None] | None:
            replica, found = records.leading(group), records.at(group, offset)
            if replica is None or found is None:
                return None
            if (group, is_share) not in dangers:
                dangers[group, is_share] = retention.danger(replica, is_share)
            ends = replica.log_start_offset, replica.last_stable_offset, replica.high_watermark
            return [*ends, *found, dangers[group, is_share].reaches(found)]

        on_answer(RpcAnswer([backlog(*each) for each in questions]))

    rpc.serve(OPERATION, _QUESTIONS, handle)


def ask(
    rpc: Rpc,
    node: int,
    questions: Sequence[Question],
    on_done: Callable[[Sequence[LeaderBacklog | None] | None], None],
) -> None:
    """Ask a broker up to CALL_QUESTIONS questions. `on_done` gets None if it has not responded."""
    answered = partial(_answered, on_done)
    rpc.call(node, OPERATION, [list(each) for each in questions], answered, ASK_US, _ANSWER)


def _answered(
    on_done: Callable[[Sequence[LeaderBacklog | None] | None], None], answer: RpcAnswer
) -> None:
    on_done(answer.value if answer.error is None else None)
