"""Encodes the control entries that a delay topic writes into its own log. They have no offsets.

Only the latest control entry of each kind counts. An entry only concerns records before it, so it
may be deleted with its segment: by then all those records are below the log start offset.
"""

import zlib
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate, groupby
from operator import sub
from struct import Struct, pack, unpack
from typing import Any, Final, NamedTuple

import cbor2

from partitions.broker.delays.progress import (
    NO_PROGRESS,
    DeliveryProgress,
    decode_progress,
    encode_progress,
)
from raftlog.cbor_schema import BOOL, Bytes, Int, Items, Maybe, tuple_of
from raftlog.untrusted_cbor import decode_stored

STEP, CANCELLED, REFUSED = 1, 2, 3
"""The kinds of entries for the progress of delivery, the cancelled records, and the refused ones.
Feature level 8 has only these, and its leaders ignore any other."""
CANCELLED_TIERS: Final = range(4, 7)
CANCELLED_PAGES: Final = range(64, 128)
CANCELLED_KINDS: Final = frozenset([CANCELLED, *CANCELLED_TIERS, *CANCELLED_PAGES])
KEPT_PAGES: Final = range(128, 192)
KEPT_KINDS: Final = (REFUSED, *KEPT_PAGES)
NO_REFUSALS: Final = cbor2.dumps([0, []])
REASON_CHARACTERS_MAX: Final = 300

_KEY: Final = Struct(">qq")
_PROGRESS: Final = Bytes(4096)
_PLAN: Final = tuple_of(group=Int(0), time_ms=Int(), after=_PROGRESS, refused=Items(Int(0), 2**20))
_STEP: Final = tuple_of(number=Int(0), done=_PROGRESS, plan=Maybe(_PLAN))
_LAYOUT: Final = tuple_of(batches=Bytes(2**20), is_retry=BOOL)
_END_OF_BATCH: Final = -1


class DeliveryPlan(NamedTuple):
    """The due records that the leader is about to send to the target together.

    They are the records that the delivery progress `after` covers and the previous progress does
    not, except cancelled and refused ones.
    """

    group: int
    """The Raft group of the target partition."""
    time_ms: int
    """The leader's wall-clock time when it chose the records, all of which were due by then."""
    after: DeliveryProgress
    refused: tuple[int, ...]
    """The records at these offsets of the delay topic are left out of the delivery, because the
    target topic refuses them."""
    layout: bytes | None = None
    """Which offsets go into each batch (`encode_layout`). None below feature level 9, where a
    delivery is always one batch."""
    is_retry: bool = False
    """If this is set, the delivery consists of records that the target topic refused earlier, and
    that are now retried. The field `layout` has their offsets."""


class DeliveryStep(NamedTuple):
    """Records how far a partition's delivery has come, and what is being delivered now."""

    number: int = 0
    done: DeliveryProgress = NO_PROGRESS
    plan: DeliveryPlan | None = None
    """The delivery in flight, which may or may not have reached the target. `number` is the
    sequence number of its last batch."""


class DeliveryRefusal(NamedTuple):
    """Describes a record that the target topic has refused, and that the delay topic keeps."""

    offset: int
    due_ms: int
    reason: str
    stored_at: int
    """The offset at which the delay topic now stores the refused record. That is its original
    offset, unless it was copied to the end of the log so that retention could delete older
    segments."""


def encode_step(step: DeliveryStep) -> bytes:
    """Serialize a delay topic's delivery progress, and the delivery in flight, for an entry of its
    log."""
    plan, fields, extension = step.plan, None, list[object]()
    if plan is not None:
        fields = [plan.group, plan.time_ms, encode_progress(plan.after), plan.refused]
        if plan.layout is not None:
            extension = [plan.layout, plan.is_retry]
    return cbor2.dumps([step.number, encode_progress(step.done), fields, *extension])


def decode_step(data: bytes | None) -> DeliveryStep:
    """Parse the log entry that stores a delay topic's delivery progress and the delivery in flight.
    None, for a log without such an entry, gives the state in which nothing is delivered."""
    if data is None:
        return DeliveryStep()
    items = _decoded(data)
    number, done, fields = _STEP.unpack(items[:3])
    extension = _LAYOUT.unpack(items[3:]) if items[3:] else ()
    plan = None
    if fields is not None:
        group, time_ms, after, refused = fields
        plan = DeliveryPlan(group, time_ms, decode_progress(after), refused, *extension)
    return DeliveryStep(number, decode_progress(done), plan)


def encode_layout(batches: Iterable[Sequence[int]]) -> bytes:
    """Encode which offsets of the delay topic go into each batch of a delivery step."""
    return _encode_numbers([number for batch in batches for number in (*batch, _END_OF_BATCH)])


def decode_layout(data: bytes) -> list[list[int]]:
    """Decode the result of `encode_layout` into one list of offsets for each batch."""
    groups = groupby(_decode_numbers(data), lambda number: number == _END_OF_BATCH)
    return [list(offsets) for is_end, offsets in groups if not is_end]


def encode_cancelled(kind: int, due_by_offset: Mapping[int, int]) -> bytes:
    """Encode cancelled records as a control entry of one of the CANCELLED_KINDS."""
    if kind == CANCELLED:
        return b"".join([_KEY.pack(*each) for each in due_by_offset.items()])
    offsets = sorted(due_by_offset)
    return _encode_numbers([*offsets, *[due_by_offset[each] for each in offsets]])


def decode_cancelled(kind: int, data: bytes | None) -> dict[int, int]:
    """Return the due times, by offset, in an entry of cancellations. None gives an empty result."""
    if kind == CANCELLED or data is None:
        return dict(_KEY.iter_unpack(data or b""))
    numbers = _decode_numbers(data)
    count = len(numbers) // 2
    return dict(zip(numbers[:count], numbers[count:], strict=True))


def encode_kept(rows: Iterable[DeliveryRefusal]) -> bytes:
    """Serialize a list of records that the target topic has refused (their descriptions, not their
    contents), for a log entry of one of the kinds in KEPT_PAGES."""
    return zlib.compress(cbor2.dumps([list(row) for row in rows]), 1)


def decode_kept(kind: int, data: bytes | None) -> list[DeliveryRefusal]:
    """Parse the list of records that the target topic has refused, from a log entry of one of the
    KEPT_KINDS. None gives an empty list."""
    if data is None:
        return []
    if kind == REFUSED:
        return [DeliveryRefusal(at, due_ms, reason, at) for at, due_ms, reason in _decoded(data)[1]]
    return [DeliveryRefusal(*row) for row in _decoded(zlib.decompress(data))]


def _encode_numbers(numbers: list[int]) -> bytes:
    """Store each number as its difference from the previous one, which compresses well."""
    return zlib.compress(
        pack(f">{len(numbers)}q", *map(sub, numbers, [0, *numbers], strict=False)), 1
    )


def _decode_numbers(data: bytes) -> list[int]:
    plain = zlib.decompress(data)
    return list(accumulate(unpack(f">{len(plain) // 8}q", plain)))


def _decoded(data: bytes) -> Any:
    return decode_stored(data, depth_max=4)
