"""Validates JSON and writes it as Avro, with a tree of writers that is built once for a schema.

Values are JSON's types, as `load` parses them. `avro_data` describes the forms that are accepted.
"""

import json
from collections.abc import Callable
from decimal import Decimal
from struct import Struct
from typing import Any, Final

from partitions.clients.registry.formats import floats, json_text
from partitions.clients.registry.formats.avro_readers import DEPTH_MAX
from partitions.clients.registry.formats.errors import InvalidData, brief, location, mismatch
from partitions.clients.registry.formats.limits import Budget

_STEPS_BETWEEN_LOOKS: Final = 4096
_BYTES: Final = [bytes([byte]) for byte in range(256)]
_FLOAT: Final = Struct("<f")
_pack_double: Final = Struct("<d").pack
_EXACT_MAX: Final = 2**53
_FLOAT_MAX: Final = 3.4e38


def _fraction(text: str) -> object:
    number = float(text)
    return number if repr(number) == text else Decimal(text)


def exact(value: object) -> Any:
    """Return a value of `load`, but a fraction always as the Decimal that its text spells."""
    return Decimal(repr(value)) if isinstance(value, float) else value


def _unrepeated(pairs: list[Any]) -> object:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError("a name is repeated")
    return found


_scan: Final = json.JSONDecoder(
    parse_float=_fraction, parse_constant=json_text.finite, object_pairs_hook=_unrepeated
).raw_decode


def load(text: bytes, warn: Callable[[str], object]) -> object:
    """Parse JSON without losing digits: a fraction is a float only if that prints as the same text.

    A parser that can warn has to be created for each value, so it is only used where it is needed.
    """
    try:
        source = text.decode().strip(" \t\r\n")
        value, end = _scan(source)
        if end == len(source):
            return value
    except ValueError, ArithmeticError:
        pass
    return json_text.load_to_encode(text, warn)


class AvroOutput:
    """The bytes that were written for one value, and the place in the value."""

    def __init__(self) -> None:
        self.parts: list[bytes] = []
        self.place: list[object] = []
        """The names and indexes that lead to the current value."""
        self.depth = 0
        self.warnings: list[str] = []
        """A sentence for each value that may not read back as it was meant."""
        self.failures: list[str] = []
        """Why values that fit their types cannot be written. That does not rule out a branch."""
        self._steps = 0
        self._budget: Budget | None = None

    def path(self) -> str:
        return "".join([f".{x}" if isinstance(x, str) else f"[{x}]" for x in self.place])

    def budget(self) -> Budget:
        """Return the limit on CPU time. Most values are written before it has to be started."""
        if self._budget is None:
            self._budget = Budget("Encoding it")
        return self._budget

    def descend(self, levels: int) -> None:
        self.depth += levels
        if self.depth > DEPTH_MAX:
            raise RecursionError
        self._steps += 1
        if self._steps % _STEPS_BETWEEN_LOOKS == 0:
            self.budget().look()

    def enter(self) -> int:
        """Begin a record, an array or a map, and return the index of its step in `place`."""
        self.descend(2)
        self.place.append(0)
        return len(self.place) - 1

    def leave(self) -> None:
        self.depth -= 2
        self.place.pop()

    def long(self, number: int) -> None:
        rest = number << 1 if number >= 0 else ~(number << 1)
        while rest > 0x7F:
            self.parts.append(_BYTES[rest & 0x7F | 0x80])
            rest >>= 7
        self.parts.append(_BYTES[rest])

    def sized(self, data: bytes) -> None:
        self.long(len(data))
        self.parts.append(data)

    def string(self, text: str) -> None:
        try:
            self.sized(text.encode())
        except UnicodeEncodeError as error:
            self.failures.append(brief(error))

    def finish(self, warn: Callable[[str], object]) -> bytes:
        for sentence in self.warnings:
            warn(sentence)
        if self.failures:
            raise InvalidData(f"The data cannot be written as Avro: {self.failures[0]}.")
        return b"".join(self.parts)


class AvroWriter:
    """Writes the values of one type, which `expected` describes. This base class writes null."""

    def __init__(self, expected: str) -> None:
        self._expected = expected

    def may_take(self, value: object) -> bool:
        """Return False if `write` would refuse the value for its type. This spares a union the
        exceptions of its other branches."""
        return value is None

    def write(self, value: object, output: AvroOutput) -> None:
        """Write a value, or raise InvalidData."""
        if value is not None:
            raise self.misfit(value, output)

    def misfit(self, value: object, output: AvroOutput) -> InvalidData:
        return mismatch(output.path(), exact(value), self._expected)


class BooleanWriter(AvroWriter):
    def may_take(self, value: object) -> bool:
        return isinstance(value, bool)

    def write(self, value: object, output: AvroOutput) -> None:
        if not isinstance(value, bool):
            raise self.misfit(value, output)
        output.parts.append(b"\1" if value else b"\0")


