"""Arrow's types, and tags on them for what a sample has shown beyond the type.

Tags guide merging, conversions and warnings. Users never get one: `settled` removes them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import StrEnum, auto
from functools import lru_cache
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

DIGITS_MAX: Final = 38
"""DuckDB and polars have no longer decimals."""
DEPTH_MAX: Final = 24
FIELDS_MAX: Final = 2000

Path = tuple[str, ...]
"""The names that lead to a field. Lists and maps add none."""


class TypeTag(StrEnum):
    """What is known about the values of a type."""

    MIXED = auto()
    """It is JSON, because the values have several types."""
    ALIKE = auto()
    """It is JSON, because SQL cannot tell its fields apart. The detail has their names."""
    EMPTY = auto()
    """It is JSON, because no field of its objects was seen."""
    NUMBER = auto()
    """It is numbers as digits, which no numeric type need hold. The detail is a schema's scale."""
    AS_TEXT = auto()
    """It is JSON that the user has asked for, which is given as text."""
    LARGE = auto()
    """It has integers that a double would round."""
    MEASURED = auto()
    """It is a decimal whose precision is only that of the values that were seen."""
    BASE64 = auto()
    """It is a decimal of Kafka Connect, for which text is base64."""
    FAR = auto()
    """It has times outside of the 584 years that 64 bits of nanoseconds reach."""
    FINE = auto()
    """It has times with digits below the microsecond."""
    CUT = auto()
    """It has times that lose their digits below the microsecond."""
    NO_UNIT = auto()
    """It is SQL's `timestamp`, which does not say what a number counts."""


def tagged(kind: pa.DataType, tag: TypeTag, detail: str = "") -> pa.DataType:
    """The type with a tag. Arrays can have such a type too."""
    return pa.opaque(kind, tag.value, detail)


def tag_of(kind: pa.DataType) -> TypeTag | None:
    """The tag of this type itself, and not of its fields."""
    return TypeTag(kind.type_name) if isinstance(kind, pa.OpaqueType) else None


def detail_of(kind: pa.DataType) -> str:
    """The detail that a marked type was given."""
    return str(kind.vendor_name)


def bare(kind: pa.DataType) -> pa.DataType:
    """The type without its own tag. All JSON is JSON_TEXT then."""
    if isinstance(kind, pa.JsonType):
        return JSON_TEXT
    return kind.storage_type if tag_of(kind) else kind


JSON_TEXT: Final = pa.large_string()
"""This type holds JSON until it is settled. Other text is `pa.string()`."""
MIXED: Final = tagged(JSON_TEXT, TypeTag.MIXED)
NUMBER: Final = tagged(JSON_TEXT, TypeTag.NUMBER)


@lru_cache(maxsize=1024)
def settled(kind: pa.DataType) -> pa.DataType:
    """The type that users get."""
    return with_leaves(kind, _settled_leaf)


def _settled_leaf(kind: pa.DataType) -> pa.DataType:
    if tag_of(kind) is TypeTag.MEASURED:
        return pa.decimal128(DIGITS_MAX, bare(kind).scale)
    is_json = bare(kind) == JSON_TEXT and tag_of(kind) is not TypeTag.AS_TEXT
    return pa.json_() if is_json else bare(kind)


def folded(name: str) -> str:
    """A name as SQL compares it. DuckDB ignores the case only of ASCII's letters."""
    return name.lower() if name.isascii() else name.encode(errors="replace").lower().decode()


def fields_of(struct: pa.StructType) -> dict[str, pa.DataType]:
    """The types of its fields by their names."""
    return {field.name: field.type for field in struct}


def with_leaves(kind: pa.DataType, change: Callable[[pa.DataType], pa.DataType]) -> pa.DataType:
    """The same nesting, with each innermost type changed."""
    if types.is_struct(kind) and kind.num_fields:
        return pa.struct({field.name: with_leaves(field.type, change) for field in kind})
    if types.is_map(kind):
        return pa.map_(change(kind.key_type), with_leaves(kind.item_type, change))
    if types.is_list(kind) or types.is_large_list(kind):
        return pa.list_(with_leaves(kind.value_type, change))
    return change(kind)


def leaves(kind: pa.DataType, path: Path = ()) -> Iterator[tuple[Path, pa.DataType]]:
    """Each innermost type, with its place."""
    if types.is_struct(kind):
        for field in kind:
            yield from leaves(field.type, (*path, field.name))
    elif types.is_map(kind) or types.is_list(kind):
        yield from leaves(item_of(kind), path)
    else:
        yield path, kind


def item_of(kind: pa.DataType) -> pa.DataType:
    """The type of a list's items, or of a map's values."""
    return kind.item_type if types.is_map(kind) else kind.value_type


def with_item(kind: pa.DataType, item: pa.DataType) -> pa.DataType:
    """The same kind of list or map, of other items."""
    return pa.map_(kind.key_type, item) if types.is_map(kind) else pa.list_(item)


def children_of(array: pa.StructArray) -> dict[str, pa.Array]:
    """Its fields by their names. They are null where the struct is."""
    return dict(zip(array.type.names, array.flatten(), strict=True))


def struct_of(children: Mapping[str, pa.Array], is_null: pa.BooleanArray) -> pa.StructArray:
    """Unlike Arrow's constructor, this keeps the length of a struct without fields."""
    if not children:
        return pc.if_else(is_null, None, pa.repeat(pa.scalar({}, pa.struct([])), len(is_null)))
    return pa.StructArray.from_arrays(list(children.values()), list(children), mask=is_null)


def joined(*parts: pa.BinaryArray | bytes) -> pa.Buffer:
    """For each element in turn its parts, all in one buffer."""
    whole = pc.binary_join_element_wise(*parts, b"")
    return whole.buffers()[2][: whole.total_values_length]
