"""Decodes JSON record values into Arrow arrays. A batch goes through Arrow's own JSON reader where
that loses nothing, and is otherwise parsed one value at a time."""

import math
from base64 import b64decode
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache, partial
from struct import Struct
from typing import Any, Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json
from pyarrow import types

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.tables.formats import times
from partitions.clients.tools.tables.formats.arrow_types import (
    JSON_TEXT,
    Path,
    TypeTag,
    bare,
    fields_of,
    item_of,
    joined,
    leaves,
    settled,
    tag_of,
    with_item,
    with_leaves,
)
from partitions.clients.tools.tables.formats.conversion import (
    converted,
    encode_json,
    json_text,
    location_of,
    no_column,
)
from partitions.clients.tools.tables.formats.json_types import (
    SCALARS,
    NotFinite,
    Permits,
    ValuePosition,
    for_column,
    inferred,
    load,
    load_lazily,
)
from partitions.clients.tools.tables.formats.numbers import EXACT_MAX, is_number
from partitions.clients.tools.tables.formats.resolution import Shape
from partitions.clients.tools.tables.formats.selection import Selection, is_selected, within
from partitions.clients.tools.tables.formats.steps import SAME, ConversionStep

_NATIVE: Final = (*SCALARS.values(), pa.int32(), pa.int64())
_REALS: Final = {16: Struct("<e"), 32: Struct("<f"), 64: Struct("<d")}
_GUESSED_FROM: Final = 64
_GUESSED_FIELDS_MAX: Final = 500
"""The type of a batch is guessed from its first values if it has at least `_GUESSED_FROM`. A guess
with more fields than this is dropped, because Arrow would make room for each in every row."""
_PICKED_AT_ONCE: Final = 128
"""Values are parsed in chunks of this many, so that they stay in the CPU's cache between being
copied and being parsed."""