class LongWriter(AvroWriter):
    """Writes integers of `bits` bits. `of_text` converts a date or a time, or raises ValueError."""

    def __init__(self, expected: str, bits: int, of_text: Callable[[str], int] | None) -> None:
        super().__init__(expected)
        self._most = (1 << (bits - 1)) - 1
        self._least = -self._most - 1
        self._of_text = of_text

    def may_take(self, value: object) -> bool:
        return type(value) is int or self._of_text is not None

    def write(self, value: object, output: AvroOutput) -> None:
        if isinstance(value, str) and self._of_text is not None:
            try:
                value = self._of_text(value)
            except ValueError, ArithmeticError:
                raise self.misfit(value, output) from None
        if type(value) is not int or not self._least <= value <= self._most:
            raise self.misfit(value, output)
        output.long(value)


class RealWriter(AvroWriter):
    """Writes the `kind` "float" or "double"."""

    def __init__(self, expected: str, kind: str) -> None:
        super().__init__(expected)
        self._kind = kind
        self._is_double = kind == "double"

    def may_take(self, value: object) -> bool:
        return type(value) in (int, float, Decimal) or value in floats.NOT_FINITE.values()

    def write(self, value: object, output: AvroOutput) -> None:
        if type(value) is int and -_EXACT_MAX <= value <= _EXACT_MAX and self._is_double:
            value = float(value)
        elif not isinstance(value, float) or not (self._is_double or _fits_a_float(value)):
            value = self._nearest(value, output)
        output.parts.append(_pack_double(value) if self._is_double else _FLOAT.pack(value))

    def _nearest(self, value: object, output: AvroOutput) -> float:
        if not self.may_take(value):
            raise self.misfit(value, output)
        if isinstance(value, str):
            return float(value)
        try:
            return floats.nearest(exact(value), self._kind, output.path(), output.warnings.append)
        except ValueError, ArithmeticError:
            raise self.misfit(value, output) from None


def _fits_a_float(number: float) -> bool:
    """Return whether a number has at most six digits, and reads back from 32 bits."""
    if not -_FLOAT_MAX < number < _FLOAT_MAX:
        return False
    return float(format(_FLOAT.unpack(_FLOAT.pack(number))[0], ".6g")) == number


class StringWriter(AvroWriter):
    def may_take(self, value: object) -> bool:
        return isinstance(value, str)

    def write(self, value: object, output: AvroOutput) -> None:
        if not isinstance(value, str):
            raise self.misfit(value, output)
        output.string(value)


class EnumWriter(AvroWriter):
    def __init__(self, expected: str, symbols: list[str]) -> None:
        super().__init__(expected)
        self._indexes = {symbol: index for index, symbol in enumerate(symbols)}

    def may_take(self, value: object) -> bool:
        return isinstance(value, str) and value in self._indexes

    def write(self, value: object, output: AvroOutput) -> None:
        if not isinstance(value, str) or value not in self._indexes:
            raise self.misfit(value, output)
        output.long(self._indexes[value])


class BytesWriter(AvroWriter):
    """Writes bytes, or a fixed of `size` bytes. `convert` makes them, or raises ValueError."""

    def __init__(
        self, expected: str, size: int | None, convert: Callable[[Any, AvroOutput], bytes]
    ) -> None:
        super().__init__(expected)
        self._size = size
        self._convert = convert

    def may_take(self, value: object) -> bool:
        return value is not None

    def write(self, value: object, output: AvroOutput) -> None:
        try:
            data = self._convert(exact(value), output)
        except ValueError, ArithmeticError:
            raise self.misfit(value, output) from None
        if self._size is None:
            output.sized(data)
        elif len(data) == self._size:
            output.parts.append(data)
        else:
            raise self.misfit(value, output)


class ArrayWriter(AvroWriter):
    def __init__(self, expected: str, item: AvroWriter) -> None:
        super().__init__(expected)
        self._item = item

    def may_take(self, value: object) -> bool:
        return isinstance(value, list)

    def write(self, value: object, output: AvroOutput) -> None:
        if not isinstance(value, list):
            raise self.misfit(value, output)
        step = output.enter()
        if value:
            output.long(len(value))
        for index, item in enumerate(value):
            output.place[step] = index
            self._item.write(item, output)
        output.long(0)
        output.leave()


class MapWriter(AvroWriter):
    def __init__(self, expected: str, item: AvroWriter) -> None:
        super().__init__(expected)
        self._item = item

    def may_take(self, value: object) -> bool:
        return isinstance(value, dict)

    def write(self, value: object, output: AvroOutput) -> None:
        if not isinstance(value, dict):
            raise self.misfit(value, output)
        step = output.enter()
        if value:
            output.long(len(value))
        for key, item in value.items():
            output.place[step] = key
            output.string(key)
            self._item.write(item, output)
        output.long(0)
        output.leave()


