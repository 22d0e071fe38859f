"""A topic as a stream of Arrow batches."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final, NoReturn

import numpy as np
import pyarrow as pa

from cli.errors import Invalid
from cli.tables.columns import Column
from cli.tables.fetching import Gap, Records
from cli.tables.formats.arrow_types import JSON_TEXT, fields_of, with_leaves
from cli.tables.options import Options, UnreadableRecord
from cli.tables.schemas import Schemas
from cli.tables.snapshot import Snapshot
from cli.target import Target

_TIMESTAMP: Final = pa.timestamp("ms", "UTC")
_HEADERS: Final = pa.list_(pa.struct({"key": pa.string(), "value": pa.binary()}))
_OF_ERRORS: Final = {"_error": pa.string(), "_raw_key": pa.binary(), "_raw_value": pa.binary()}


class TopicTable:
    """Iterate over it for batches, or give it to a library that takes Arrow streams.

    It holds no records and no connection: each use fetches the same offsets again.
    """

    def __init__(
        self,
        target: Target,
        topic: str,
        options: Options,
        on_poll: Callable[[int], None] = lambda count: None,
    ) -> None:
        """Fix the offsets, and find the columns. `on_poll` gets the numbers of fetched records."""
        self.topic = topic
        self._keeps_errors = options.errors == "keep"
        given = _given_type(options.schema)
        self._snapshot = Snapshot(target, topic, options, on_poll)
        self._key = Column("key", options.key_format, Schemas(target, topic, "key"), pa.null())
        self._value = Column("value", options.value_format, Schemas(target, topic, "value"), given)
        for records in self._snapshot.sample(lambda: self._value.sampled > 0):
            self._key.learn(records.keys, records.headers)
            self._value.learn(records.values, records.headers)
        self._key.settle()
        self._value.settle()
        self.schema = self._schema()

    def _schema(self) -> pa.Schema:
        own = {"_partition": pa.int32(), "_offset": pa.int64(), "_timestamp": _TIMESTAMP}
        own |= {"_key": self._key.type, "_headers": _HEADERS}
        kind = self._value.type
        fields = fields_of(kind) if pa.types.is_struct(kind) else {"_value": kind}
        columns = {}
        for name, inner in fields.items():
            if name.lower() in own or name.lower() in _OF_ERRORS:  # SQL ignores the case.
                while name in fields:
                    name += "_"
            columns[name] = inner
        return pa.schema(columns | own | (_OF_ERRORS if self._keeps_errors else {}))

    def __repr__(self) -> str:
        return f"The topic {self.topic} as a table:\n{self.schema}"

    def __iter__(self) -> Iterator[pa.RecordBatch]:
        for found in self._snapshot.read():
            if isinstance(found, Gap):
                yield self._row_of(found)
            elif len(found.offsets):
                yield self._rows_of(found)

    def __arrow_c_schema__(self) -> object:
        return self.schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        reader = pa.RecordBatchReader.from_batches(self.schema, iter(self))
        return reader.__arrow_c_stream__(requested_schema)

    def __array__(self, dtype: object = None, copy: object = None) -> NoReturn:
        """Without this, `pandas.DataFrame(table)` would put each whole batch into one cell."""
        raise TypeError("use table.to_pandas(), or pandas.DataFrame.from_arrow(table)")

    def read_all(self) -> pa.Table:
        """All rows as a table in memory."""
        return pa.Table.from_batches(self, self.schema)

    def to_pandas(self) -> Any:
        """A DataFrame with Arrow's types. pandas' own turn integers beside nulls into floats."""
        import pandas

        return self.read_all().to_pandas(types_mapper=pandas.ArrowDtype)

    def _row_of(self, gap: Gap) -> pa.RecordBatch:
        if not self._keeps_errors:
            raise UnreadableRecord(self.topic, *gap)
        row = {"_partition": gap.partition, "_offset": gap.offset, "_error": gap.cause}
        return pa.RecordBatch.from_pylist([row], self.schema)

    def _rows_of(self, records: Records) -> pa.RecordBatch:
        keys, key_errors = self._key.decode(records.keys, records.headers)
        values, value_errors = self._value.decode(records.values, records.headers)
        errors = key_errors | value_errors
        if errors and not self._keeps_errors:
            row = min(errors)
            partition, offset = int(records.partitions[row]), int(records.offsets[row])
            raise UnreadableRecord(self.topic, partition, offset, errors[row])
        times = pa.array(records.timestamps, _TIMESTAMP, mask=records.timestamps == -1)
        columns = values.flatten() if pa.types.is_struct(values.type) else [values]
        columns += [records.partitions, records.offsets, times, keys, _headers(records.headers)]
        if self._keeps_errors:
            causes = pa.array(map(errors.get, range(len(keys))), pa.string())
            failed = pa.array(np.arange(len(keys)), mask=np.array(causes.is_null()))
            columns += [causes, records.keys.take(failed), records.values.take(failed)]
        return pa.RecordBatch.from_arrays(columns, schema=self.schema)


def _given_type(schema: Any) -> pa.DataType:
    if schema is None:
        return pa.null()
    try:
        kind = pa.struct(list(pa.schema(schema)))
    except (TypeError, ValueError) as error:
        raise Invalid(f"the schema is not Arrow's, nor its types by name: {error}") from None
    return with_leaves(kind, _own_text_type)


def _own_text_type(given: pa.DataType) -> pa.DataType:
    if isinstance(given, pa.JsonType):
        return JSON_TEXT
    return pa.string() if given in (pa.large_string(), pa.string_view()) else given


def _headers(headers: list[Any]) -> pa.Array:
    """Bytes of a name that are not UTF-8 are given as escapes."""
    if not any(headers):
        offsets = np.zeros(len(headers) + 1, np.int32)
        return pa.ListArray.from_arrays(offsets, pa.array([], _HEADERS.value_type))
    try:
        return pa.array(headers, _HEADERS)
    except UnicodeError:
        return pa.array([[(_escaped(name), x) for name, x in some] for some in headers], _HEADERS)


def _escaped(name: str) -> str:
    return name.encode(errors="surrogateescape").decode(errors="backslashreplace")
