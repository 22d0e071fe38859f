"""Defines conversion steps, such as renaming a field or filling in a default, which turn Arrow
arrays decoded with one schema version into the columns that all versions share.

The module `resolution` chooses the steps. They are plain data, so two of them can be compared.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import reduce
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from partitions.clients.tools.tables.formats.arrow_types import (
    Path,
    children_of,
    item_of,
    struct_of,
    with_item,
)
from partitions.clients.tools.tables.formats.conversion import converted, observed
from partitions.clients.tools.tables.formats.merging import merged
from partitions.clients.tools.tables.formats.selection import Selection, is_selected
from partitions.clients.tools.tables.formats.times import since_epoch


@dataclass(frozen=True)
class ConversionStep:
    """The base class of operations, such as renaming fields, that convert an Arrow array decoded
    with one schema version to the columns that all versions share.

    This base class returns the array unchanged.
    """

    def type(self, kind: pa.DataType) -> pa.DataType:
        """Return the Arrow type to which this conversion turns an array of the type `kind`."""
        return kind

    def apply(self, array: pa.Array) -> pa.Array:
        """Return the converted array, with one element for each element of `array`."""
        return array

    def only(self, selection: Selection) -> ConversionStep:
        """Return an equivalent conversion that may skip the fields which the query does not use,
        that is, those outside `selection`."""
        return self

    def inputs(self) -> frozenset[str] | None:
        """Return the names of the struct fields that this conversion reads from its input array, or
        None if it reads all."""
        return None


SAME: Final = ConversionStep()


@dataclass(frozen=True)
class Ignore(ConversionStep):
    """A conversion that keeps a schema version from affecting a table column's type, because its
    output type is null. It is used for a version that is registered but was not found in any
    record, where its type conflicts with that of the versions in use."""

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.null()


@dataclass(frozen=True)
class Chain(ConversionStep):
    """Converts an Arrow array with the conversion `first`, and then that result with `second`."""

    first: ConversionStep
    second: ConversionStep

    def type(self, kind: pa.DataType) -> pa.DataType:
        return self.second.type(self.first.type(kind))

    def apply(self, array: pa.Array) -> pa.Array:
        return self.second.apply(self.first.apply(array))


def chain(first: ConversionStep, second: ConversionStep) -> ConversionStep:
    """Return a conversion step that applies `first` and then `second`. If one of them does nothing,
    the other is returned alone, so that equivalent conversions compare equal."""
    return second if first == SAME else first if second == SAME else Chain(first, second)


@dataclass(frozen=True)
class Fields(ConversionStep):
    """Converts an Arrow struct array into another, by renaming and converting its fields, and
    adding fields with default values."""

    sources: dict[str, tuple[str, ConversionStep]]
    """For each field of the result, the input field that it comes from, and its conversion."""
    defaults: dict[str, pa.Array]

    def type(self, kind: pa.DataType) -> pa.DataType:
        found = {name: step.type(kind[own].type) for name, (own, step) in self.sources.items()}
        return pa.struct(found | {name: observed(each) for name, each in self.defaults.items()})

    def apply(self, array: pa.Array) -> pa.Array:
        children, zeros = children_of(array), np.zeros(len(array), np.int8)
        found = {name: step.apply(children[own]) for name, (own, step) in self.sources.items()}
        found |= {name: each.take(zeros) for name, each in self.defaults.items()}
        return struct_of(found, array.is_null())

    def only(self, selection: Selection) -> ConversionStep:
        return Fields(
            {name: each for name, each in self.sources.items() if is_selected(selection, name)},
            {name: each for name, each in self.defaults.items() if is_selected(selection, name)},
        )

    def inputs(self) -> frozenset[str] | None:
        return frozenset(own for own, _ in self.sources.values())


@dataclass(frozen=True)
class AsField(ConversionStep):
    """Wraps each value in a struct with the one field `name`. A null value gives a null struct."""

    name: str

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.struct({self.name: kind})

    def apply(self, array: pa.Array) -> pa.Array:
        return struct_of({self.name: array}, array.is_null())


@dataclass(frozen=True)
class Branches(ConversionStep):
    """Converts an Avro union into another, or with `is_single` into the value of its only
    branch."""

    sources: dict[str, tuple[tuple[str, ConversionStep], ...]]
    """Maps each branch of the resulting Avro union to the branches of the input union that are
    converted into it, each with its conversion step."""
    is_single: bool

    def type(self, kind: pa.DataType) -> pa.DataType:
        found = {
            label: reduce(merged, (step.type(kind[own].type) for own, step in some))
            for label, some in self.sources.items()
        }
        return next(iter(found.values()), pa.null()) if self.is_single else pa.struct(found)

    def apply(self, array: pa.Array) -> pa.Array:
        children = children_of(array)
        found = {
            label: reduce(_either, (step.apply(children[own]) for own, step in some))
            for label, some in self.sources.items()
        }
        if self.is_single:
            return next(iter(found.values()), pa.nulls(len(array)))
        return struct_of(found, array.is_null())


def _either(one: pa.Array, other: pa.Array) -> pa.Array:
    kind = merged(observed(one), observed(other))
    both = pa.concat_arrays([converted(one, kind), converted(other, kind)])
    return both.take(np.arange(len(one)) + len(one) * np.array(one.is_null()))


@dataclass(frozen=True)
class ItemsStep(ConversionStep):
    """Applies the conversion `step` to the items of an Arrow list array, or to the values of a map
    array."""

    step: ConversionStep

    def type(self, kind: pa.DataType) -> pa.DataType:
        return with_item(kind, self.step.type(item_of(kind)))

    def apply(self, array: pa.Array) -> pa.Array:
        offsets, is_null = array.offsets, array.is_null()
        if pa.types.is_map(array.type):
            items = self.step.apply(array.items)
            return pa.MapArray.from_arrays(offsets, array.keys, items, mask=is_null)
        return pa.ListArray.from_arrays(offsets, self.step.apply(array.values), mask=is_null)


@dataclass(frozen=True)
class AsList(ConversionStep):
    """Wraps each value in a list, for a Protobuf field that a later schema version has made
    `repeated`. Null gives an empty list."""

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.list_(kind)

    def apply(self, array: pa.Array) -> pa.Array:
        offsets = np.concatenate([[0], np.cumsum(array.is_valid())]).astype(np.int32)
        return pa.ListArray.from_arrays(offsets, array.drop_null())


@dataclass(frozen=True)
class Fill(ConversionStep):
    """Replaces each null with `default`, for a Protobuf field that a message omits."""

    default: pa.Scalar

    def apply(self, array: pa.Array) -> pa.Array:
        return array.fill_null(self.default)


@dataclass(frozen=True)
class Retype(ConversionStep):
    """Reinterprets numbers or bytes as the type `kind`, and fails if that would change a value."""

    kind: pa.DataType

    def type(self, kind: pa.DataType) -> pa.DataType:
        return self.kind

    def apply(self, array: pa.Array) -> pa.Array:
        """Convert the array to the type `kind`. A binary array is returned unchanged, and only
        converted by the later cast to the column's type, because the user may have asked for
        bytes."""
        return array if pa.types.is_binary(array.type) else converted(array, since_epoch(self.kind))


@dataclass(frozen=True)
class FinerUnit(ConversionStep):
    """Multiplies integers, to bring them to the finer unit of another schema version."""

    factor: int

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.int64()

    def apply(self, array: pa.Array) -> pa.Array:
        return pc.multiply_checked(converted(array, pa.int64()), self.factor)


@dataclass(frozen=True)
class KeepInteger(ConversionStep):
    """Marks a Protobuf integer field whose type is narrower in the newest schema version. A
    Protobuf reader would wrap values that do not fit, but the table keeps them as written.

    The step changes nothing. It only exists so that the user can be warned.
    """


def nested_steps(step: ConversionStep, path: Path = ()) -> Iterator[tuple[Path, ConversionStep]]:
    """Yield the innermost steps of a conversion, each with its field. A default is a `Fill`."""
    if isinstance(step, ItemsStep):
        yield from nested_steps(step.step, path)
    elif isinstance(step, Chain):
        within = (*path, step.second.name) if isinstance(step.second, AsField) else path
        yield from nested_steps(step.first, within)
        yield from nested_steps(step.second, path)
    elif isinstance(step, Fields):
        for name, (_, inner) in step.sources.items():
            yield from nested_steps(inner, (*path, name))
        yield from (((*path, name), Fill(each[0])) for name, each in step.defaults.items())
    elif isinstance(step, Branches):
        for label, some in step.sources.items():
            for _, inner in some:
                yield from nested_steps(inner, path if step.is_single else (*path, label))
    else:
        yield path, step


@dataclass(frozen=True)
class Symbols(ConversionStep):
    """Converts an array of enum values, given as numbers or as an older schema version's symbols,
    to the symbols that the table shows. A number without a symbol becomes its digits."""

    names: dict[int, str] | dict[str, str]

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.string()

    def apply(self, array: pa.Array) -> pa.Array:
        if pa.types.is_boolean(array.type):
            array = array.cast(pa.int32())
        positions = pc.index_in(array, pa.array(list(self.names)))
        names = pa.array(self.names.values(), pa.string()).take(positions)
        return pc.coalesce(names, array.cast(pa.string()))
