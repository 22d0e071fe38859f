"""Finds the type that an array's values need, and converts arrays between types without loss."""

import json
import math
from decimal import Decimal
from typing import Any, Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.tables.formats import numbers, times
from partitions.clients.tools.tables.formats.arrow_types import (
    JSON_TEXT,
    Path,
    TypeTag,
    bare,
    children_of,
    detail_of,
    item_of,
    settled,
    struct_of,
    tag_of,
    with_item,
    with_leaves,
)
from partitions.clients.tools.tables.formats.selection import Selection, is_selected, within

encode_json: Final = msgspec.json.Encoder(decimal_format="number").encode


def json_text(value: object) -> str | None:
    """Serialize a value for a JSON column. None stays None, rather than becoming `null`."""
    return None if value is None else encode_json(value).decode()


def location_of(path: Path) -> str:
    """Return the words with which an error message refers to the record field at `path`, such as
    "The field 'a.b'". An empty path means the whole value, and gives "It"."""
    return f"The field {'.'.join(path)[:80]!r}" if path else "It"


def no_column(path: Path) -> InvalidData:
    """Return the error for a record's field that the table has no column for, because no record in
    the sample from which the columns were inferred had it."""
    return InvalidData(f"{location_of(path)} has no column.")


def observed(array: pa.Array) -> pa.DataType:
    """Inspect an array's values, and return the Arrow type that they need. Decimals get a type that
    fits their actual digits, and times are annotated if their range or precision rules out some
    units."""
    kind = array.type
    if types.is_struct(kind):
        return pa.struct({name: observed(each) for name, each in children_of(array).items()})
    if types.is_list(kind) or types.is_map(kind):
        return with_item(kind, observed(array.items if types.is_map(kind) else array.values))
    if tag_of(kind) is TypeTag.NUMBER:
        texts = array.storage.drop_null().to_pylist()
        return numbers.of_decimals(map(Decimal, texts), int(detail_of(kind) or 0))
    return times.observed(array) if types.is_timestamp(kind) or types.is_duration(kind) else kind


def converted(
    array: pa.Array, wanted: pa.DataType, selection: Selection = None, path: Path = ()
) -> pa.Array:
    """Convert an Arrow array to the type `wanted` without losing data. The result's type lacks the
    internal annotations (`TypeTag`) of `wanted`.

    Raises one of the exceptions in `decoding.MISFITS` where Arrow's own cast would round a value,
    or drop a field that is in `selection`.
    """
    kind, final = array.type, settled(wanted)
    if kind == final:
        return array
    if array.null_count == len(array):
        return pa.nulls(len(array), final)
    if bare(wanted) == JSON_TEXT:
        texts = _as_json(array)
        is_text = final == JSON_TEXT
        return texts if is_text else pa.ExtensionArray.from_storage(final, texts.cast(pa.string()))
    if types.is_nested(kind) and kind.id == wanted.id:
        return _converted_children(array, wanted, selection, path)
    if types.is_nested(kind) or types.is_nested(wanted) or types.is_null(wanted):
        raise _misfit(path, kind, final)
    try:
        return _converted_leaves(array, wanted, path)
    except (pa.ArrowInvalid, pa.ArrowNotImplementedError) as error:
        cause = f"does not fit {final}: {error}"
    is_text = kind == pa.string() and types.is_timestamp(final)
    if is_text and times.are_times(array, None if final.tz else "UTC"):
        has, cure = ("without", "timestamp") if final.tz else ("with", "timestamptz")
        cause = (
            f"is a time {has} a zone. Give it the type {cure} with --schema, as in "
            f"'orders=made {cure}', or with schema= in Python; if only some are so, give it text"
        )
    raise InvalidData(f"{location_of(path)} {cause}")


def _misfit(path: Path, kind: pa.DataType, final: pa.DataType) -> InvalidData:
    return InvalidData(
        f"{location_of(path)} is {settled(kind)!s:.80}, and its column {final!s:.80}."
    )


