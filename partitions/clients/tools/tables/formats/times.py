"""Chooses the unit of a time column, so that it holds all values.

Nanoseconds only reach 292 years from 1970, but Go programs write the year 1 for an unset time.
"""

from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.tables.formats.arrow_types import MIXED, TypeTag, bare, tag_of, tagged

DATE_TIME: Final = tagged(pa.timestamp("us", "UTC"), TypeTag.ZONE_ASSUMED)
_NANOSECONDS: Final = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_SURELY_MICROSECONDS: Final = range(10**14, 25 * 10**16)
"""As microseconds, these numbers are the years 1973 to 9892. As milliseconds, they would be after
the year 5000."""


def has_unit(kind: pa.DataType) -> bool:
    """Return whether an Arrow type is a timestamp, a duration or a time of day."""
    return any(way(bare(kind)) for way in (types.is_timestamp, types.is_duration, types.is_time))


def since_epoch(kind: pa.DataType) -> pa.DataType:
    """Let integers stand for the values of a date or timestamp type. Others stay as they are."""
    return tagged(kind, TypeTag.SINCE_EPOCH) if is_moment(kind) else kind


def is_moment(kind: pa.DataType) -> bool:
    """Return whether an Arrow type without an annotation is a date or a timestamp."""
    return bool(types.is_date(kind) or types.is_timestamp(kind))


def takes_integers(kind: pa.DataType) -> bool:
    """Return whether a schema has declared that an integer is a date or timestamp of this type."""
    return tag_of(kind) in (TypeTag.SINCE_EPOCH, TypeTag.NO_UNIT)


def _with_unit(kind: pa.DataType, unit: str) -> pa.DataType:
    if types.is_timestamp(kind):
        return pa.timestamp(unit, kind.tz)
    return pa.duration(unit) if types.is_duration(kind) else pa.time64(unit)


def cut(kind: pa.DataType) -> pa.DataType:
    """Return the time type `kind` with its unit changed to microseconds, and annotated
    (`TypeTag.CUT`) so that the user is warned that finer digits are dropped."""
    return tagged(_with_unit(bare(kind), "us"), TypeTag.CUT)


def for_duckdb(kind: pa.DataType) -> pa.DataType:
    """Replace a duration type in nanoseconds by one in microseconds, and return any other type
    unchanged.

    DuckDB would truncate nanoseconds silently. If the values have such digits, the result is
    annotated (`TypeTag.CUT`), so that the user is warned.
    """
    if not types.is_duration(bare(kind)) or bare(kind).unit != "ns":
        return kind
    return cut(kind) if tag_of(kind) is TypeTag.FINE else pa.duration("us")


def observed(array: pa.Array) -> pa.DataType:
    """Return the Arrow type of an array of timestamps or durations, annotated with the limits on
    its unit: `TypeTag.FINE` if a value needs nanoseconds, or `TypeTag.FAR` if one is too large for
    64 bits of nanoseconds."""
    kind, counts = array.type, array.view(pa.int64())
    if array.null_count == len(array):
        return kind
    if kind.unit == "ns":
        is_whole = pc.equal(pc.multiply(pc.divide(counts, 1000), 1000), counts)
        return tagged(kind, TypeTag.FINE) if is_whole.false_count else kind
    largest = max(map(abs, pc.min_max(counts).as_py().values()))
    return tagged(kind, TypeTag.FAR) if largest * _NANOSECONDS[kind.unit] >= 2**63 else kind


def merged(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    """Return the finer of two time types, or microseconds if no unit holds the values of both.

    Times of different kinds or time zones give JSON.
    """
    tags, both = {tag_of(one), tag_of(other)}, (bare(one), bare(other))
    if TypeTag.ZONE_ASSUMED in tags and any(types.is_timestamp(x) and not x.tz for x in both):
        return other if one == DATE_TIME else one
    if _with_unit(both[0], "us") != _with_unit(both[1], "us"):
        return MIXED
    if TypeTag.CUT in tags or tags == {TypeTag.FAR, TypeTag.FINE}:
        return cut(one)
    finer = min(both, key=lambda each: _NANOSECONDS[each.unit])
    if TypeTag.FAR in tags:
        return tagged(_with_unit(finer, "us") if finer.unit == "ns" else finer, TypeTag.FAR)
    return tagged(finer, TypeTag.FINE) if TypeTag.FINE in tags else finer


def parsed(texts: pa.StringArray, zone: str | None) -> pa.Array:
    """Parse RFC 3339 timestamps, which may have any number of fractional digits.

    The unit is microseconds if that is exact, else nanoseconds, and else truncated microseconds.
    """
    micros = pa.timestamp("us", zone)
    try:
        return texts.cast(micros)
    except pa.ArrowInvalid:
        texts = pc.replace_substring_regex(pc.ascii_upper(texts), r"(\.\d{6}\d*?)0*(\D|$)", r"\1\2")
    for kind in (micros, pa.timestamp("ns", zone)):
        try:
            return texts.cast(kind)
        except pa.ArrowInvalid:
            continue
    return pc.replace_substring_regex(texts, r"(\.\d{6})\d+", r"\1").cast(micros).view(cut(micros))


def are_times(texts: pa.StringArray, zone: str | None) -> bool:
    """Return whether all texts are timestamps with an offset, or for None, all without one."""
    try:
        parsed(texts, zone)
    except pa.ArrowInvalid:
        return False
    return True


def require_microseconds(number: object, location: str) -> None:
    """Check a number in a field that the user has declared as SQL's `timestamp`, which does not say
    its unit. Raises InvalidData unless the number is 0, or its size only makes sense as
    microseconds since 1970."""
    if number and not (isinstance(number, int) and abs(number) in _SURELY_MICROSECONDS):
        raise InvalidData(
            f"{location} is {number!s:.40}, and SQL's `timestamp` does not give it a unit. "
            "In --schema, give it timestamp_s, timestamp_ms or timestamp_ns, or convert it in the "
            "query with to_timestamp() or make_timestamp()."
        )
