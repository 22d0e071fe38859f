"""Decodes many Avro records at once: each step reads one field of all of them, with numpy.

Native readers take a container file, which has no boundaries between records, so that one damaged
record shifts the following ones. Markers between the records are not enough: polars accepts an
invalid index of a union, and reads the int 2**32 + 5 as 5. Here each value is checked, and each
record has its own position and must end at its end.
"""

from collections.abc import Iterator
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from partitions.clients.registry.formats import InvalidData, avro_data
from partitions.clients.registry.formats.avro_types import Type
from partitions.clients.tools.tables.formats.arrow_types import (
    JSON_TEXT,
    fields_of,
    item_of,
    joined,
    struct_of,
)

Numbers = NDArray[Any]
_DECIMAL_BYTES: Final = 16
_SIZES: Final = {"boolean": 1, "float": 4, "double": 8}
_STEPS_MIN: Final = 1000
_BYTES_PER_STEP: Final = 100
"""Decoding by column may take one numpy operation for every this many bytes of a batch, since one
takes about as long as decoding these bytes record by record. A batch that needs too many operations
is decoded record by record instead."""


class _Unsuitable(Exception):
    """The batch cannot be decoded by column, so its records have to be decoded one by one."""


def decode(root: Type, kind: pa.DataType, values: pa.BinaryArray) -> pa.Array | None:
    """Decode Avro values of the schema `root` into an Arrow array of the type `kind`, reading one
    field of all records at a time. Return None if they must be decoded record by record instead.

    Fields that `kind` lacks are skipped. The caller must still validate the array.
    """
    reader = _Reader(values)
    try:
        array = reader.read(root, kind, np.arange(len(values)))
    except _Unsuitable:
        return None
    _require(reader.positions == reader.ends)
    return array


def _require(holds: Numbers) -> None:
    if not holds.all():
        raise InvalidData("One of the records is damaged.")