def _converted_children(
    array: pa.Array, wanted: pa.DataType, selection: Selection, path: Path
) -> pa.Array:
    is_null = array.is_null()
    if types.is_list(wanted):
        items = converted(array.values, wanted.value_type, None, path)
        return pa.ListArray.from_arrays(array.offsets, items, mask=is_null)
    if types.is_map(wanted):
        keys = converted(array.keys, wanted.key_type, None, path)
        items = converted(array.items, wanted.item_type, None, path)
        return pa.MapArray.from_arrays(array.offsets, keys, items, mask=is_null)
    own, absent = children_of(array), pa.nulls(len(array))
    children = {
        x.name: converted(
            own.pop(x.name, absent), x.type, within(selection, x.name), (*path, x.name)
        )
        for x in wanted
    }
    if surplus := [name for name in own if is_selected(selection, name)]:
        raise no_column((*path, min(surplus)))
    return struct_of(children, is_null)


def _converted_leaves(array: pa.Array, wanted: pa.DataType, path: Path) -> pa.Array:
    final, may_cut = settled(wanted), tag_of(wanted) is TypeTag.CUT
    rounds = InvalidData(f"{location_of(path)} has a value that {final} would round.")
    if array.type == pa.string() and types.is_timestamp(final):
        array = times.parsed(array, final.tz)
    tag = tag_of(array.type)
    if tag is TypeTag.CUT and not may_cut:
        raise rounds
    if isinstance(array, pa.ExtensionArray):
        array = array.storage
    if tag is TypeTag.NUMBER and types.is_decimal(final):
        return pa.array([x and numbers.shortest(Decimal(x)) for x in array.to_pylist()], final)
    if types.is_integer(array.type) and times.is_moment(final) and not times.takes_integers(wanted):
        raise _misfit(path, array.type, final)
    if tag_of(wanted) is TypeTag.NO_UNIT and types.is_integer(array.type):
        for number in array.unique().to_pylist():
            times.require_microseconds(number, location_of(path))
    if {array.type, final} & {pa.string(), JSON_TEXT}:
        return array.cast(final)
    if may_cut and times.has_unit(array.type) and array.type.unit == "ns":
        # A time before 1970 is negative, and its digits are cut towards the past.
        whole = pc.floor_temporal(array, 1, "microsecond") if types.is_timestamp(final) else array
        return whole.cast(final, safe=False)
    # Prove that nothing was rounded, by casting back and comparing with the original.
    result = _cast(array, final)
    is_same = pc.or_(pc.equal(_cast(result, array.type), array), array.is_null(nan_is_null=True))
    if is_same.false_count:
        raise rounds
    return result


def _cast(array: pa.Array, final: pa.DataType) -> pa.Array:
    """Cast an array. Between times and integers, go through an integer of the time's width.

    Arrow has no direct cast for other widths.
    """
    for one, other in ((array.type, final), (final, array.type)):
        if types.is_temporal(one) and types.is_integer(other):
            return array.cast(pa.int32() if one.bit_width == 32 else pa.int64()).cast(final)
    return array.cast(final)


def _as_json(array: pa.Array) -> pa.Array:
    if bare(array.type) == JSON_TEXT:
        return array.storage.cast(JSON_TEXT) if isinstance(array, pa.ExtensionArray) else array
    kind = with_leaves(array.type, lambda x: pa.string() if types.is_temporal(bare(x)) else x)
    values = converted(array, kind).to_pylist(maps_as_pydicts="strict")
    return pa.array([json_text(_for_json(each, kind)) for each in values], JSON_TEXT)


def _for_json(value: Any, kind: pa.DataType) -> object:
    """Prepare a Python value of the Arrow type `kind` for serializing as JSON. Without this, the
    library msgspec would quote JSON text nested in it, and write NaN as null."""
    if isinstance(value, dict):
        is_map = types.is_map(kind)
        return {
            k: _for_json(x, item_of(kind) if is_map else kind[k].type) for k, x in value.items()
        }
    if isinstance(value, list):
        return [_for_json(each, item_of(kind)) for each in value]
    if isinstance(value, float) and not math.isfinite(value):
        return msgspec.Raw(json.dumps(value))
    return msgspec.Raw(value) if isinstance(value, str) and bare(kind) == JSON_TEXT else value
