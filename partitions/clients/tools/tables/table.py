"""Presents a topic as a stream of Arrow record batches, with a row for each record."""

import re
import warnings
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NoReturn

import numpy as np
import pyarrow as pa

from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables import json_fields
from partitions.clients.tools.tables.columns import Column, Misfit
from partitions.clients.tools.tables.fetching import DeletedRange, RecordColumns
from partitions.clients.tools.tables.formats.arrow_types import (
    JSON_TEXT,
    Path,
    TypeTag,
    bare,
    children_of,
    fields_of,
    folded,
    leaves,
    listed,
    settled,
    tag_of,
    tagged,
    with_leaves,
)
from partitions.clients.tools.tables.formats.conversion import converted
from partitions.clients.tools.tables.formats.merging import alike
from partitions.clients.tools.tables.formats.selection import (
    Selection,
    is_selected,
    selected,
    selection_of,
    within,
)
from partitions.clients.tools.tables.layout import VALUE
from partitions.clients.tools.tables.options import (
    SAMPLE_ALL,
    SampleTooSmall,
    TableOptions,
    UnreadableRecord,
)
from partitions.clients.tools.tables.schemas import TopicSchemas
from partitions.clients.tools.tables.snapshot import TopicSnapshot
from partitions.clients.tools.target import Target
from partitions.protocol.records.unpacking import NeededFields

