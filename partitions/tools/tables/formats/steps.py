"""The changes that turn the values of one version of a schema into those of the table.

`resolution` chooses them. They are data, so two of them can be compared.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import reduce
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from partitions.tools.tables.formats.arrow_types import (
    Path,
    children_of,
    item_of,
    struct_of,
    with_item,
)
from partitions.tools.tables.formats.conversion import converted, observed
from partitions.tools.tables.formats.merging import merged
from partitions.tools.tables.formats.selection import Selection, is_selected


@dataclass(frozen=True)
class ConversionStep:
    """This base class changes nothing."""

    def type(self, kind: pa.DataType) -> pa.DataType:
        """The type of the results for values of this type."""
        return kind

    def apply(self, array: pa.Array) -> pa.Array:
        """One result for each value."""
        return array

    def only(self, selection: Selection) -> ConversionStep:
        """A step whose results need to have only the selected fields."""
        return self

    def inputs(self) -> frozenset[str] | None:
        """The fields of the values that it uses. None is all."""
        return None


SAME: Final = ConversionStep()


@dataclass(frozen=True)
class Ignore(ConversionStep):
    """It stands for a part of an unwritten version that contradicts the written ones."""

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.null()


@dataclass(frozen=True)
class Chain(ConversionStep):
    """Takes one step after another."""

    first: ConversionStep
    second: ConversionStep

    def type(self, kind: pa.DataType) -> pa.DataType:
        return self.second.type(self.first.type(kind))

    def apply(self, array: pa.Array) -> pa.Array:
        return self.second.apply(self.first.apply(array))


def chain(first: ConversionStep, second: ConversionStep) -> ConversionStep:
    """Both steps, in a form that equals every other way to write them."""
    return second if first == SAME else first if second == SAME else Chain(first, second)


@dataclass(frozen=True)
class Fields(ConversionStep):
    """Makes a record of the fields of another, and of defaults."""

    sources: dict[str, tuple[str, ConversionStep]]
    """For each field of the result, it has the field to read, and what is done to that."""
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
    """Puts each value into a record, which is null if the value is."""

    name: str

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.struct({self.name: kind})

    def apply(self, array: pa.Array) -> pa.Array:
        return struct_of({self.name: array}, array.is_null())


@dataclass(frozen=True)
class Branches(ConversionStep):
    """Turns a union into another one, or with `is_single` into the value of its only branch."""

    sources: dict[str, tuple[tuple[str, ConversionStep], ...]]
    """For each branch of the result, it has those that are read as it."""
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
    """Changes the items of a list, or the values of a map."""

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
    """Makes a list of each value, which is empty for null."""

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.list_(kind)

    def apply(self, array: pa.Array) -> pa.Array:
        offsets = np.concatenate([[0], np.cumsum(array.is_valid())]).astype(np.int32)
        return pa.ListArray.from_arrays(offsets, array.drop_null())


@dataclass(frozen=True)
class Fill(ConversionStep):
    """Gives a default where a value is absent."""

    default: pa.Scalar

    def apply(self, array: pa.Array) -> pa.Array:
        return array.fill_null(self.default)


@dataclass(frozen=True)
class Retype(ConversionStep):
    """Reads the same number or bytes as another type, or fails if that would change them."""

    kind: pa.DataType

    def type(self, kind: pa.DataType) -> pa.DataType:
        return self.kind

    def apply(self, array: pa.Array) -> pa.Array:
        """Bytes become text only at the end, because the user may have asked for bytes."""
        return array if pa.types.is_binary(array.type) else converted(array, self.kind)


@dataclass(frozen=True)
class KeepInteger(ConversionStep):
    """Changes nothing, where Protobuf would wrap integers that its newest type cannot hold."""


def kept_integers(step: ConversionStep, path: Path = ()) -> Iterator[Path]:
    """The places in the step's results that KeepInteger gives."""
    if isinstance(step, KeepInteger):
        yield path
    elif isinstance(step, ItemsStep):
        yield from kept_integers(step.step, path)
    elif isinstance(step, Chain):
        yield from kept_integers(step.first, path)
        yield from kept_integers(step.second, path)
    elif isinstance(step, Fields):
        for name, (_, inner) in step.sources.items():
            yield from kept_integers(inner, (*path, name))


@dataclass(frozen=True)
class Symbols(ConversionStep):
    """Replaces an enum's numbers or symbols. A number without a name is given in digits."""

    names: dict[int, str] | dict[str, str]

    def type(self, kind: pa.DataType) -> pa.DataType:
        return pa.string()

    def apply(self, array: pa.Array) -> pa.Array:
        if pa.types.is_boolean(array.type):
            array = array.cast(pa.int32())
        positions = pc.index_in(array, pa.array(list(self.names)))
        names = pa.array(self.names.values(), pa.string()).take(positions)
        return pc.coalesce(names, array.cast(pa.string()))
