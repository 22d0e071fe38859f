"""Decodes a topic's keys or values into one typed Arrow column, and reports those that fail."""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.errors import Denied, Invalid, Unreachable
from partitions.clients.tools.tables.formats import times
from partitions.clients.tools.tables.formats.arrow_types import (
    Path,
    fields_of,
    settled,
    with_leaves,
)
from partitions.clients.tools.tables.formats.decoding import MISFITS, BinaryDecoder
from partitions.clients.tools.tables.formats.json_values import JsonDecoder
from partitions.clients.tools.tables.formats.merging import completed, merged, narrowed, usable
from partitions.clients.tools.tables.formats.selection import Selection, selected
from partitions.clients.tools.tables.formats.steps import ConversionStep
from partitions.clients.tools.tables.layout import TableLayout
from partitions.clients.tools.tables.options import SAMPLE_ALL
from partitions.clients.tools.tables.schemas import (
    RefusingDecoder,
    RowGroup,
    SchemaHistory,
    SchemaVersion,
    TopicSchemas,
    by_schema,
)

_PARTS: Final = 16
_OBJECT_START: Final = r'^(\xef\xbb\xbf)?\s*\{\s*["}]'
_BLANK: Final = r"^(\xef\xbb\xbf)?\s*$"
_PLAIN: Final = {"text": pa.string(), "bytes": pa.binary()}
_PLAIN_JSON: Final = SchemaVersion(None, None, JsonDecoder(pa.null()))
_LONG_BYTES: Final = 8


class Misfit(NamedTuple):
    """The reason why a record's key or value cannot be decoded into its column's type."""

    cause: str
    needs_larger_sample: bool = False


class Decoded(NamedTuple):
    """A batch of record keys or values, decoded into an Arrow array. `misfits` says, by row number,
    why a row could not be decoded; `array` is null there."""

    array: pa.Array
    misfits: dict[int, Misfit]
    event_types: pa.Array


