"""The messages between a broker and its compaction process, as CBOR."""

from typing import Any

import cbor2

from partitions.broker.storage.compaction.job import (
    CompactedSegment,
    CompactionFailure,
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from partitions.broker.storage.states.transactions import AbortedTransaction
from raftlog.cbor_schema import BOOL, CborSchema, Int, Items, Struct, Tagged, Text
from raftlog.framing import PREFIX
from raftlog.untrusted_cbor import decode_plain

MESSAGE_BYTES_MAX = 64 * 1024 * 1024
FILES_MAX = 100_000
ABORTED_MAX = 1_000_000
_ITEMS_MAX = 6 * ABORTED_MAX
_REASON_MAX = 4000
_RATE_MAX = 1 << 62

_INT = Int()


def _struct(make: Any, **special: CborSchema) -> Struct:
    """Build the schema of a NamedTuple whose fields are integers, except those in `special`."""
    return Struct(make, tuple([(name, special.get(name, _INT)) for name in make._fields]))


class _Rate:
    """Encodes a rate as a bounded integer, because the messages allow no fractions or infinity."""

    def pack(self, value: float) -> int:
        return round(min(max(value, 1), _RATE_MAX))

    unpack = Int(1, _RATE_MAX).unpack


_PATH = Text(4096)
_JOB = _struct(
    CompactionJob,
    directory=_PATH,
    sources=Items(_struct(CompactionSource, path=_PATH), FILES_MAX, 1),
    aborted=Items(_struct(AbortedTransaction), ABORTED_MAX),
    bytes_per_second=_Rate(),
    drops_markers_at_once=BOOL,
    reads_markers=BOOL,
    boundaries=Items(_INT, FILES_MAX),
)
_RESULT = Tagged(
    (
        _struct(CompactionResult, segments=Items(_struct(CompactedSegment, name=_PATH), FILES_MAX)),
        _struct(CompactionFailure, reason=Text(_REASON_MAX), is_corrupt=BOOL),
    )
)


def encode_job(job: CompactionJob) -> bytes:
    """Encode a compaction request as a message with a length prefix. Raises SchemaError if it has
    too many input files or aborted transactions, which `bounds` prevents."""
    return _frame(cbor2.dumps(_JOB.pack(job)))


def decode_job(data: bytes) -> CompactionJob:
    """Decode a compaction request from a message whose length prefix was removed. Raises
    ValueError."""
    job: CompactionJob = _JOB.unpack(decode_plain(data, items_max=_ITEMS_MAX, depth_max=4))
    return job


def encode_result(result: CompactionResult | CompactionFailure) -> bytes:
    """Encode a compaction's result or failure as a frame with a length prefix."""
    if isinstance(result, CompactionFailure):
        result = result._replace(reason=result.reason[:_REASON_MAX])
    return _frame(cbor2.dumps(_RESULT.pack(result)))


def decode_result(data: bytes) -> CompactionResult | CompactionFailure:
    """Decode a result or failure from a frame whose length prefix was removed. Raises
    ValueError."""
    result: CompactionResult | CompactionFailure = _RESULT.unpack(
        decode_plain(data, items_max=_ITEMS_MAX, depth_max=4)
    )
    return result


def _frame(data: bytes) -> bytes:
    return PREFIX.pack(len(data)) + data