class _Reader:
    """Decodes many Avro records at once with numpy, one field at a time. It keeps a read position
    for each record.

    The methods take `rows`, an ascending array of record numbers, and read the next value from each
    of these records.
    """

    def __init__(self, values: pa.BinaryArray) -> None:
        self._buffer = joined(values, b"\0")  # The zero ends a number that is cut off.
        self._bytes = np.frombuffer(self._buffer, np.uint8)
        sizes = pc.binary_length(values).to_numpy()
        self.ends = np.cumsum(sizes + 1, dtype=np.int64) - 1
        self.positions = self.ends - sizes
        self._steps_left = _STEPS_MIN + len(self._bytes) // _BYTES_PER_STEP

    def read(self, one: Type, kind: pa.DataType, rows: Numbers) -> pa.Array:
        if not len(rows) or one.kind == "null":
            return pa.nulls(len(rows), kind)
        self._step()
        if one.kind == "record":
            return self._record(one, kind, rows)
        if one.kind == "union":
            return self._union(one, kind, rows)
        if one.kind in ("array", "map"):
            return self._collection(one, kind, rows)
        if one.kind in ("string", "bytes", "fixed"):
            return self._sized(one, kind, rows)
        return self._scalar(one, kind, rows)

    def _step(self) -> None:
        self._steps_left -= 1
        if self._steps_left < 0:
            raise _Unsuitable

    def _record(self, one: Type, kind: pa.DataType, rows: Numbers) -> pa.Array:
        if kind == JSON_TEXT:
            raise _Unsuitable
        fields, wanted = {}, fields_of(kind)
        for each in one.fields:
            if each.name in wanted:
                fields[each.name] = self.read(each.type, wanted[each.name], rows)
            else:
                self._skip(each.type, rows)
        return struct_of(fields, pa.repeat(False, len(rows)))

    def _skip(self, one: Type, rows: Numbers) -> None:
        if not len(rows) or one.kind == "null":
            return
        self._step()
        if one.kind == "record":
            for field in one.fields:
                self._skip(field.type, rows)
        elif one.kind == "union":
            choices = self._choices(rows, len(one.inner))
            for index, branch in enumerate(one.inner):
                self._skip(branch, rows[choices == index])
        elif one.kind in ("array", "map"):
            for active in self._item_rows(rows):
                if one.kind == "map":
                    self._skip(Type("string"), rows[active])
                self._skip(one.inner[0], rows[active])
        else:
            self._skip_scalar(one, rows)

    def _skip_scalar(self, one: Type, rows: Numbers) -> None:
        if one.kind == "enum":
            self._choices(rows, len(one.symbols))
        elif one.kind in ("int", "long"):
            self._longs(rows)
        elif one.kind in ("string", "bytes"):
            self._advance(rows, self._longs(rows))
        else:
            self._advance(rows, _SIZES.get(one.kind, one.size))

    def _scalar(self, one: Type, kind: pa.DataType, rows: Numbers) -> pa.Array:
        if one.kind == "enum":
            return pa.array(one.symbols, kind).take(self._choices(rows, len(one.symbols)))
        if one.kind == "boolean":
            return pa.array(self._bytes[self._advance(rows, 1)] != 0)
        if one.kind in ("float", "double"):
            size = kind.byte_width
            positions = self._advance(rows, size)[:, None] + np.arange(size)
            return pa.array(self._bytes[positions].view(f"<f{size}").ravel())
        numbers = pa.array(self._longs(rows))
        return (numbers.cast(pa.int32()) if one.kind == "int" else numbers).view(kind)

    def _sized(self, one: Type, kind: pa.DataType, rows: Numbers) -> pa.Array:
        sizes = np.full(len(rows), one.size) if one.kind == "fixed" else self._longs(rows)
        starts = self._advance(rows, sizes)
        if pa.types.is_decimal(kind):
            return self._decimals(kind, starts, sizes)
        # Every second element of this array is what lies between two values.
        bounds = np.column_stack([starts, starts + sizes]).astype(np.int32).ravel()
        buffers = [None, pa.py_buffer(bounds), self._buffer]
        pieces = pa.Array.from_buffers(pa.binary(), len(bounds) - 1, buffers)
        values = pieces.take(np.arange(0, len(bounds), 2))
        if one.kind != "string" and kind != pa.binary():
            return pa.array([avro_data.bytes_text(one, each) for each in values.to_pylist()], kind)
        return values.view(kind)

    def _decimals(self, kind: pa.DataType, starts: Numbers, sizes: Numbers) -> pa.Array:
        """Convert Avro's big-endian decimals to Arrow's 16 little-endian bytes, extending the
        sign."""
        if sizes.min() == 0 or sizes.max() > _DECIMAL_BYTES:
            raise _Unsuitable
        within = sizes[:, None] - 1 - np.arange(_DECIMAL_BYTES)
        signs = (self._bytes[starts, None] >> 7) * np.uint8(0xFF)
        digits = np.where(within < 0, signs, self._bytes[starts[:, None] + within.clip(0)])
        return pa.Array.from_buffers(kind, len(starts), [None, pa.py_buffer(digits.ravel())])

    def _union(self, one: Type, kind: pa.DataType, rows: Numbers) -> pa.Array:
        choices = self._choices(rows, len(one.inner))
        branches, is_null = {}, np.zeros(len(rows), bool)
        for index, branch in enumerate(one.inner):
            chosen = choices == index
            if branch.kind == "null":
                is_null = chosen
                continue
            inner = kind if one.is_optional else kind[branch.label].type
            positions = pa.array(chosen.cumsum() - 1, mask=~chosen)
            branches[branch.label] = self.read(branch, inner, rows[chosen]).take(positions)
        return branches.popitem()[1] if one.is_optional else struct_of(branches, pa.array(is_null))

    def _collection(self, one: Type, kind: pa.DataType, rows: Numbers) -> pa.Array:
        is_map = one.kind == "map"
        keys, items, owners = [], [], []
        for active in self._item_rows(rows):
            if is_map:
                keys.append(self.read(Type("string"), pa.string(), rows[active]))
            items.append(self.read(one.inner[0], item_of(kind), rows[active]))
            owners.append(active)
        owner = np.concatenate(owners)
        order = owner.argsort(kind="stable")
        offsets = pa.array(np.bincount(owner + 1, minlength=len(rows) + 1).cumsum(), pa.int32())
        values = pa.concat_arrays(items).take(order)
        if not is_map:
            return pa.ListArray.from_arrays(offsets, values)
        names = pa.concat_arrays(keys)
        pairs = np.sort(owner << 32 | names.dictionary_encode().indices.to_numpy())
        if (pairs[1:] == pairs[:-1]).any():  # Of a key that is repeated, the last value counts.
            raise _Unsuitable
        return pa.MapArray.from_arrays(offsets, names.take(order), values)

    def _item_rows(self, rows: Numbers) -> Iterator[Numbers]:
        """Iterate over the items of an Avro array or map in many records at once. The n-th result
        has the indexes into `rows` of the records that have an n-th item.

        The caller must read that item from each of these records before it resumes the generator.
        """
        active, left = np.arange(len(rows)), np.zeros(len(rows), np.int64)
        while len(active):
            left[left == 0] = self._block_counts(rows[active[left == 0]])
            active, left = active[left > 0], left[left > 0] - 1
            before = self.positions[rows[active]]
            yield active
            if (self.positions[rows[active]] == before).any():
                raise _Unsuitable  # Nothing here bounds items without bytes.

    def _block_counts(self, rows: Numbers) -> Numbers:
        counts = self._longs(rows)
        if (counts < 0).any():
            self._longs(rows[counts < 0])  # These blocks also have their size.
            counts = np.abs(counts)
            _require(counts >= 0)
        return counts

    def _choices(self, rows: Numbers, count: int) -> Numbers:
        choices = self._longs(rows)
        _require((choices >= 0) & (choices < count))
        return choices

    def _longs(self, rows: Numbers) -> Numbers:
        starts = self.positions[rows]
        byte = self._bytes[starts]
        numbers: Numbers = (byte & 0x7F).astype(np.uint64)
        sizes, longer = np.ones(len(rows), np.int64), np.flatnonzero(byte > 0x7F)
        index = 0
        while len(longer):
            index += 1
            byte = self._bytes[starts[longer] + index]
            if index == 9:  # Only one of 64 bits is left for the tenth byte.
                _require(byte <= 1)
            numbers[longer] |= (byte & 0x7F).astype(np.uint64) << np.uint64(7 * index)
            sizes[longer] = index + 1
            longer = longer[byte > 0x7F]
        self._advance(rows, sizes)
        return (numbers >> 1).astype(np.int64) ^ -(numbers & 1).astype(np.int64)

    def _advance(self, rows: Numbers, sizes: Numbers | int) -> Numbers:
        """Move the read position of each Avro record in `rows` forward by its number of bytes in
        `sizes`, and return the previous positions."""
        starts: Numbers = self.positions[rows]
        _require((sizes >= 0) & (sizes <= self.ends[rows] - starts))
        self.positions[rows] = starts + sizes
        return starts