class JsonDecoder:
    """Decodes JSON values into Arrow arrays. `declared` is the Arrow type that their schema gives,
    and whatever it leaves open is inferred from the values.

    JSON has no rules for schema evolution, so `decode` ignores its argument `step`, the conversion
    between schema versions.
    """

    def __init__(
        self, declared: pa.DataType, title: str | None = None, permits: Permits | None = None
    ) -> None:
        self._root = ValuePosition(permits)
        self._declared = declared
        self.shape = Shape("by name", declared, (title,) if title else ())

    def type_of(self, values: pa.BinaryArray, selection: Selection = None) -> pa.DataType:
        # The first values usually show the type, and Arrow confirms it faster than we infer it.
        if selection is None and types.is_null(self._declared) and len(values) >= _GUESSED_FROM:
            guess = self._inferred(values[: len(values) // 16], None)
            array = (
                read_at_once(values, guess)
                if sum(1 for _ in leaves(guess)) <= _GUESSED_FIELDS_MAX
                else None
            )
            if array is not None and _is_exact(array, pa.int64()):
                return guess
        return self._inferred(values, selection)

    def _inferred(self, values: pa.BinaryArray, selection: Selection) -> pa.DataType:
        way = load if selection is None else load_lazily
        found = inferred(list(map(way, values.to_pylist())), self._declared, selection, self._root)
        return with_leaves(found, for_column)

    def decode(
        self,
        values: pa.BinaryArray,
        wanted: pa.DataType,
        selection: Selection = None,
        step: ConversionStep = SAME,
    ) -> pa.Array:
        read = _as_declared(wanted, self._declared)
        written = with_leaves(read, _as_written)
        if selection is not None and types.is_struct(wanted):
            # Each value has been parsed on its own, so now they can be one list.
            text = encode_json(_picked(values, wanted, selection))
            whole = read_at_once(pa.array([text]), pa.list_(written))
            array = None if whole is None else whole.values
            rows = load(text) if array is None else ()
        else:
            array = read_at_once(values, written)
            rows = map(load, values.to_pylist()) if array is None else ()
        if array is None:
            array = pa.array(list(map(_checker(read, ()), rows)), written)
        return converted(array, wanted)


def _as_declared(wanted: pa.DataType, declared: pa.DataType) -> pa.DataType:
    """Return the Arrow type to parse JSON values with, before they are converted to the column's
    type, `wanted`.

    That is usually `wanted` itself. But Kafka Connect encodes decimals and times in the scale and
    unit of the record's own schema, so for those it is the type that this schema has `declared`.
    """
    if types.is_struct(wanted) and types.is_struct(declared):
        own = fields_of(declared)
        return pa.struct({x.name: _as_declared(x.type, own.get(x.name, pa.null())) for x in wanted})
    if wanted.id == declared.id and (types.is_list(wanted) or types.is_map(wanted)):
        return with_item(wanted, _as_declared(item_of(wanted), item_of(declared)))
    if tag_of(declared) is TypeTag.BASE64 and is_number(wanted):
        return declared
    if declared == bare(wanted) == pa.date32():
        return wanted  # The user may have declared that it takes integers.
    has_own_unit = times.takes_integers(declared) or declared == pa.date32()
    if has_own_unit and types.is_temporal(bare(wanted)):
        return declared
    return wanted


def _as_written(kind: pa.DataType) -> pa.DataType:
    if times.is_moment(bare(kind)):
        return pa.string()
    return JSON_TEXT if bare(kind) == JSON_TEXT else settled(kind)


def _picked(values: pa.BinaryArray, wanted: pa.DataType, selection: Selection) -> list[Any]:
    """Parse JSON values into Python objects that have only the fields in `selection`. The parser,
    msgspec, validates the other fields but skips them."""
    try:
        decode = _picker(_names(wanted, selection)).decode
    except ValueError:  # msgspec takes no names that need escapes.
        return [_of_selected(load(each), selection) for each in values.to_pylist()]

    def carefully(data: bytes) -> Any:
        try:
            return decode(data)
        except msgspec.DecodeError:
            return _of_selected(load(data), selection)

    found = []
    for start in range(0, len(values), _PICKED_AT_ONCE):
        some = values.slice(start, _PICKED_AT_ONCE).to_numpy(zero_copy_only=False)
        try:
            found += list(map(decode, some))
        except msgspec.DecodeError:
            found += map(carefully, some)
    return found


_Names = tuple[tuple[str, "_Names | None"], ...]
"""A tree of the JSON fields to parse, as pairs of a field's name and the tree of its subfields.
None in place of a tree means that the whole field is parsed."""


def _names(kind: pa.DataType, selection: Selection) -> _Names | None:
    """Return the tree of JSON field names to parse for a column of the type `kind`, or None to
    parse the whole value.

    It also has the names in `selection` as the query spells them, even if `kind` lacks them. So a
    record that has such a field is noticed, instead of the field being skipped.
    """
    if selection is None or not types.is_struct(kind):
        return None
    known = {each.name: _names(each.type, within(selection, each.name)) for each in kind}
    return tuple((dict.fromkeys(selection) | known).items())


@lru_cache(maxsize=16)
def _picker(names: _Names | None) -> msgspec.json.Decoder[Any]:
    def class_of(some: _Names | None) -> Any:
        if some is None:
            return msgspec.Raw
        fields = [(f"field{n}", class_of(inner), None) for n, (_, inner) in enumerate(some)]
        rename = {f"field{n}": name for n, (name, _) in enumerate(some)}
        return msgspec.defstruct("Some", fields, rename=rename, omit_defaults=True, gc=False) | None

    return msgspec.json.Decoder(class_of(names))


def _of_selected(value: Any, used: Selection) -> Any:
    if used is None or type(value) is not dict:
        return value
    return {k: _of_selected(x, within(used, k)) for k, x in value.items() if is_selected(used, k)}


def read_at_once(values: pa.BinaryArray, kind: pa.DataType) -> pa.Array | None:
    """Parse all values with Arrow's JSON reader; return None if it fails or may have lost
    digits."""
    if not _is_native(kind):
        return None
    # No JSON has "}\n{" inside it. So values cannot merge, and the count shows if one has split.
    lines = joined(b'{"v":', values, b"}\n")
    reading = pyarrow.json.ReadOptions(use_threads=False, block_size=len(lines) + 1)
    parsing = pyarrow.json.ParseOptions(pa.schema({"v": kind}), unexpected_field_behavior="error")
    try:
        table = pyarrow.json.read_json(pa.BufferReader(lines), reading, parsing)
        table.validate(full=True)
    except pa.ArrowException:
        return None
    array = table["v"].chunk(0)
    is_whole = len(table) == len(array) == len(values) and array.type == kind
    return array if is_whole and _is_exact(array, pa.float64()) else None


def _is_native(kind: pa.DataType) -> bool:
    if types.is_struct(kind) or types.is_list(kind):
        return all(_is_native(kind.field(n).type) for n in range(kind.num_fields))
    return kind in _NATIVE


def _is_exact(array: pa.Array, kind: pa.DataType) -> bool:
    """Return whether all numbers of the type `kind` are small enough for a double to hold each
    integer."""
    if types.is_struct(array.type):
        return all(_is_exact(each, kind) for each in array.flatten())
    if types.is_list(array.type):
        return _is_exact(array.values, kind)
    if array.type != kind:
        return True
    return not pc.less(pc.abs(array.cast(pa.float64(), safe=False)), float(EXACT_MAX)).false_count


@lru_cache(maxsize=64)
def _checker(kind: pa.DataType, path: Path) -> Callable[[Any], Any]:
    """Return a function that validates a parsed JSON value and prepares it for `pa.array`.

    Without it, Arrow would silently drop unknown fields and round numbers.
    """
    if bare(kind) == JSON_TEXT:
        return json_text
    ways = _nested_ways(kind, path) if types.is_nested(kind) else _scalar_ways(kind, path)

    def check(value: Any) -> Any:
        way = ways.get(type(value))
        result = way(value) if way else None
        if result is None and value is not None:
            expected = "object" if types.is_struct(kind) else settled(kind)
            raise InvalidData(
                f"{location_of(path)} is {json_text(value)!s:.60}, "
                f"which is not a valid {expected!s:.60}."
            )
        return result

    return check


Ways = dict[type, Callable[[Any], Any]]
"""A converter to Arrow for each Python type of parsed JSON that a column accepts. The function
returns None if the value does not fit the column."""


def _nested_ways(kind: pa.DataType, path: Path) -> Ways:
    if types.is_map(kind):
        item = _checker(kind.item_type, path)
        return {dict: lambda value: [(name, item(each)) for name, each in value.items()]}
    if not types.is_struct(kind):
        item = _checker(kind.value_type, path)
        return {list: lambda value: list(map(item, value))}
    fields = {field.name: _checker(field.type, (*path, field.name)) for field in kind}

    def struct(value: dict[str, Any]) -> dict[str, Any]:
        try:
            return {name: fields[name](each) for name, each in value.items()}
        except KeyError as error:
            raise no_column((*path, error.args[0])) from None

    return {dict: struct}


def _scalar_ways(tagged_type: pa.DataType, path: Path) -> Ways:
    kind, tag = settled(tagged_type), tag_of(tagged_type)

    def time(number: int | Decimal) -> str | None:
        """Interpret a JSON number as a time in the column's unit, such as milliseconds, and return
        it as text. Returns None if the number is not an integer."""
        if tag is TypeTag.NO_UNIT:
            times.require_microseconds(number, location_of(path))
        return pa.scalar(number, kind).cast(pa.string()).as_py() if type(number) is int else None

    if types.is_integer(kind):
        least = -(2 ** (kind.bit_width - 1)) if types.is_signed_integer(kind) else 0
        integer = partial(_integer, least, least + 2**kind.bit_width)
        return {int: integer, Decimal: integer}
    if types.is_floating(kind):
        real = partial(_real, _REALS[kind.bit_width])
        return {int: real, Decimal: real, NotFinite: lambda raw: float(bytes(raw))}
    if types.is_decimal(kind):
        ways: Ways = dict.fromkeys((int, Decimal, str), partial(_decimal, kind))
        return ways | {str: partial(_of_base64, kind)} if tag is TypeTag.BASE64 else ways
    if times.is_moment(kind):
        ways = dict.fromkeys((int, Decimal), time) if times.takes_integers(tagged_type) else {}
        return ways | {str: str}
    if types.is_time(kind):
        return {str: partial(_time_of_day, kind)}
    if types.is_boolean(kind):
        return {bool: bool}
    return {} if types.is_null(kind) else {str: str}


def _integer(least: int, end: int, number: int | Decimal) -> int | None:
    is_whole = least <= number < end and number == int(number)
    return int(number) if is_whole else None


def _decimal(kind: pa.DataType, value: int | Decimal | str) -> Decimal | None:
    try:
        number = Decimal(value)
    except ArithmeticError:
        return None
    is_near = -kind.scale <= number.adjusted() < kind.precision - kind.scale
    return number if number.is_finite() and (is_near or not number) else None


def _of_base64(kind: pa.DataType, text: str) -> Decimal | None:
    """Decode a Kafka Connect decimal: its unscaled digits as a big-endian integer, in base64."""
    try:
        data = b64decode(text, validate=True)
        return (
            _decimal(kind, f"{int.from_bytes(data, signed=True)}e-{kind.scale}") if data else None
        )
    except ValueError:
        return None


def _real(layout: Struct, number: int | Decimal) -> float | None:
    """Convert a JSON number to a 32-bit or 64-bit float, as the binary format `layout` says, or
    return None if it does not fit.

    A fraction is rounded, but an integer has to stay exact. A fraction beyond the range of a double
    becomes infinite, as in Python and DuckDB.
    """
    nearest: float = layout.unpack(layout.pack(float(number)))[0]
    if isinstance(number, int):
        return nearest if nearest == number else None
    return nearest if math.isfinite(nearest) or layout is _REALS[64] else None


def _time_of_day(kind: pa.DataType, text: str) -> Any:
    """Parse a time of day by prefixing a date, because Arrow only parses whole timestamps."""
    return pa.scalar(f"1970-01-01T{text}").cast(pa.timestamp(kind.unit)).value
