"""What a delay topic writes into its own log, as entries without offsets.

The latest control entry of each kind counts. It only concerns records before it, so it may go with
its segment: by then they are all below the log's start.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate, groupby
from operator import sub
from struct import Struct, pack, unpack
from typing import Any, Final, NamedTuple

import cbor2

from partitions.delays.progress import (
    NO_PROGRESS,
    DeliveryProgress,
    decode_progress,
    encode_progress,
)
from raftlog.cbor_schema import BOOL, Bytes, Int, Items, Maybe, tuple_of
from raftlog.untrusted_cbor import decode_stored

STEP, CANCELLED, REFUSED = 1, 2, 3
"""These are the kinds of control entries of feature level 8. A leader of that level ignores
others."""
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
    """What a step delivers: the records that `after` adds, unless cancelled or refused."""

    group: int
    """The Raft group of the target's partition."""
    time_ms: int
    """The leader's clock, by which they were all due."""
    after: DeliveryProgress
    refused: tuple[int, ...]
    """The target refuses the records with these offsets."""
    layout: bytes | None = None
    """This has the offsets of each batch (`encode_layout`). Below level 9, there is one batch."""
    is_retry: bool = False
    """If so, the layout names kept records."""


class DeliveryStep(NamedTuple):
    """How far the delay topic is."""

    number: int = 0
    done: DeliveryProgress = NO_PROGRESS
    plan: DeliveryPlan | None = None
    """The target may or may not have its batches, of which the last one has the `number`."""


class DeliveryRefusal(NamedTuple):
    """A record that the target does not accept."""

    offset: int
    due_ms: int
    reason: str
    stored_at: int
    """The log has it at this offset: its own, or that of its latest copy."""


def encode_step(step: DeliveryStep) -> bytes:
    """The content of the control entry STEP."""
    plan, fields, extension = step.plan, None, list[object]()
    if plan is not None:
        fields = [plan.group, plan.time_ms, encode_progress(plan.after), plan.refused]
        if plan.layout is not None:
            extension = [plan.layout, plan.is_retry]
    return cbor2.dumps([step.number, encode_progress(step.done), fields, *extension])


def decode_step(data: bytes | None) -> DeliveryStep:
    """None stands for a log without this control entry, here and below."""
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
    """Encode the offsets of a step's batches."""
    return _encode_numbers([number for batch in batches for number in (*batch, _END_OF_BATCH)])


def decode_layout(data: bytes) -> list[list[int]]:
    """Return the offsets of each batch."""
    groups = groupby(_decode_numbers(data), lambda number: number == _END_OF_BATCH)
    return [list(offsets) for is_end, offsets in groups if not is_end]


def encode_cancelled(kind: int, due_by_offset: Mapping[int, int]) -> bytes:
    """Encode a control entry of one of the CANCELLED_KINDS."""
    if kind == CANCELLED:
        return b"".join([_KEY.pack(*each) for each in due_by_offset.items()])
    offsets = sorted(due_by_offset)
    return _encode_numbers([*offsets, *[due_by_offset[each] for each in offsets]])


def decode_cancelled(kind: int, data: bytes | None) -> dict[int, int]:
    """Return the due times by offset."""
    if kind == CANCELLED or data is None:
        return dict(_KEY.iter_unpack(data or b""))
    numbers = _decode_numbers(data)
    count = len(numbers) // 2
    return dict(zip(numbers[:count], numbers[count:], strict=True))


def encode_kept(rows: Iterable[DeliveryRefusal]) -> bytes:
    """Encode one of the KEPT_PAGES."""
    return zlib.compress(cbor2.dumps([list(row) for row in rows]), 1)


def decode_kept(kind: int, data: bytes | None) -> list[DeliveryRefusal]:
    """Decode a control entry of one of the KEPT_KINDS."""
    if data is None:
        return []
    if kind == REFUSED:
        return [DeliveryRefusal(at, due_ms, reason, at) for at, due_ms, reason in _decoded(data)[1]]
    return [DeliveryRefusal(*row) for row in _decoded(zlib.decompress(data))]


def _encode_numbers(numbers: list[int]) -> bytes:
    """The differences of neighbours are small, and compress well."""
    return zlib.compress(pack(f">{len(numbers)}q", *map(sub, numbers, [0, *numbers])), 1)


def _decode_numbers(data: bytes) -> list[int]:
    plain = zlib.decompress(data)
    return list(accumulate(unpack(f">{len(plain) // 8}q", plain)))


def _decoded(data: bytes) -> Any:
    return decode_stored(data, depth_max=4)
