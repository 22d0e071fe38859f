"""Reads Avro's binary encoding with a tree of readers, which is built once for a schema.

Records are decoded here and not by fastavro, which limits neither recursion nor the number of
values that a few bytes can expand to.
"""

from collections.abc import Callable
from struct import Struct
from typing import Any, Final

from partitions.clients.registry.formats.errors import InvalidData

DEPTH_MAX: Final = 960
"""Limits the nesting of a value, in which a union counts as one level, and a record, an array or a
map as two. So its JSON can be printed within Python's limit on recursion."""
_VALUES_MAX: Final = 100_000
_VALUES_PER_BYTE_MAX: Final = 8
_ENDS: Final = "The data ends in the middle of a value."
_unpack_float: Final = Struct("<f").unpack_from
_unpack_double: Final = Struct("<d").unpack_from


class AvroInput:
    """A payload, the position in it, and what is left of its limits."""

    def __init__(self, data: bytes, position: int = 0) -> None:
        self.data = data
        self.size = len(data)
        self.position = position
        self.depth = 0
        self.values_left = _VALUES_MAX + _VALUES_PER_BYTE_MAX * len(data)

    def long(self) -> int:
        """Read a zigzag varint."""
        data, position = self.data, self.position
        number = shift = 0
        while position < self.size and shift < 70:
            byte = data[position]
            position += 1
            if byte < 0x80:
                self.position = position
                number |= byte << shift
                return (number >> 1) ^ -(number & 1)
            number |= (byte & 0x7F) << shift
            shift += 7
        raise InvalidData(_ENDS)

    def skip(self, size: int) -> int:
        """Pass `size` bytes, and return the position of the first."""
        start = self.position
        if size < 0 or start + size > self.size:
            raise InvalidData(_ENDS)
        self.position = start + size
        return start

    def take(self, size: int) -> bytes:
        start = self.skip(size)
        return self.data[start : self.position]

    def index(self, count: int) -> int:
        index = self.long()
        if not 0 <= index < count:
            raise InvalidData(
                f"The data has the index {index} in a union or enum of only {count} entries."
            )
        return index

    def block(self) -> int:
        """Return the number of items in the next block of an array or a map, or 0 at its end."""
        count = self.long()
        if count >= 0:
            return count
        self.long()  # This is the size of the block.
        return -count

    def count(self, values: int) -> None:
        """Count decoded values against the limit on how far a payload may expand."""
        self.values_left -= values
        if self.values_left < 0:
            raise InvalidData("The data expands to more values than the limit for its size.")

    def descend(self, levels: int) -> None:
        self.depth += levels
        if self.depth > DEPTH_MAX:
            raise RecursionError


def read_long(data: bytes, position: int) -> tuple[int, int]:
    """Decode the zigzag varint at `position`, and return it with the position after it."""
    source = AvroInput(data, position)
    number = source.long()
    return number, source.position


def _weight(name: str) -> int:
    """Return how many values a name from the schema counts as, each time that it is output."""
    return len(name) // 64


class AvroReader:
    """Reads the values of one type. This base class reads null."""

    def whole(self, payload: bytes) -> object:
        """Read a value that fills `payload`. Raises InvalidData or RecursionError."""
        source = AvroInput(payload)
        source.count(1)
        value = self.read(source)
        if surplus := source.size - source.position:
            raise InvalidData(f"{surplus} bytes follow the end of the value.")
        return value

    def read(self, source: AvroInput) -> object:
        return None


class BooleanReader(AvroReader):
    def read(self, source: AvroInput) -> object:
        return source.data[source.skip(1)] != 0


class LongReader(AvroReader):
    def read(self, source: AvroInput) -> object:
        return source.long()


class FloatReader(AvroReader):
    def read(self, source: AvroInput) -> object:
        return _unpack_float(source.data, source.skip(4))[0]


class DoubleReader(AvroReader):
    """`not_finite` converts NaN and the infinities."""

    def __init__(self, not_finite: Callable[[float], object]) -> None:
        self._not_finite = not_finite

    def read(self, source: AvroInput) -> object:
        number: float = _unpack_double(source.data, source.skip(8))[0]
        return number if number - number == 0.0 else self._not_finite(number)


class BytesReader(AvroReader):
    def read(self, source: AvroInput) -> object:
        return source.take(source.long())


class FixedReader(AvroReader):
    def __init__(self, size: int) -> None:
        self._size = size

    def read(self, source: AvroInput) -> object:
        return source.take(self._size)


class StringReader(AvroReader):
    """With `is_strict`, invalid UTF-8 raises UnicodeDecodeError. Otherwise it is replaced."""

    def __init__(self, is_strict: bool) -> None:
        self._is_strict = is_strict

    def read(self, source: AvroInput) -> object:
        data = source.take(source.long())
        return data.decode() if self._is_strict else data.decode("utf-8", "replace")


class EnumReader(AvroReader):
    def __init__(self, symbols: list[str]) -> None:
        self._symbols = symbols

    def read(self, source: AvroInput) -> object:
        symbol = self._symbols[source.index(len(self._symbols))]
        source.count(_weight(symbol))
        return symbol


class ConvertingReader(AvroReader):
    def __init__(self, inner: AvroReader, convert: Callable[[Any], object]) -> None:
        self._inner = inner
        self._convert = convert

    def read(self, source: AvroInput) -> object:
        return self._convert(self._inner.read(source))


class ArrayReader(AvroReader):
    def __init__(self, item: AvroReader) -> None:
        self._item = item

    def read(self, source: AvroInput) -> object:
        source.descend(2)
        items: list[object] = []
        while count := source.block():
            for _ in range(count):
                source.count(1)
                items.append(self._item.read(source))
        source.depth -= 2
        return items


class MapReader(AvroReader):
    def __init__(self, key: StringReader, item: AvroReader) -> None:
        self._key = key
        self._item = item

    def read(self, source: AvroInput) -> object:
        source.descend(2)
        items: dict[object, object] = {}
        while count := source.block():
            for _ in range(count):
                key = self._key.read(source)
                source.count(1)
                items[key] = self._item.read(source)
        source.depth -= 2
        return items


class AvroRecordReader(AvroReader):
    """Gets its fields after it is created, because they may contain the record itself."""

    def __init__(self) -> None:
        self._fields: list[tuple[str, AvroReader]] = []
        self._values = 0

    def add(self, name: str, reader: AvroReader) -> None:
        self._fields.append((name, reader))
        self._values += 1 + _weight(name)

    def read(self, source: AvroInput) -> object:
        source.descend(2)
        source.count(self._values)
        record: dict[str, object] = {}
        for name, reader in self._fields:
            record[name] = reader.read(source)
        source.depth -= 2
        return record


class UnionReader(AvroReader):
    """Wraps a value other than null in an object with its branch's label, if there are `labels`."""

    def __init__(self, branches: list[AvroReader], labels: list[str]) -> None:
        self._branches = branches
        self._labels = labels

    def read(self, source: AvroInput) -> object:
        index = source.index(len(self._branches))
        source.descend(1)
        source.count(1)
        value = self._branches[index].read(source)
        source.depth -= 1
        if value is None or not self._labels:
            return value
        label = self._labels[index]
        source.count(_weight(label))
        return {label: value}
