"""Presents a topic as a stream of Arrow record batches, with a row for each record."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any, Final, NoReturn

import numpy as np
import pyarrow as pa

from partitions.tools.errors import Invalid
from partitions.tools.tables.columns import Column, Misfit
from partitions.tools.tables.fetching import DeletedRange, RecordColumns, Unused
from partitions.tools.tables.formats.arrow_types import (
    JSON_TEXT,
    Path,
    TypeTag,
    children_of,
    fields_of,
    folded,
    leaves,
    tag_of,
    tagged,
    with_leaves,
)
from partitions.tools.tables.formats.selection import Selection, is_selected, selected, within
from partitions.tools.tables.layout import VALUE
from partitions.tools.tables.options import SampleTooSmall, TableOptions, UnreadableRecord
from partitions.tools.tables.schemas import TopicSchemas
from partitions.tools.tables.snapshot import TopicSnapshot
from partitions.tools.target import Target

_TIMESTAMP: Final = pa.timestamp("ms", "UTC")
_HEADERS: Final = pa.list_(pa.struct({"key": pa.string(), "value": pa.binary()}))
_PLACES: Final = {"_partition": pa.int32(), "_offset": pa.int64(), "_timestamp": _TIMESTAMP}
OF_ERRORS: Final = {"_error": pa.string(), "_raw_key": pa.binary(), "_raw_value": pa.binary()}
_RESERVED: Final = (*_PLACES, "_key", "_headers", *OF_ERRORS)
_EVENT_TYPE: Final = "_type"
_SUFFIX: Final = re.compile(r"_\d+$")


class TopicTable:
    """A topic as a table. Iterate over it for batches, or pass it to a library that reads Arrow.

    It holds no records and no connection: each use fetches the same offsets again.
    """

    def __init__(
        self,
        target: Target,
        topic: str,
        options: TableOptions,
        on_poll: Callable[[int], None] = lambda count: None,
        *,
        selection: Selection = None,
        for_sql: bool = False,
    ) -> None:
        """Decide which offsets of `topic` this table covers, and read some of the records to infer
        its columns.

        `on_poll` is called with the number of records after each poll. Only the columns in
        `selection` are decoded and appear in the schema; None means all. `for_sql` chooses names
        and types that DuckDB takes without loss.
        """
        self.topic = topic
        self._keeps_errors = options.errors == "keep"
        if any(is_selected(selection, name) for name in OF_ERRORS):
            selection = None  # Any field can be the cause of an error.
        given = _given_type(options.schema)
        self._has_key = is_selected(selection, "_key")
        unused = Unused(keys=not self._has_key, timestamps=not is_selected(selection, "_timestamp"))
        self._snapshot = TopicSnapshot(target, topic, options, on_poll, unused)
        self._key = Column(
            "key",
            options.key_format if self._has_key else "bytes",
            TopicSchemas(target, topic, "key"),
            pa.null(),
            within(selection, "_key") if self._has_key else None,
            for_sql=for_sql,
        )
        self._value = Column(
            "value",
            options.value_format,
            TopicSchemas(target, topic, "value"),
            given,
            _possible_fields(selection),
            for_sql=for_sql,
        )
        for records in self._snapshot.sample(lambda: self._value.sampled > 0):
            self._key.learn(records.keys, records.headers)
            self._value.learn(records.values, records.headers)
        self._key.settle()
        self._value.settle()
        self._lay_out(selection, for_sql)

    def _lay_out(self, selection: Selection, for_sql: bool) -> None:
        kind = self._value.whole_type
        fields = fields_of(kind) if pa.types.is_struct(kind) else {VALUE: kind}
        self._names = _column_names(list(fields), for_sql)
        own = _PLACES | {"_key": self._key.whole_type, "_headers": _HEADERS}
        own |= OF_ERRORS if self._keeps_errors else {}
        self._event_type = _EVENT_TYPE
        while self._event_type in map(folded, self._names.values()):
            self._event_type += "_"
        own |= {self._event_type: pa.string()} if self._value.has_event_types else {}
        self._outline = pa.struct({self._names[k]: x for k, x in fields.items()} | own)

        self._has_value = pa.types.is_struct(kind) or is_selected(selection, VALUE)
        if pa.types.is_struct(kind):
            self._value.narrow(_used_fields(selection, self._names))
            fields = fields_of(self._value.type)
        else:
            fields = {VALUE: self._value.type} if self._has_value else {}
        own |= {"_key": self._key.type}
        columns = {self._names[name]: inner for name, inner in fields.items()}
        # DuckDB needs at least one column, also for `count(*)`.
        columns |= {k: x for k, x in own.items() if k == "_offset" or is_selected(selection, k)}
        self.schema = pa.schema(columns)

    @property
    def outline(self) -> pa.StructType:
        """Return the table's columns as one Arrow struct type, still with the internal annotations
        (`TypeTag`) from which warnings are derived. Columns that the query does not use may have
        the null type."""
        return self._outline

    @property
    def column_names(self) -> dict[str, str]:
        """Map each field of the records' values to its column's name, which may have a suffix."""
        return self._names

    @property
    def is_sample_whole(self) -> bool:
        """Return whether the columns were inferred from all records, rather than from a sample."""
        return self._snapshot.is_sample_whole

    def unreadable(self, *, even_some: bool = False) -> str | None:
        """If none of the record values from which this table's columns were inferred could be
        decoded, return a message with the cause. Otherwise return None.

        With `even_some`, one undecodable value is enough for a message.
        """
        cause, has_sound = self._value.first_cause, self._value.has_sound_values
        if cause is None or (has_sound and not even_some):
            return None
        amount = "not every" if has_sound else "no"
        return f"{amount} value in the sample of {self.topic} can be read: {cause.rstrip('.')}"

    def cautions(self, selection: Selection = None) -> list[str]:
        """Return warnings about the columns in `selection` (all for None) whose values may surprise
        the user, such as times that were truncated to microseconds."""
        ways = self._lost_digits, self._hidden_fields, self._kept_integers
        return [sentence for way in ways if (sentence := way(selection))]

    def _kept_integers(self, selection: Selection) -> str | None:
        """Return a warning that names the selected integer fields whose values are kept as written,
        although a Protobuf reader with the newest schema would wrap them to a narrower type.
        Returns None if there are no such fields."""
        kept: set[Path] = {("_key", *path) for path in self._key.kept_integers}
        kept |= {(self._names.get(x[0], VALUE), *x[1:]) for x in self._value.kept_integers if x}
        found = leaves(selected(self._outline, selection))
        if names := [".".join(path) for path, _ in found if path in kept]:
            return (
                f"the integers in {', '.join(names)} of {self.topic} are as they were written; "
                "Protobuf would wrap those that do not fit the type of the newest version"
            )
        return None

    def _lost_digits(self, selection: Selection) -> str | None:
        """Return a warning that names the time columns in `selection` whose values are truncated to
        microseconds, or None if there are none."""
        found = leaves(selected(self._outline, selection))
        if names := [".".join(path) for path, kind in found if tag_of(kind) is TypeTag.CUT]:
            return (
                f"the times in {', '.join(names)} of {self.topic} are cut to microseconds, because "
                "no type holds all of them exactly"
            )
        return None

    def _hidden_fields(self, selection: Selection) -> str | None:
        """Return a warning if `selection` has columns that come from message fields, but some of
        the topic's Protobuf messages are only available as JSON in the column `_value`, and so have
        nulls in those columns. Otherwise return None."""
        is_used = any(is_selected(selection, x) for x in self._names.values() if x != VALUE)
        if is_used and self._value.has_messages_as_json:
            return (
                f"the messages of {self.topic} that have a group or extensions are JSON in "
                f"{VALUE}, and the other columns are null in their rows; ({VALUE}->>'NAME') gives "
                "one of their fields as text"
            )
        return None

    def __repr__(self) -> str:
        return f"The topic {self.topic} as a table:\n{self.schema}"

    def __iter__(self) -> Iterator[pa.RecordBatch]:
        for found in self._snapshot.read():
            if isinstance(found, DeletedRange):
                yield self._row_of(found)
            elif len(found.offsets):
                yield self._rows_of(found)

    def __arrow_c_schema__(self) -> object:
        return self.schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        reader = pa.RecordBatchReader.from_batches(self.schema, iter(self))
        return reader.__arrow_c_stream__(requested_schema)

    def __array__(self, dtype: object = None, copy: object = None) -> NoReturn:
        """Raise TypeError, or `pandas.DataFrame(table)` would put each whole batch into one
        cell."""
        raise TypeError("use table.to_pandas(), or pandas.DataFrame.from_arrow(table)")

    def read_all(self) -> pa.Table:
        """Read all rows into one Arrow table in memory."""
        return pa.Table.from_batches(self, self.schema)

    def to_pandas(self) -> Any:
        """Read all rows into a pandas DataFrame with Arrow's types.

        With pandas' own types, an integer column with nulls would become floats.
        """
        from partitions.tools.tables.frames import frame_of

        return frame_of(self.read_all())

    def _row_of(self, gap: DeletedRange) -> pa.RecordBatch:
        if not self._keeps_errors:
            raise UnreadableRecord(self.topic, *gap)
        row = {"_partition": gap.partition, "_offset": gap.offset, "_error": gap.cause}
        columns = [
            pa.array([row[x.name]], x.type) if x.name in row else pa.nulls(1, x.type)
            for x in self.schema
        ]
        return pa.RecordBatch.from_arrays(columns, schema=self.schema)

    def _rows_of(self, records: RecordColumns) -> pa.RecordBatch:
        times = pa.array(records.timestamps, _TIMESTAMP, mask=records.timestamps == -1)
        columns = {
            "_partition": records.partitions,
            "_offset": records.offsets,
            "_timestamp": times,
        }
        misfits: dict[int, Misfit] = {}
        if self._has_key:
            keys = self._key.decode(records.keys, records.headers, keeps_on=self._keeps_errors)
            columns["_key"], misfits = keys.array, keys.misfits
        if self._has_value:
            values = self._value.decode(
                records.values, records.headers, keeps_on=self._keeps_errors
            )
            is_struct = pa.types.is_struct(values.array.type)
            fields = children_of(values.array) if is_struct else {VALUE: values.array}
            columns |= {self._names[name]: array for name, array in fields.items()}
            columns[self._event_type], misfits = values.event_types, misfits | values.misfits
        if misfits and not self._keeps_errors:
            row = min(misfits)
            error = SampleTooSmall if misfits[row].needs_larger_sample else UnreadableRecord
            partition, offset = int(records.partitions[row]), int(records.offsets[row])
            raise error(self.topic, partition, offset, misfits[row].cause)
        names = self.schema.names
        if "_headers" in names:
            columns["_headers"] = _headers(records.headers)
        if "_error" in names:
            columns |= _errors(records, misfits)
        return pa.RecordBatch.from_arrays([columns[name] for name in names], schema=self.schema)


def _column_names(fields: list[str], for_sql: bool) -> dict[str, str]:
    """Map each field to a unique column name.

    A field gets a suffix if it clashes with a built-in column such as `_key`, or if for SQL it
    differs from an earlier field only in case.
    """
    names: dict[str, str] = {}
    taken, earlier = set(map(folded, fields)), set()
    for field in fields:
        name, number = field, 0
        while folded(field) in _RESERVED and (name in fields or name in names.values()):
            name += "_"
        if for_sql and folded(name) in earlier:
            stem = name
            while folded(name) in taken or folded(name) in earlier:
                name = f"{stem}_{(number := number + 1)}"
        names[field] = name
        earlier.add(folded(name))
    return names


def _possible_fields(columns: Selection) -> Selection:
    """Given the columns that a query uses, return the record fields from which they could come.
    This is needed before the fields have been assigned their column names.

    For example, the column `id_1` may come from a field `id` that got a suffix to make its name
    unique.
    """
    if columns is None or VALUE in columns:
        return None
    fields = dict(columns)
    for name in columns:
        stem = _SUFFIX.sub("", name)
        fields |= {folded(each): None for each in (stem, stem.rstrip("_")) if each != name}
    return fields


def _used_fields(columns: Selection, names: dict[str, str]) -> Selection:
    """Given the table columns that a query uses, return the fields of the record's value that must
    be decoded. `names` maps each field to the name of its column."""
    if columns is None:
        return None
    fields: dict[str, Selection] = {}
    for field, column in names.items():
        if is_selected(columns, column):
            fields[folded(field)] = within(columns, column) if field == column else None
    return fields | {name: fields[folded(name)] for name in columns if folded(name) in fields}


def _errors(records: RecordColumns, misfits: dict[int, Misfit]) -> dict[str, pa.Array]:
    rows = range(len(records.offsets))
    causes = pa.array([misfits[n].cause if n in misfits else None for n in rows], pa.string())
    failed = pa.array(np.arange(len(rows)), mask=np.array(causes.is_null()))
    raw = records.keys.take(failed), records.values.take(failed)
    return dict(zip(OF_ERRORS, (causes, *raw), strict=True))


def _given_type(schema: Any) -> pa.DataType:
    if schema is None:
        return pa.null()
    try:
        kind = pa.struct(list(pa.schema(schema)))
    except (TypeError, ValueError) as error:
        raise Invalid(
            f"schema must be an Arrow schema, or a dict of Arrow types: {error}"
        ) from None
    return with_leaves(kind, _own_text_type)


def _own_text_type(given: pa.DataType) -> pa.DataType:
    if isinstance(given, pa.JsonType):
        return tagged(JSON_TEXT, TypeTag.AS_TEXT)
    return pa.string() if given in (pa.large_string(), pa.string_view()) else given


def _headers(headers: list[Any]) -> pa.Array:
    """Convert records' headers to an Arrow array, escaping bytes of names that are not UTF-8."""
    if not any(headers):
        offsets = np.zeros(len(headers) + 1, np.int32)
        return pa.ListArray.from_arrays(offsets, pa.array([], _HEADERS.value_type))
    try:
        return pa.array(headers, _HEADERS)
    except UnicodeError:
        return pa.array([[(_escaped(name), x) for name, x in some] for some in headers], _HEADERS)


def _escaped(name: str) -> str:
    return name.encode(errors="surrogateescape").decode(errors="backslashreplace")
