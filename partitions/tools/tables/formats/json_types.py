"""Parses JSON without rounding numbers, and infers the types that no schema declares."""

from __future__ import annotations

import json
import re
from codecs import BOM_UTF8
from collections import defaultdict
from contextlib import suppress
from decimal import Decimal
from functools import reduce
from itertools import chain
from typing import Any, Final

import msgspec
import pyarrow as pa
from pyarrow import types

from partitions.tools.tables.formats import numbers, times
from partitions.tools.tables.formats.arrow_types import (
    DEPTH_MAX,
    FIELDS_MAX,
    JSON_TEXT,
    MIXED,
    fields_of,
    item_of,
    with_item,
)
from partitions.tools.tables.formats.conversion import observed
from partitions.tools.tables.formats.merging import merged
from partitions.tools.tables.formats.selection import Selection, is_selected, within

NotFinite: Final = msgspec.Raw
"""NaN or an infinity as its original text, because msgspec would write such a float as null."""
SCALARS: Final = {
    NotFinite: pa.float64(),
    bool: pa.bool_(),
    str: pa.string(),
    Decimal: pa.float64(),
    type(None): pa.null(),
}
_UNUSED_NAMES_MAX: Final = 200
"""When column types are inferred from a batch of JSON objects, up to this many field names are
recorded although the SQL query does not use them. An error about a misspelled name can then suggest
the right one."""
_NOT_FOR_MSGSPEC: Final = re.compile(rb"NaN|Infinity|\\u[dD][89a-fA-F]")
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode
_decode_names: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


def load(data: bytes) -> Any:
    """Parse a JSON value, with fractions as Decimal, and tolerate common deviations.

    Programs on Windows may write a byte order mark, and Python writes NaN unquoted. Text that was
    cut within an emoji has half a surrogate pair, which then only fails in its own field.
    """
    data = data.removeprefix(BOM_UTF8)
    try:
        return _decode(data)
    except msgspec.DecodeError:
        if not _NOT_FOR_MSGSPEC.search(data):
            raise
    return json.loads(data.decode(), parse_float=Decimal, parse_constant=NotFinite)


def load_lazily(data: bytes) -> Any:
    """Parse JSON, but leave the values of an object's fields as raw bytes. They are parsed later,
    and only if their type has to be inferred."""
    try:
        return _decode_names(data)
    except msgspec.DecodeError:
        return load(data)


def _loaded(value: Any) -> Any:
    return load(bytes(value)) if type(value) is msgspec.Raw else value


def inferred(
    values: list[Any], declared: pa.DataType, selection: Selection = None, depth: int = 0
) -> pa.DataType:
    """Infer the Arrow type of these parsed JSON values. `declared` is what their schema says, and
    only the parts that it leaves open are inferred.

    An undeclared field gets the null type if it is not in `selection`, the fields that the query
    uses.
    """
    if types.is_struct(declared):
        found = _of_objects([x for x in values if type(x) is dict], declared, selection, depth)
        return declared if found == JSON_TEXT else found
    if types.is_list(declared):
        items = [item for each in values if type(each) is list for item in each]
        return pa.list_(inferred(items, declared.value_type, None, depth + 1))
    if types.is_map(declared):
        items = [_loaded(x) for each in values if type(each) is dict for x in each.values()]
        return with_item(declared, inferred(items, item_of(declared), None, depth + 1))
    if declared == pa.timestamp("us", "UTC"):
        return _of_times([each for each in values if type(each) is str], declared)
    return _undeclared(values, selection, depth) if types.is_null(declared) else declared


def _undeclared(values: list[Any], selection: Selection, depth: int) -> pa.DataType:
    classes = set(map(type, values)) - {type(None)}
    if classes in ({dict}, {list}):
        if depth >= DEPTH_MAX:
            return JSON_TEXT
        if classes == {dict}:
            return _of_objects(list(filter(None, values)), pa.struct([]), selection, depth)
        return inferred(values, pa.list_(pa.null()), None, depth)
    found = [SCALARS.get(each, MIXED) for each in classes - {int}]
    if int in classes:
        found.append(numbers.of_integers([each for each in values if type(each) is int]))
    return reduce(merged, found, pa.null())


def _of_objects(
    objects: list[dict[str, Any]], declared: pa.StructType, selection: Selection, depth: int
) -> pa.DataType:
    kinds = fields_of(declared)
    fields: dict[str, list[Any]] = defaultdict(list)
    if selection is None:
        for each in objects:
            for name, value in each.items():
                fields[name].append(value)
        names = list(fields)
    else:
        names = _noted(list(dict.fromkeys(chain.from_iterable(objects))), selection)
        for name in names:
            if is_selected(selection, name):
                fields[name] = [_loaded(each[name]) for each in objects if name in each]
    # Arrow's interface to other libraries ends a name at a zero byte.
    if len(names) > FIELDS_MAX or any("\0" in name for name in names):
        return JSON_TEXT
    for name in names:
        kinds.setdefault(name, pa.null())
        if name in fields:
            kinds[name] = inferred(fields[name], kinds[name], within(selection, name), depth + 1)
    return pa.struct(kinds)


def _noted(names: list[str], selection: Selection) -> list[str]:
    """Return the JSON field names to include in an object's inferred type: all that the query uses
    (`selection`), and a limited number of valid other ones.

    An object with too many or invalid names becomes a single JSON column instead of a struct. Names
    that the query ignores must not cause that.
    """
    return [
        name
        for position, name in enumerate(names)
        if is_selected(selection, name) or (position < _UNUSED_NAMES_MAX and "\0" not in name)
    ]


def _of_times(texts: list[str], declared: pa.DataType) -> pa.DataType:
    """Return an Arrow timestamp type whose unit holds all the RFC 3339 timestamps in `texts`.
    Invalid texts are ignored here, and cause an error when their records are decoded."""
    array = pa.array(texts, pa.string())
    with suppress(pa.ArrowInvalid):
        return observed(times.parsed(array, declared.tz))
    if len(texts) == 1 or times.are_times(array, None):
        return declared
    halves = texts[: len(texts) // 2], texts[len(texts) // 2 :]
    return merged(*(_of_times(each, declared) for each in halves))
