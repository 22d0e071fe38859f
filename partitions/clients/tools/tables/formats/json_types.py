"""Parses JSON without rounding numbers, and infers the types that no schema declares."""

import json
import re
from codecs import BOM_UTF8
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from enum import Enum, auto
from functools import reduce
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
from pyarrow import types

from partitions.clients.tools.tables.formats import numbers, times
from partitions.clients.tools.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    FIELDS_MAX,
    JSON_TEXT,
    MIXED,
    TypeTag,
    bare,
    fields_of,
    item_of,
    tag_of,
    with_item,
)
from partitions.clients.tools.tables.formats.conversion import observed
from partitions.clients.tools.tables.formats.merging import merged
from partitions.clients.tools.tables.formats.selection import Selection, is_selected, within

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
_LEAP_SECOND: Final = re.compile(r"(?<=:\d\d):60")
_KINDS: Final = {
    bool: "boolean",
    int: "integer",
    str: "string",
    list: "array",
    dict: "object",
    type(None): "null",
}


class Within(Enum):
    """A step from a collection to any of its values."""

    LIST = auto()
    MAP = auto()


ValuePath = tuple[str | Within, ...]
Permits = Callable[[ValuePath, str], bool]
"""A function that tells whether a schema permits values of a `json_kind` at a path."""


class ValuePosition(NamedTuple):
    """Where values are in their records, with what their schema permits, if they have one."""

    schema_permits: Permits | None = None
    path: ValuePath = ()

    def inner(self, step: str | Within) -> ValuePosition:
        return ValuePosition(self.schema_permits, (*self.path, step))

    def permits(self, kind: str) -> bool:
        return self.schema_permits is not None and self.schema_permits(self.path, kind)


def json_kind(value: Any) -> str:
    """Return JSON Schema's narrowest type for a parsed value. There, 1.0 is an integer."""
    if isinstance(value, float | Decimal) and Decimal(value).to_integral_value() == value:
        return "integer"
    return _KINDS.get(type(value), "number")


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
    values: list[Any], declared: pa.DataType, selection: Selection, at: ValuePosition
) -> pa.DataType:
    """Infer the Arrow type of these parsed JSON values. `declared` is what their schema says, and
    only changes where it is open, or too narrow for a value that the schema permits.

    An undeclared field gets the null type if it is not in `selection`, the fields that the query
    uses.
    """
    if types.is_null(declared):
        return _undeclared(values, selection, at)
    if bare(declared) == JSON_TEXT:
        return declared
    if strays := set(map(type, values)) - {type(None), *_classes_of(declared)}:
        if any(map(at.permits, {json_kind(each) for each in values if type(each) in strays})):
            return MIXED
    if types.is_nested(declared):
        return _of_nested(values, declared, selection, at)
    if declared in (pa.int64(), pa.float64()):
        return _of_numbers(values, declared, at)
    if declared == times.DATE_TIME or bare(declared) == pa.date32():
        texts = [each for each in values if type(each) is str]
        return _of_times(texts, for_column(declared), at) if texts else declared
    return declared


def for_column(kind: pa.DataType) -> pa.DataType:
    """Drop the mark of Kafka Connect's times. It only holds for the records of their own schema,
    while a column also has those of others."""
    return bare(kind) if tag_of(kind) is TypeTag.SINCE_EPOCH else kind


def _classes_of(declared: pa.DataType) -> tuple[type, ...]:
    """Return the classes of parsed JSON that a column of a schema's type can take."""
    if types.is_nested(declared):
        return (list,) if types.is_list(declared) else (dict,)
    if declared in (pa.int64(), pa.float64()):
        return int, Decimal, NotFinite
    if types.is_boolean(declared):
        return (bool,)
    if times.takes_integers(declared):
        return str, int
    if declared == pa.string() or times.is_moment(bare(declared)):
        return (str,)
    return str, int, Decimal


def _of_nested(
    values: list[Any], declared: pa.DataType, selection: Selection, at: ValuePosition
) -> pa.DataType:
    if types.is_list(declared):
        items = [item for each in values if type(each) is list for item in each]
        return pa.list_(inferred(items, declared.value_type, None, at.inner(Within.LIST)))
    objects = [each for each in values if type(each) is dict]
    if types.is_map(declared):
        items = [_loaded(item) for each in objects for item in each.values()]
        return with_item(declared, inferred(items, item_of(declared), None, at.inner(Within.MAP)))
    found = _of_objects(objects, declared, selection, at)
    keeps_fields = not at.path or declared.num_fields > FIELDS_MAX
    return declared if found == JSON_TEXT and keeps_fields else found


def _of_numbers(values: list[Any], declared: pa.DataType, at: ValuePosition) -> pa.DataType:
    integers = [each for each in values if type(each) is int]
    if declared == pa.int64() and len(integers) < len(values):
        others = [each for each in values if type(each) in (Decimal, NotFinite)]
        whole = [each for each in others if json_kind(each) == "integer"]
        if len(whole) < len(others) and at.permits("number"):
            return numbers.of_declared(pa.float64(), integers)
        # Converting 1e999999 would take long, and any number beyond a decimal gives the same type.
        limit = 10**DIGITS_MAX
        integers += [int(each) if -limit < each < limit else limit for each in whole]
    return numbers.of_declared(declared, integers)


def _undeclared(values: list[Any], selection: Selection, at: ValuePosition) -> pa.DataType:
    classes = set(map(type, values)) - {type(None)}
    if classes in ({dict}, {list}):
        if len(at.path) >= DEPTH_MAX:
            return JSON_TEXT
        if classes == {dict}:
            return _of_objects(list(filter(None, values)), pa.struct([]), selection, at)
        return _of_nested(values, pa.list_(pa.null()), None, at)
    found = [SCALARS.get(each, MIXED) for each in classes - {int}]
    if int in classes:
        found.append(numbers.of_integers([each for each in values if type(each) is int]))
    return reduce(merged, found, pa.null())


def _of_objects(
    objects: list[dict[str, Any]], declared: pa.StructType, selection: Selection, at: ValuePosition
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
            kinds[name] = inferred(
                fields[name], kinds[name], within(selection, name), at.inner(name)
            )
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


def _of_times(texts: list[str], declared: pa.DataType, at: ValuePosition) -> pa.DataType:
    """Return a type that holds the texts of a `date` or `date-time`, with their unit and zone.

    Invalid texts are ignored here, and cause an error when their records are decoded.
    """
    array = pa.array(texts, pa.string())
    with suppress(pa.ArrowInvalid):
        if declared == pa.date32():
            return array.cast(declared).type
        return observed(times.parsed(array, "UTC"))
    if at.permits("string"):
        return MIXED
    if declared == pa.date32():
        return declared
    with suppress(pa.ArrowInvalid):  # Python's `datetime` and Java's `LocalDateTime` lack a zone.
        return observed(times.parsed(array, None))
    if len(texts) == 1:
        is_leap_second = times.are_times(pa.array([_LEAP_SECOND.sub(":59", texts[0])]), "UTC")
        return MIXED if is_leap_second else declared
    first = _of_times(texts[: len(texts) // 2], declared, at)
    if first == MIXED:
        return first
    return merged(first, _of_times(texts[len(texts) // 2 :], declared, at))