class Column:
    """Infers the Arrow type of a topic's keys or values from a sample of its records, and then
    decodes them to that type.

    Call `learn` for each batch of the sample, then `settle` once to fix the type, and then `decode`
    for each batch of the topic.
    """

    def __init__(
        self,
        field: str,
        form: str,
        schemas: TopicSchemas,
        given: pa.DataType,
        selection: Selection = None,
        *,
        for_sql: bool = False,
    ) -> None:
        """Prepare to decode a topic's keys or values: `field` is "key" or "value". `form` is their
        format, one of `options.FORMATS`, such as "auto" or "text".

        `given` is the Arrow type that the user has specified, or the null type. `selection` has the
        fields that the query uses, and the types of the others may stay undetermined.
        """
        self._field, self._form, self._schemas = field, form, schemas
        self._given = with_leaves(given, times.since_epoch)
        self._selection, self._for_sql, self._is_guessed = selection, for_sql, form == "auto"
        self._observed: dict[SchemaVersion, pa.DataType] = {}
        self._counts: Counter[str] = Counter()
        """Counts the sampled values by category, to choose the column's format: `framed` ones carry
        a schema id, `known` ones have a usable schema, `sound` ones also decode, and `objects` are
        plain JSON objects."""
        self._is_text = self._is_long = True
        self._no_registry: Exception | None = None
        self._first_cause: str | None = None
        self.layout = TableLayout(SchemaHistory([], [], set()))
        self._layout_with = lru_cache(maxsize=64)(self._new_layout)
        self._would_change = lru_cache(maxsize=64)(self._changes_with)
        self._skipped_fields: set[str] = set()
        self.sampled = 0
        self.whole_type = pa.null()
        """The column's inferred Arrow type, including fields that the query does not use. It still
        carries the internal annotations (`TypeTag`) that are removed before users see it."""

    # --- the sample

    def learn(self, values: pa.BinaryArray, headers: list[Any]) -> None:
        """Examine some of a topic's keys or values, and widen this column's inferred Arrow type so
        that it holds them. Damaged ones are skipped."""
        if self._form in _PLAIN:
            self.sampled += len(values) - values.null_count
            return
        self._is_text &= _is_text(values)
        self._is_long &= not pc.equal(pc.binary_length(values), _LONG_BYTES).false_count
        for version, group in self._groups(values, headers):
            self.sampled += len(group.rows)
            if version.id is not None:
                self._counts["framed"] += len(group.rows)
                self._counts["known"] += len(group.rows) * (
                    type(version.decoder) is not RefusingDecoder
                )
                self._counts["sound"] += self._observe(version, group)
            elif self._form == "json":
                self._observe(version, group)
            elif self._field == "value":
                objects = group.where(pc.match_substring_regex(group.values, _OBJECT_START))
                self._counts["objects"] += len(objects.rows)
                self._observe(version, objects)

    def _observe(self, version: SchemaVersion, group: RowGroup) -> int:
        """Infer the Arrow type of the record keys or values in `group`, which were written with the
        schema `version`, and widen the type noted for that version to hold it. Return how many of
        them could be decoded."""
        count = 0
        for rows, found in _attempts(partial(self._type_of, version), group):
            if isinstance(found, str):
                self._first_cause = self._first_cause or found
            else:
                self._observed[version] = self._widened(version, found)
                count += len(rows)
        self._note_skipped_fields(version)
        return count

    def _widened(self, version: SchemaVersion, found: pa.DataType) -> pa.DataType:
        """Return the type that holds a version's values so far, and those of the type `found`."""
        kind = merged(self._observed.get(version, pa.null()), found)
        if isinstance(version.decoder, JsonDecoder):
            return narrowed(kind, version.decoder.shape.type, self._selection)
        return kind

    def _note_skipped_fields(self, version: SchemaVersion) -> None:
        if isinstance(version.decoder, BinaryDecoder):
            self._skipped_fields |= version.decoder.skipped_fields

    @property
    def skipped_fields(self) -> set[str]:
        """Return some Protobuf fields that were found in records, but not in their schemas."""
        return set() if self._form in _PLAIN else self._skipped_fields

    def _type_of(self, version: SchemaVersion, values: pa.BinaryArray) -> pa.DataType:
        return version.decoder.type_of(values, self._selection)

    def _groups(
        self, values: pa.BinaryArray, headers: list[Any]
    ) -> list[tuple[SchemaVersion, RowGroup]]:
        """Group record keys or values by the version of the schema that they were written with. A
        value that is empty or only whitespace is left out, like a tombstone."""
        found = []
        for schema, group in by_schema(values, headers, self._field).items():
            if schema is not None:
                found += self._versions(schema, group)
            elif not pc.starts_with(group.values, "{").false_count:
                found.append((_PLAIN_JSON, group))
            else:
                is_blank = pc.match_substring_regex(group.values, _BLANK)
                found.append((_PLAIN_JSON, group.where(pc.invert(is_blank))))
        return found

    def _versions(self, schema: Any, group: RowGroup) -> list[tuple[SchemaVersion, RowGroup]]:
        """Look up the schema id `schema` in the registry, and return its decoders, each with the
        values of `group` that it decodes.

        Bytes may look like a schema id by chance. So an unavailable registry only makes these
        values undecodable. Its error is raised if the user has named a registry, or if it has
        resolved other ids before.
        """
        if self._no_registry is None:
            try:
                return list(self._schemas.versions(schema, group))
            except (Invalid, Unreachable, Denied) as error:
                is_number = self._field == "key" and isinstance(error, Denied)
                if self._counts["known"] or (self._schemas.is_named and not is_number):
                    raise
                self._no_registry = error
        return [
            (
                SchemaVersion(
                    schema, None, RefusingDecoder(f"It names a schema, but {self._no_registry}")
                ),
                group,
            )
        ]

    # --- the type

    def settle(self) -> None:
        """Decide the column's final format and Arrow type, once all sampled records have been seen.
        If the user has left the format at `auto`, the majority of the sampled values decides it."""
        if self._form == "auto" and self.sampled and not self._is_structured():
            self._form = "text" if self._is_text else "bytes"
        if self._form not in _PLAIN:
            self.layout = self._new_layout(None)
            self.whole_type = self._type_for(self.layout, self._observed)
        if self._form == "auto" and not self.sampled and self.whole_type == pa.null():
            self._form = "text" if self._is_text else "bytes"
        self.whole_type = _PLAIN.get(self._form, self.whole_type)

    def _is_structured(self) -> bool:
        counts = self._counts
        if self._field == "key":
            return 2 * counts["sound"] > self.sampled and not self._are_longs()
        if self._given != pa.null():
            return True
        is_framed = 2 * counts["framed"] > self.sampled
        if isinstance(self._no_registry, Invalid | Unreachable) and is_framed:
            raise self._no_registry.adding(
                ". The values carry schema ids; the value format `bytes` needs no registry"
            )
        return 2 * (counts["framed"] + counts["objects"]) >= self.sampled

    def _are_longs(self) -> bool:
        """Return whether the record keys that were examined are 8-byte integers that only seem to
        carry a schema id.

        A small integer begins with a zero byte, as Confluent's framing does, and may decode by
        chance.
        """
        ids = {each.id for each in self._observed}
        if not self._is_long or ids & set(self._schemas.ids_of("key")):
            return False
        is_doubtful = self._counts["sound"] < self.sampled
        return is_doubtful or bool(ids & set(self._schemas.ids_of("value")))

    def _new_layout(self, further: SchemaVersion | None) -> TableLayout:
        written = [*self._observed, *([further] if further else [])]
        is_needed = bool(self._counts["known"] or (further and further.id))
        if is_needed or not self.sampled:
            try:
                return TableLayout(self._schemas.history(written))
            except Invalid, Unreachable:
                if is_needed or self._schemas.is_named:
                    raise
        return TableLayout(SchemaHistory(written, [], set()))

    def _type_for(
        self, layout: TableLayout, observed: dict[SchemaVersion, pa.DataType]
    ) -> pa.DataType:
        found = layout.type(observed)
        _require_same_case(self._given, found)
        if self._for_sql:
            found = with_leaves(found, times.for_duckdb)
        # Plain JSON has the same types in Python, where it may go to DuckDB too.
        for_sql = self._for_sql or list(observed) == [_PLAIN_JSON]
        kind, is_key = completed(self._given, found), self._field == "key"
        return usable(kind, self._selection, for_sql=for_sql, is_nested=is_key)

    def narrow(self, selection: Selection) -> None:
        """Decode only the fields in `selection` from now on. They must be among the fields that
        were selected when this column was created. A value fails if it has one that the type
        lacks."""
        self._selection = selection

    @property
    def type(self) -> pa.DataType:
        """Return the Arrow type to which this column decodes a topic's keys or values, as users see
        it."""
        return settled(selected(self.whole_type, self._selection))

    def newer_defaults(self) -> set[Path]:
        """Return the fields whose default would change if a record used another version."""
        found: set[Path] = set()
        own = self.layout.defaults(self._observed)
        for further in self.layout.unwritten:
            history = self._schemas.history([*self._observed, further])._replace(unwritten=[])
            other = TableLayout(history).defaults(self._observed)
            found |= {key[1] for key in own.keys() | other.keys() if own.get(key) != other.get(key)}
        return found

    @property
    def first_cause(self) -> str | None:
        """Return the error message for the first key or value that could not be decoded while this
        column's type was being inferred, or None if all could be."""
        return None if self._form in _PLAIN else self._first_cause

    @property
    def has_sound_values(self) -> bool:
        """Return whether at least one of the keys or values from which this column's type was
        inferred could be decoded."""
        return bool(self._observed)

    # --- the rows

    def decode(self, values: pa.BinaryArray, headers: list[Any], *, keeps_on: bool) -> Decoded:
        """Decode a batch of record keys or values, and report those that are damaged or do not fit
        this column's Arrow type.

        Without `keeps_on`, decoding stops early, and only the first failing row is sure to be
        reported.
        """
        rows, arrays, names, misfits = [], [], [], {}
        is_plain = self._form in _PLAIN
        everything = RowGroup(pa.array(np.arange(len(values))), values)
        for version, group in [(None, everything)] if is_plain else self._groups(values, headers):
            work = partial(self._decode, version) if version else self._plain
            for some, found in _attempts(work, group):
                if not isinstance(found, str):
                    rows.append(some.to_numpy())
                    arrays.append(found)
                    names.append(self._event_type(version))
                    continue
                value = group.values.slice(np.searchsorted(group.rows, some[0].as_py()), 1)
                misfits[some[0].as_py()] = self._misfit(version, value, found)
                if not keeps_on:
                    break
        counts = list(map(len, arrays))
        parts = np.repeat(np.arange(len(arrays)), counts)
        array, event_types = pa.nulls(len(values), self.type), pa.array(names, pa.string())
        if counts == [len(values)]:
            return Decoded(arrays[0], misfits, event_types.take(parts))
        if not arrays:
            return Decoded(array, misfits, pa.nulls(len(values), pa.string()))
        # The values were decoded in groups. Put them back in row order, with null for the rest.
        positions = np.full(len(values), -1)
        positions[np.concatenate(rows)] = np.arange(len(parts))
        order = pa.array(positions, mask=positions < 0)
        event_types = event_types.take(parts).take(order)
        return Decoded(pa.concat_arrays(arrays).take(order), misfits, event_types)

    def _decode(self, version: SchemaVersion, values: pa.BinaryArray) -> pa.Array:
        wanted = selected(self.whole_type, self._selection)
        array = version.decoder.decode(values, wanted, self._selection, self._step(version))
        self._note_skipped_fields(version)
        return array

    def _layout_of(self, version: SchemaVersion) -> TableLayout:
        return self.layout if version in self._observed else self._layout_with(version)

    def _step(self, version: SchemaVersion) -> ConversionStep:
        """Return the conversion from values of the schema `version` to this column's Arrow type, or
        raise InvalidData.

        A version that was not seen while the column's type was inferred is only accepted if taking
        it into account would not change how the other versions' records are read.
        """
        if isinstance(version.decoder, RefusingDecoder):
            raise InvalidData(version.decoder.cause)
        layout = self._layout_of(version)
        if layout is not self.layout and layout.changes(self.layout, self._selection):
            raise InvalidData(
                f"The record's schema {version.id} changes how other records are read."
            )
        return layout.steps[version].only(self._selection)

    def _event_type(self, version: SchemaVersion | None) -> str | None:
        return self._layout_of(version).event_types[version] if version else None

    def _plain(self, values: pa.BinaryArray) -> pa.Array:
        is_text = self._form == "text"
        if is_text and self._is_guessed and pc.starts_with(values, "\0").true_count:
            raise InvalidData(f"The data is not text, and needs the {self._field} format `bytes`.")
        try:
            return values.cast(self.whole_type)
        except pa.ArrowInvalid:
            raise InvalidData(
                f"The data is not UTF-8, and needs the {self._field} format `bytes`."
            ) from None

    def _misfit(self, version: SchemaVersion | None, value: pa.BinaryArray, cause: str) -> Misfit:
        cause = f"its {self._field} does not fit: {cause.rstrip('.')}"
        if self._is_unforeseen(version, value):
            return Misfit(f"{cause} ({SAMPLE_ALL})", needs_larger_sample=True)
        if version and self._field == "key":
            cause += " (the key format `bytes` reads any key: see --key-format)"
        return Misfit(cause)

    def _is_unforeseen(self, version: SchemaVersion | None, value: pa.BinaryArray) -> bool:
        """Return whether a value that does not fit the table would have led to different columns,
        had it been among the sampled records from which they were inferred. If so, a larger sample
        would help."""
        if version is None:
            return self._is_guessed
        is_ignored = version.id is None and self._form == "auto"
        if is_ignored and (
            self._field == "key" or not pc.match_substring_regex(value, _OBJECT_START).true_count
        ):
            return False
        try:
            return self._would_change(version, self._type_of(version, value))
        except (Invalid, *MISFITS):
            return False

    def _changes_with(self, version: SchemaVersion, found: pa.DataType) -> bool:
        layout = self._layout_of(version)
        observed = self._observed | {version: self._widened(version, found)}
        before, after = self.whole_type, self._type_for(layout, observed)
        is_same = selected(before, self._selection) == selected(after, self._selection)
        return not is_same or layout.changes(self.layout, self._selection)


def _require_same_case(given: pa.DataType, found: pa.DataType) -> None:
    """Raise Invalid if the user's schema spells a field in another case than the records do.

    SQL ignores case, so the user's column, full of nulls, would hide the field that was meant.
    """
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


def _attempts(work: Callable[[pa.Array], Any], group: RowGroup) -> Iterator[tuple[pa.Array, Any]]:
    """Call the decoding function `work` on the record keys or values in `group`. Yield pairs of row
    numbers and the result or error text for those rows.

    If `work` fails, the rows are split again and again, until each failure is narrowed down to one
    row.
    """
    if not (count := len(group.rows)):
        return
    try:
        result = work(group.values)
    except MISFITS as error:
        result = str(error)[:400]
    if count == 1 or not isinstance(result, str):
        yield group.rows, result
        return
    size = -(-count // _PARTS)
    for start in range(0, count, size):
        yield from _attempts(work, group.part(start, size))
