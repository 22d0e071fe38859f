"""The keys or the values of a topic as one typed column, and which of them do not fit it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from cli.errors import Denied, Invalid, Unreachable
from cli.tables.formats.arrow_types import MISFITS, Decoder, completed, fields_of, merged, settled
from cli.tables.formats.json_values import JsonDecoder
from cli.tables.schemas import Group, Refusal, Schemas, by_schema
from partitions.registry.formats import InvalidData

_PARTS: Final = 16
_OBJECT_START: Final = r'^(\xef\xbb\xbf)?\s*\{\s*["}]'
_NO_VALUES: Final = pa.array([], pa.binary())


class Column:
    """It `learn`s from the batches of a sample, `settle`s on a type, and can then `decode`."""

    def __init__(self, field: str, form: str, schemas: Schemas, given: pa.DataType) -> None:
        """`field` is "key" or "value", and `form` one of `options.FORMATS`."""
        self._field, self._form, self._schemas, self._given = field, form, schemas, given
        self._json = JsonDecoder(pa.null())
        self.type = pa.null()
        self.sampled = 0
        self._objects = self._framed = self._known = 0
        self._is_text = True
        self._no_registry: Exception | None = None

    def learn(self, values: pa.BinaryArray, headers: list[Any]) -> None:
        """Widen the type for these values. Damaged ones are passed over."""
        self.sampled += len(values) - values.null_count
        if self._form in ("text", "bytes"):
            return
        self._is_text = self._is_text and _is_text(values)
        for schema, group in by_schema(values, headers, self._field).items():
            if schema is not None:
                self._framed += len(group.rows)
                for decoder, some in self._decoders(schema, group):
                    self._known += 0 if isinstance(decoder, Refusal) else len(some.rows)
                    self._widen(decoder, some)
            elif self._form == "json":
                self._widen(self._json, group)
            elif self._field == "value":
                is_object = pc.match_substring_regex(group.values, _OBJECT_START)
                self._objects += is_object.true_count
                self._widen(self._json, Group(*(each.filter(is_object) for each in group)))

    def _widen(self, decoder: Decoder, group: Group) -> None:
        for _, found in _attempts(decoder.type_of, group):
            if not isinstance(found, str):
                self.type = merged(self.type, found)

    def _decoders(self, schema: Any, group: Group) -> list[tuple[Decoder, Group]]:
        """Bytes may look framed by chance, so a topic does not need a registry for a few."""
        if schema is None:
            return [(self._json, group)]
        if self._no_registry is None:
            try:
                return list(self._schemas.decoders(schema, group))
            except (Invalid, Unreachable, Denied) as error:
                is_number = self._field == "key" and isinstance(error, Denied)
                if self._known or (self._schemas.is_named and not is_number):
                    raise
                self._no_registry = error
        return [(Refusal(f"It names a schema, but {self._no_registry}"), group)]

    def settle(self) -> None:
        """Choose the format by the majority of the sample, and fix the type."""
        if self._form in ("auto", "json") and (self._known or not self.sampled):
            self._add_versions()
        if self._form == "auto" and not self._is_structured():
            self._form = "text" if self._is_text else "bytes"
        _require_same_case(self._given, self.type)
        plain = {"text": pa.string(), "bytes": pa.binary()}
        self.type = plain.get(self._form, settled(completed(self._given, self.type)))

    def _add_versions(self) -> None:
        is_needed = self._known or self._schemas.is_named
        with suppress(*(() if is_needed else (Invalid, Unreachable))):
            for decoder in self._schemas.of_subject():
                self.type = merged(self.type, decoder.type_of(_NO_VALUES))

    def _is_structured(self) -> bool:
        if not self.sampled or self._given != pa.null():
            return bool(completed(self._given, self.type) != pa.null())
        if self._field == "key":  # Numbers begin with a zero byte too.
            return 2 * self._known > self.sampled
        if isinstance(self._no_registry, Invalid | Unreachable) and 2 * self._framed > self.sampled:
            raise self._no_registry.adding(
                ". The values name schemas; their format `bytes` needs none"
            )
        return self._known > 0 or 2 * (self._framed + self._objects) >= self.sampled

    def decode(self, values: pa.BinaryArray, headers: list[Any]) -> tuple[pa.Array, dict[int, str]]:
        """An element for each value, and by row the causes for those that are null instead."""
        rows, arrays, errors = [], [], {}
        for work, group in self._work(values, headers):
            for some, found in _attempts(work, group):
                if isinstance(found, str):
                    errors[some[0].as_py()] = f"its {self._field} does not fit: {found}"
                else:
                    rows.append(some.to_numpy())
                    arrays.append(found)
        if not arrays:
            return pa.nulls(len(values), self.type), errors
        if len(arrays[0]) == len(values):
            return arrays[0], errors
        decoded, places = pa.concat_arrays(arrays), np.full(len(values), -1)
        places[np.concatenate(rows)] = np.arange(len(decoded))
        return decoded.take(pa.array(places, mask=places < 0)), errors

    def _work(self, values: pa.BinaryArray, headers: list[Any]) -> Iterator[tuple[Any, Group]]:
        if self._form in ("text", "bytes"):
            yield self._plain, Group(pa.array(np.arange(len(values))), values)
            return
        for schema, group in by_schema(values, headers, self._field).items():
            for decoder, some in self._decoders(schema, group):
                yield partial(decoder.decode, wanted=self.type), some

    def _plain(self, values: pa.BinaryArray) -> pa.Array:
        try:
            return values.cast(self.type)
        except pa.ArrowInvalid:
            raise InvalidData(
                f"It is not UTF-8, and needs the {self._field} format `bytes`."
            ) from None


def _require_same_case(given: pa.DataType, found: pa.DataType) -> None:
    """SQL ignores the case, so a given column of nulls would hide the field that was meant."""
    if pa.types.is_list(given) and pa.types.is_list(found):
        _require_same_case(given.value_type, found.value_type)
    elif pa.types.is_struct(given) and pa.types.is_struct(found):
        fields = fields_of(found)
        untyped = {name.lower(): name for name in fields.keys() - given.names}
        for name, kind in fields_of(given).items():
            if name in fields:
                _require_same_case(kind, fields[name])
            elif meant := untyped.get(name.lower()):
                raise Invalid(f"the given schema has {name!r}, but the records spell it {meant!r}")


def _is_text(values: pa.BinaryArray) -> bool:
    try:
        return not pc.match_substring(values.cast(pa.string()), "\0").true_count
    except pa.ArrowInvalid:
        return False


def _attempts(work: Callable[[pa.Array], Any], group: Group) -> Iterator[tuple[pa.Array, Any]]:
    """Rows with their result. What fails is split until single rows have their cause, as text."""
    count = len(group.rows)
    try:
        result = work(group.values)
    except MISFITS as error:
        result = str(error)[:400]
    if count <= 1 or not isinstance(result, str):
        yield group.rows, result
        return
    size = -(-count // _PARTS)
    for start in range(0, count, size):
        yield from _attempts(work, group.part(start, size))