class AvroRecordWriter(AvroWriter):
    """Gets its fields after it is created, because they may contain the record itself."""

    def __init__(self, expected: str, short_name: str) -> None:
        super().__init__(expected)
        self._short_name = short_name
        self._fields: list[tuple[str, AvroWriter]] = []
        self._names: set[str] = set()
        self._defaults: dict[str, Callable[[AvroOutput], None]] = {}

    def add(
        self, name: str, writer: AvroWriter, write_default: Callable[[AvroOutput], None] | None
    ) -> None:
        self._fields.append((name, writer))
        self._names.add(name)
        if write_default is not None:
            self._defaults[name] = write_default

    def may_take(self, value: object) -> bool:
        return isinstance(value, dict)

    def write(self, value: object, output: AvroOutput) -> None:
        if not isinstance(value, dict):
            raise self.misfit(value, output)
        if not self._names.issuperset(value):
            path = f"{output.path()}.{min(value.keys() - self._names)}"
            raise InvalidData(f"{location(path)} is not in {self._short_name}.")
        step = output.enter()
        for name, writer in self._fields:
            output.place[step] = name
            inner = value.get(name)
            if inner is not None or name in value:
                writer.write(inner, output)
            elif name in self._defaults:
                self._defaults[name](output)
            else:
                raise InvalidData(f"{location(output.path())} is missing, and has no default.")
        output.leave()


class UnionBranch:
    def __init__(self, index: int, kind: str, label: str, writer: AvroWriter) -> None:
        self.index = index
        self.kind = kind
        self.label = label
        self.writer = writer


class UnionWriter(AvroWriter):
    """Writes a value with the branch that it names, or else with the first that holds it.

    `named` has the branches that each name can mean.
    """

    def __init__(
        self, branches: list[UnionBranch], named: dict[str, list[UnionBranch]], is_optional: bool
    ) -> None:
        super().__init__(" or ".join([branch.label for branch in branches]))
        self._branches = branches
        self._not_null = [branch for branch in branches if branch.kind != "null"]
        self._named = named
        self._is_optional = is_optional

    def write(self, value: object, output: AvroOutput) -> None:
        output.descend(1)
        if isinstance(value, dict) and len(value) == 1 and value.keys() & self._named.keys():
            self._write_named(value, output)
        elif self._is_optional:
            index = self._not_null[0].index
            branch = self._branches[1 - index if value is None else index]
            output.long(branch.index)
            branch.writer.write(value, output)
        else:
            errors: dict[int, InvalidData] = {}
            if not _write_best(self._branches, value, output, errors):
                if len(self._not_null) == 1:
                    raise _first_error(self._not_null, value, output, errors)
                raise self.misfit(value, output)
        output.depth -= 1

    def _write_named(self, value: dict[str, object], output: AvroOutput) -> None:
        """Write an object whose only key is the name of a branch, or happens to look like one."""
        [(label, inner)] = value.items()
        named = self._named[label]
        # An optional value is decoded without its branch's name, so {"null": null} can be a map.
        # But {"map": ...} is how Avro's own JSON writes every optional map.
        names_map = self._is_optional and any(branch.kind == "map" for branch in named)
        is_bare_first = self._is_optional and not names_map
        errors: dict[int, InvalidData] = {}
        bare_errors: dict[int, InvalidData] = {}
        if is_bare_first and _write_best(self._branches, value, output, bare_errors):
            return
        if _write_best(named, inner, output, errors):
            parts, failures = len(output.parts), len(output.failures)
            if names_map and _write_best(self._branches, value, output, bare_errors):
                del output.parts[parts:], output.failures[failures:]
                output.warnings.append(
                    f'{location(output.path())} has "map", which is taken for the name of its '
                    'type. If it is a key, write {"map": {"map": ...}}.'
                )
            return
        if not is_bare_first and _write_best(self._branches, value, output, bare_errors):
            return
        if not_null := [branch for branch in named if branch.kind != "null"]:
            raise _first_error(not_null, inner, output, errors)
        if self._not_null:
            raise _first_error(self._not_null, value, output, bare_errors)
        raise self.misfit(value, output)


def _first_error(
    branches: list[UnionBranch], value: object, output: AvroOutput, errors: dict[int, InvalidData]
) -> InvalidData:
    first = branches[0]
    return errors[first.index] if first.index in errors else first.writer.misfit(value, output)


def _write_best(
    branches: list[UnionBranch], value: object, output: AvroOutput, errors: dict[int, InvalidData]
) -> bool:
    """Write the first branch that fits, but prefer a later one that spares a number rounding.

    Return whether one fits. `errors` gets the reasons of those that were tried in vain, by index.
    """
    parts, warnings, failures = len(output.parts), len(output.warnings), len(output.failures)
    steps, depth = len(output.place), output.depth
    best: tuple[list[bytes], list[str], list[str]] | None = None
    for branch in branches:
        if not branch.writer.may_take(value):
            continue
        fits = True
        try:
            output.long(branch.index)
            branch.writer.write(value, output)
        except InvalidData as error:
            errors[branch.index] = error
            del output.place[steps:]
            output.depth = depth
            fits = False
        if fits and len(output.warnings) == warnings:
            return True
        if fits and (best is None or branch.kind == "double"):
            best = output.parts[parts:], output.warnings[warnings:], output.failures[failures:]
        del output.parts[parts:], output.warnings[warnings:], output.failures[failures:]
        if fits and branch.kind == "record":  # A field's digits must not decide the record's type.
            break
    if best is None:
        return False
    output.parts.extend(best[0])
    output.warnings.extend(best[1])
    output.failures.extend(best[2])
    return True