_TIMESTAMP: Final = pa.timestamp("ms", "UTC")
_HEADERS: Final = pa.list_(pa.struct({"key": pa.string(), "value": pa.binary()}))
_PLACES: Final = {"_partition": pa.int32(), "_offset": pa.int64(), "_timestamp": _TIMESTAMP}
OF_ERRORS: Final = {"_error": pa.string(), "_raw_key": pa.binary(), "_raw_value": pa.binary()}
_RESERVED: Final = (*_PLACES, "_key", "_headers", *OF_ERRORS)
_AS_TEXT: Final = tagged(JSON_TEXT, TypeTag.AS_TEXT)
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
        warn: Callable[[str], None] = warnings.warn,
    ) -> None:
        """Decide which offsets of `topic` this table covers, and read some of the records to infer
        its columns.

        `on_poll` is called with the number of records after each poll. Only the columns in
        `selection` are decoded and appear in the schema; None means all. `for_sql` chooses names
        and types that DuckDB takes without loss. `warn` is told once if records have fields that
        their schema lacks, which may only show after the sample.
        """
        self.topic = topic
        self._warn = warn
        self._has_warned = False
        self.has_outgrown_sample = False
        """Whether a record was read that would have fitted with a larger sample."""
        self._keeps_errors = options.errors == "keep"
        self._for_sql, self._has_bounds = for_sql, options.has_bounds
        if any(is_selected(selection, name) for name in OF_ERRORS):
            selection = None  # Any field can be the cause of an error.
        given = _given_type(options.schema)
        self._has_key = is_selected(selection, "_key")
        needed = NeededFields(timestamps=is_selected(selection, "_timestamp"), keys=self._has_key)
        self._snapshot = TopicSnapshot(target, topic, options, on_poll, needed)
        self.held_back = self._snapshot.held_back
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
        self._warn_of_skipped_fields()

    def _warn_of_skipped_fields(self) -> None:
        skipped = self._key.skipped_fields | self._value.skipped_fields
        if skipped and not self._has_warned:
            self._has_warned = True
            self._warn(
                f"records of {self.topic} have Protobuf fields that their schema lacks, such as "
                f"{min(skipped)}; these fields are skipped"
            )

    def _lay_out(self, selection: Selection, for_sql: bool) -> None:
        kind = self._value.whole_type
        fields = fields_of(kind) if pa.types.is_struct(kind) else {VALUE: kind}
        self.column_names = _column_names(list(fields), for_sql)
        """The name of each field's column, which may have a suffix."""
        own = _PLACES | {"_key": self._key.whole_type, "_headers": _HEADERS}
        own |= OF_ERRORS if self._keeps_errors else {}
        self._event_type = _EVENT_TYPE
        while self._event_type in map(folded, self.column_names.values()):
            self._event_type += "_"
        own |= {self._event_type: pa.string()} if self._value.layout.has_event_types else {}
        self.outline = pa.struct({self.column_names[k]: x for k, x in fields.items()} | own)
        """All columns, with the tags from which warnings are derived. Those that the query does
        not use may have the null type."""

        self._used = _used_fields(selection, self.column_names)
        self._has_value = pa.types.is_struct(kind) or is_selected(selection, VALUE)
        if pa.types.is_struct(kind):
            self._value.narrow(self._used)
            fields = fields_of(self._value.type)
        else:
            fields = {VALUE: self._value.type} if self._has_value else {}
        own |= {"_key": self._key.type}
        columns = {self.column_names[name]: inner for name, inner in fields.items()}
        # DuckDB needs at least one column, also for `count(*)`.
        columns |= {k: x for k, x in own.items() if k == "_offset" or is_selected(selection, k)}
        nested = {k: x for k, x in columns.items() if pa.types.is_nested(x) and not for_sql}
        self._savable = {k: with_leaves(x, _json_as_text) for k, x in nested.items()}
        self.schema = pa.schema(columns | {k: settled(x) for k, x in self._savable.items()})

    def watch_for(self, names: Iterable[str]) -> None:
        """Treat a record as not fitting if it has one of these fields, and the table does not."""
        if self._used is not None and pa.types.is_struct(self._value.whole_type):
            self._value.narrow((selection_of((each,) for each in names) or {}) | self._used)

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
        return [
            *json_fields.warnings(self.topic, self.outline, selection, for_sql=self._for_sql),
            *self._cautions_of_values(selection),
            *self._cautions_of_columns(selection),
        ]

    def _cautions_of_values(self, selection: Selection) -> Iterator[str]:
        found, names = dict(leaves(selected(self.outline, selection))), self.column_names

        def below(paths_of: Callable[[Column], set[Path]]) -> list[Path]:
            starts = {("_key", *path) for path in paths_of(self._key)}
            starts |= {(names.get(x[0], VALUE), *x[1:]) for x in paths_of(self._value) if x}
            return [x for x in found if any(x[: end + 1] in starts for end in range(len(x)))]

        if paths := [path for path, kind in found.items() if tag_of(kind) is TypeTag.CUT]:
            yield (
                f"the times in {listed(paths)} of {self.topic} are cut to microseconds, because "
                "no type holds all of them exactly"
            )
        if paths := below(lambda column: column.layout.kept_integers()):
            yield (
                f"the integers in {listed(paths)} of {self.topic} are as they were written; "
                "Protobuf would wrap those that do not fit the type of the newest version"
            )
        if self._has_bounds and (paths := below(Column.newer_defaults)):
            yield (
                f"a schema version that this range lacks changes the default of {listed(paths)} "
                f"in {self.topic}, so the same rows may have another value in a wider range"
            )
        is_guess = not self._for_sql and not self.is_sample_whole
        if is_guess and (paths := [path for path, kind in found.items() if pa.types.is_null(kind)]):
            yield (
                f"the sample of {self.topic} has no value in {listed(paths)}, which DuckDB may "
                f"filter without reading any record; {SAMPLE_ALL}"
            )

    def _cautions_of_columns(self, selection: Selection) -> Iterator[str]:
        columns = self.column_names
        used = {folded(name) for name in columns if is_selected(selection, columns[name])}
        if self._for_sql and (names := [x for x in alike(columns) if folded(x) in used]):
            yield (
                f"the fields {', '.join(names)} of {self.topic} differ only in case, "
                "so their columns are " + ", ".join(columns[each] for each in names)
            )
        if used - {VALUE} and self._value.layout.has_messages_as_json:
            yield (
                f"the messages of {self.topic} that have a group or extensions are JSON in "
                f"{VALUE}, and the other columns are null in their rows; ({VALUE}->>'NAME') gives "
                "one of their fields as text"
            )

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
        from partitions.clients.tools.tables.frames import frame_of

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
            columns |= {self.column_names[name]: array for name, array in fields.items()}
            columns[self._event_type], misfits = values.event_types, misfits | values.misfits
        self.has_outgrown_sample |= any(each.needs_larger_sample for each in misfits.values())
        if misfits and not self._keeps_errors:
            row = min(misfits)
            error = SampleTooSmall if misfits[row].needs_larger_sample else UnreadableRecord
            partition, offset = int(records.partitions[row]), int(records.offsets[row])
            raise error(self.topic, partition, offset, misfits[row].cause)
        self._warn_of_skipped_fields()
        names = self.schema.names
        if "_headers" in names:
            columns["_headers"] = _headers(records.headers)
        if "_error" in names:
            columns |= _errors(records, misfits)
        columns |= {name: converted(columns[name], x) for name, x in self._savable.items()}
        return pa.RecordBatch.from_arrays([columns[name] for name in names], schema=self.schema)


def _json_as_text(kind: pa.DataType) -> pa.DataType:
    """Return text in place of JSON, which polars cannot write inside a struct or list."""
    return _AS_TEXT if bare(kind) == JSON_TEXT else kind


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
        return _AS_TEXT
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
