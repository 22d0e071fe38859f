"""What a waiting room writes into its own log, as entries without offsets.

The latest note of each kind counts. A note only concerns records before it, so it may go with its
segment: by then they are all below the log's start.
"""

from __future__ import annotations

from collections.abc import Mapping
from struct import Struct
from typing import Any, Final, NamedTuple

import cbor2

from partitions.delays.progress import (
    NO_PROGRESS,
    DeliveryProgress,
    decode_progress,
    encode_progress,
)
from raftlog.cbor_schema import Bytes, Int, Items, Maybe, Text, tuple_of
from raftlog.untrusted_cbor import decode_stored

STEP, CANCELLED, REFUSED = 1, 2, 3
"""The kinds of notes."""
REFUSALS_KEPT: Final = 100
REASON_CHARACTERS_MAX: Final = 300

_KEY: Final = Struct(">qq")
_PROGRESS: Final = Bytes(4096)
_PLAN: Final = tuple_of(group=Int(0), time_ms=Int(), after=_PROGRESS, refused=Items(Int(0), 2**20))
_STEP: Final = tuple_of(number=Int(0), done=_PROGRESS, plan=Maybe(_PLAN))
_REFUSAL: Final = tuple_of(offset=Int(0), due_ms=Int(), reason=Text(4 * REASON_CHARACTERS_MAX))
_REFUSALS: Final = tuple_of(total=Int(0), latest=Items(_REFUSAL, REFUSALS_KEPT))


class DeliveryPlan(NamedTuple):
    """One batch for the target: the records that `after` adds, unless cancelled or refused."""

    group: int
    """The Raft group of the target's partition."""
    time_ms: int
    """The leader's clock, by which they were all due."""
    after: DeliveryProgress
    refused: tuple[int, ...]
    """Offsets."""


class DeliveryStep(NamedTuple):
    """How far the room is."""

    number: int = 0
    done: DeliveryProgress = NO_PROGRESS
    plan: DeliveryPlan | None = None
    """The batch with this number, which the target may or may not have."""


class Refusal(NamedTuple):
    """A record that the target does not accept."""

    offset: int
    due_ms: int
    reason: str


class Refusals(NamedTuple):
    """How many records were refused, and the latest of them."""

    total: int = 0
    latest: tuple[Refusal, ...] = ()

    def with_more(self, more: list[Refusal]) -> Refusals:
        """A new leader may refuse the same records again."""
        known = {each.offset for each in self.latest}
        new = [each for each in more if each.offset not in known]
        return Refusals(self.total + len(new), (*self.latest, *new)[-REFUSALS_KEPT:])


def encode_step(step: DeliveryStep) -> bytes:
    """The note STEP."""
    plan, fields = step.plan, None
    if plan is not None:
        fields = [plan.group, plan.time_ms, encode_progress(plan.after), plan.refused]
    return cbor2.dumps([step.number, encode_progress(step.done), fields])


def decode_step(data: bytes | None) -> DeliveryStep:
    """None stands for a log without this note, here and below."""
    if data is None:
        return DeliveryStep()
    number, done, fields = _STEP.unpack(_decoded(data))
    plan = None
    if fields is not None:
        group, time_ms, after, refused = fields
        plan = DeliveryPlan(group, time_ms, decode_progress(after), refused)
    return DeliveryStep(number, decode_progress(done), plan)


def encode_cancelled(due_by_offset: Mapping[int, int]) -> bytes:
    """The note CANCELLED."""
    return b"".join([_KEY.pack(*each) for each in due_by_offset.items()])


def decode_cancelled(data: bytes | None) -> dict[int, int]:
    """Due times by offset, in the order of their cancellation."""
    return dict(_KEY.iter_unpack(data or b""))


def encode_refusals(refusals: Refusals) -> bytes:
    """The note REFUSED."""
    return cbor2.dumps([refusals.total, [list(each) for each in refusals.latest]])


def decode_refusals(data: bytes | None) -> Refusals:
    """The note REFUSED."""
    if data is None:
        return Refusals()
    total, latest = _REFUSALS.unpack(_decoded(data))
    return Refusals(total, tuple([Refusal(*each) for each in latest]))


def _decoded(data: bytes) -> Any:
    return decode_stored(data, depth_max=4)
