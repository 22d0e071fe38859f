"""Provides helpers for Arrow types, and tags (`TypeTag`) that annotate a type with facts about a
column's values, such as that they need nanoseconds.

Tags guide the merging of types, conversions and warnings. Users never see one, because `settled`
removes them.
"""

from collections.abc import Callable, Iterator, Mapping
from enum import StrEnum, auto
from functools import lru_cache
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

DIGITS_MAX: Final = 38
"""A decimal column has at most this many digits, which is the limit of DuckDB and polars."""
DEPTH_MAX: Final = 24
LISTS_MAX: Final = 8
"""In SQL, this many lists and maps may be nested. With each one, DuckDB takes twice the time and
memory to bind an expression for the innermost values."""
FIELDS_MAX: Final = 2000
_LISTED_MAX: Final = 20

Path = tuple[str, ...]
"""A path lists the names that lead to a nested field. Lists and maps add no name."""


class TypeTag(StrEnum):
    """A fact about a column's values that its Arrow type cannot express."""

    MIXED = auto()
    """JSON, because the values have several types."""
    ALIKE = auto()
    """JSON, because names of nested fields differ only in case, which SQL ignores. The tag's text
    lists those names."""
    EMPTY = auto()
    """JSON, because all objects from which the type was inferred were empty (`{}`)."""
    DEEP = auto()
    """JSON, because more than LISTS_MAX lists or maps are nested."""
    NUMBER = auto()
    """Numbers as text, because they may not fit any numeric type. The tag's text is the decimal
    scale that their schema declares."""
    AS_TEXT = auto()
    """Declared as JSON by the user, and returned as plain strings instead of Arrow's JSON type."""
    LARGE = auto()
    """Integers so large that a double would round some of them."""
    MEASURED = auto()
    """Decimals whose precision comes from the digits of the examined values, not from a schema."""
    BASE64 = auto()
    """Kafka Connect's Decimal, which JSON may carry as base64 strings."""
    FAR = auto()
    """Times outside the 584 years that 64 bits of nanoseconds cover."""
    FINE = auto()
    """Times with digits below the microsecond."""
    CUT = auto()
    """Times that lose digits, because they are truncated to microseconds."""
    ZONE_ASSUMED = auto()
    """A JSON Schema's `date-time`, of which no value has shown yet whether it has a time zone."""
    NO_UNIT = auto()
    """Declared as SQL's `timestamp`, which does not say whether a number in a record means seconds,
    milliseconds or another unit."""
    SINCE_EPOCH = auto()
    """Declared as a date or timestamp that an integer may stand for, by the user or as Kafka
    Connect's. The integer counts the type's units since 1970."""


def tagged(kind: pa.DataType, tag: TypeTag, detail: str = "") -> pa.DataType:
    """Return the Arrow type `kind`, annotated with a tag (a fact about the column's values that the
    type cannot express) and an optional `detail` text. The result is an Arrow extension type, so
    arrays can have it too."""
    return pa.opaque(kind, tag.value, detail)


def tag_of(kind: pa.DataType) -> TypeTag | None:
    """Return the annotation (`TypeTag`) that `tagged` has attached to this Arrow type, or None.
    Annotations on its nested fields are ignored."""
    return TypeTag(kind.type_name) if isinstance(kind, pa.OpaqueType) else None


def detail_of(kind: pa.DataType) -> str:
    """Return the text that was attached to an Arrow type along with its annotation (`TypeTag`),
    such as a decimal's declared scale."""
    return str(kind.vendor_name)


def bare(kind: pa.DataType) -> pa.DataType:
    """Return an Arrow type without its own annotation (`TypeTag`). Those on nested fields stay. Any
    JSON type becomes JSON_TEXT, the string type that represents JSON internally."""
    if isinstance(kind, pa.JsonType):
        return JSON_TEXT
    return kind.storage_type if tag_of(kind) else kind


JSON_TEXT: Final = pa.large_string()
"""The Arrow type that represents JSON columns internally. Ordinary text is `pa.string()`, so the
two can be told apart. `settled` turns it into Arrow's JSON type before users see it."""
MIXED: Final = tagged(JSON_TEXT, TypeTag.MIXED)
NUMBER: Final = tagged(JSON_TEXT, TypeTag.NUMBER)


@lru_cache(maxsize=1024)
def settled(kind: pa.DataType) -> pa.DataType:
    """Convert an internal Arrow type to the one that users see. All annotations (`TypeTag`) are
    removed, and JSON columns get Arrow's JSON extension type."""
    return with_leaves(kind, _settled_leaf)


def _settled_leaf(kind: pa.DataType) -> pa.DataType:
    if tag_of(kind) is TypeTag.MEASURED:
        return pa.decimal128(DIGITS_MAX, bare(kind).scale)
    return pa.json_() if is_json(kind) else bare(kind)


def is_json(kind: pa.DataType) -> bool:
    """Return whether a field is JSON, unless the user has asked for JSON as text."""
    return bare(kind) == JSON_TEXT and tag_of(kind) is not TypeTag.AS_TEXT


def folded(name: str) -> str:
    """Return a name in lower case, as DuckDB compares it: only ASCII letters are changed."""
    return name.lower() if name.isascii() else name.encode(errors="replace").lower().decode()


def literal(text: str) -> str:
    """Quote a text as an SQL string literal."""
    return "'" + text.replace("'", "''") + "'"


def identifier(text: str) -> str:
    """Quote a text as an SQL identifier."""
    return '"' + text.replace('"', '""') + '"'


def listed(paths: list[Path]) -> str:
    """Return the names of fields for a message, or the first of them if there are many."""
    more = f" and {len(paths) - _LISTED_MAX} more" if len(paths) > _LISTED_MAX else ""
    return ", ".join(map(".".join, paths[:_LISTED_MAX])) + more


def fields_of(struct: pa.StructType) -> dict[str, pa.DataType]:
    """Return the types of a struct's fields, by field name."""
    return {field.name: field.type for field in struct}


def with_leaves(kind: pa.DataType, change: Callable[[pa.DataType], pa.DataType]) -> pa.DataType:
    """Return a nested Arrow type with `change` applied to each innermost type."""
    if types.is_struct(kind) and kind.num_fields:
        return pa.struct({field.name: with_leaves(field.type, change) for field in kind})
    if types.is_map(kind):
        return pa.map_(change(kind.key_type), with_leaves(kind.item_type, change))
    if types.is_list(kind) or types.is_large_list(kind):
        return pa.list_(with_leaves(kind.value_type, change))
    return change(kind)


def leaves(kind: pa.DataType, path: Path = ()) -> Iterator[tuple[Path, pa.DataType]]:
    """Yield the path and the type of each innermost field of a nested Arrow type."""
    if types.is_struct(kind):
        for field in kind:
            yield from leaves(field.type, (*path, field.name))
    elif types.is_map(kind) or types.is_list(kind):
        yield from leaves(item_of(kind), path)
    else:
        yield path, kind


def item_of(kind: pa.DataType) -> pa.DataType:
    """Return the type of a list's items, or of a map's values."""
    return kind.item_type if types.is_map(kind) else kind.value_type


def with_item(kind: pa.DataType, item: pa.DataType) -> pa.DataType:
    """Return a list or map type like `kind`, but with items or values of the type `item`."""
    return pa.map_(kind.key_type, item) if types.is_map(kind) else pa.list_(item)


def children_of(array: pa.StructArray) -> dict[str, pa.Array]:
    """Return a struct array's fields by name. Each is null in the rows where the struct is null."""
    return dict(zip(array.type.names, array.flatten(), strict=True))


def struct_of(children: Mapping[str, pa.Array], is_null: pa.BooleanArray) -> pa.StructArray:
    """Build a struct array. Unlike Arrow's constructor, this keeps the length without any field."""
    if not children:
        return pc.if_else(is_null, None, pa.repeat(pa.scalar({}, pa.struct([])), len(is_null)))
    return pa.StructArray.from_arrays(list(children.values()), list(children), mask=is_null)


def joined(*parts: pa.BinaryArray | bytes) -> pa.Buffer:
    """Concatenate `parts` row by row into one buffer. A `bytes` part is repeated in every row."""
    whole = pc.binary_join_element_wise(*parts, b"")
    return whole.buffers()[2][: whole.total_values_length]
