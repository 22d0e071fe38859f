"""Runs a query in DuckDB, inside this process, with the topics that it names as tables."""

import re
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import wait
from dataclasses import replace
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any, Final, Protocol

import duckdb
import pyarrow as pa

from partitions.clients.kafka import Client
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.admin.open_transactions import held_back_failure
from partitions.clients.tools.admin.topic_partitions import TopicAndPartition, why_unlisted
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed
from partitions.clients.tools.notices import ProgressReporter, note
from partitions.clients.tools.tables import json_fields
from partitions.clients.tools.tables.formats.arrow_types import (
    TypeTag,
    folded,
    settled,
    tagged,
    with_leaves,
)
from partitions.clients.tools.tables.formats.merging import alike
from partitions.clients.tools.tables.formats.selection import selected
from partitions.clients.tools.tables.options import SampleTooSmall, TableOptions
from partitions.clients.tools.tables.table import OF_ERRORS, TopicTable
from partitions.clients.tools.tables.usage import ColumnUsage, usage_of
from partitions.clients.tools.target import Target
from partitions.clients.tools.threads import CHECK_S, started

STOP_S: Final = 1.0
_SETTINGS: Final[dict[str, Any]] = {
    "autoinstall_known_extensions": False,
    "autoload_known_extensions": False,
    "python_enable_replacements": False,
}
_QUERIES: Final = ("SELECT", "MULTI")
"""The types of SQL statement that are accepted as queries. DuckDB also classifies DESCRIBE and
SUMMARIZE as SELECT, and PIVOT as MULTI."""
_NO_TABLE: Final = re.compile(r"Table with name ([\w.-]+) does not exist!")
_MISTAKES: Final = (duckdb.ParserException, duckdb.BinderException, duckdb.CatalogException)
_NEEDS_QUOTES: Final = "a topic with . or - in its name needs double quotes"
_NEEDS_KEEP: Final = "_error, _raw_key and _raw_value are columns only with --errors keep"


class Writer(Protocol):
    """A function that outputs an SQL query's result. It must call `on_print` before it writes
    anything that cannot be taken back, such as text on stdout.

    Until then, the query may be restarted with better column types, and the function called again.
    """

    def __call__(
        self, result: duckdb.DuckDBPyRelation, *, on_print: Callable[[], None]
    ) -> None: ...


def run_query(
    text: str,
    target: Target,
    options: TableOptions,
    schemas: Mapping[str, str],
    write: Writer,
    check: Callable[[], object],
) -> None:
    """Run the SQL query `text` on the cluster's topics, and pass its result to `write`.

    `schemas` maps topics to column definitions in SQL. The query runs in another thread, while this
    one reports progress and keeps calling `check`, which can cancel the query by raising.
    """
    try:
        folder = TemporaryDirectory(prefix="quorate-sql-")
    except OSError as error:
        raise PreconditionFailed(
            f"cannot create a temporary folder for what does not fit in memory: {error.strerror}",
            "set TMPDIR to a writable folder",
        ) from error
    with folder as spill:
        database = duckdb.connect(config=_SETTINGS | {"temp_directory": spill})
        query, progress = _Query(database, target, options, schemas), ProgressReporter("records")
        running = started(lambda: query.run(text, write))
        try:
            while not wait([running], CHECK_S).done:
                check()
                progress.look(query.fetched)
            running.result()
        finally:
            query.stopped.set()
            database.interrupt()
            if wait([running], STOP_S).done:
                database.close()


class _Table(TopicTable):
    """A `TopicTable` that notes how far DuckDB has read it, and the exception that ended the read.
    DuckDB itself only passes on the exception's text."""

    failure: Failed | None = None
    is_begun = is_finished = False

    def __iter__(self) -> Iterator[pa.RecordBatch]:
        self.is_begun = True
        try:
            yield from super().__iter__()
        except Failed as error:
            self.failure = error
            raise
        self.is_finished = True

    def may_depend_on_sample(self, usage: ColumnUsage) -> bool:
        """Return whether the answer so far could differ if all records had decided the columns.

        A record that contradicts the sample only shows when it is read. DuckDB stops early for a
        LIMIT, and reads nothing if the types already answer a filter.
        """
        if usage.absent_from(self.outline):
            return not self.is_finished or self.has_outgrown_sample
        return not self.is_begun and bool(selected(self.outline, usage.computed).num_fields)


class _NeedsAllRecords(Exception):
    """An SQL query has to restart with its columns inferred from all of a topic's records, because
    the few records that were examined first do not show the columns that it needs."""


class _NeedsAllColumns(Exception):
    """An SQL query has to restart with all columns decoded, because it uses a column that the
    analysis of its text did not detect."""


class _Query:
    def __init__(
        self,
        database: duckdb.DuckDBPyConnection,
        target: Target,
        options: TableOptions,
        schemas: Mapping[str, str],
    ) -> None:
        self._database, self._target = database, target
        self._options, self._schemas = options, schemas
        self._tables: list[_Table] = []
        self._listed: set[str] = set()
        self._warned: set[str] = set()
        self._is_final = self._lacks_errors = False
        self.fetched = 0
        self.stopped = threading.Event()

    def run(self, text: str, write: Writer) -> None:
        try:
            self._database.sql("set TimeZone = 'UTC'")
            self._database.sql("set enable_progress_bar = false")
            statements = self._database.extract_statements(text)
            if len(statements) != 1 or statements[0].type.name not in _QUERIES:
                raise Invalid("give one query, such as SELECT or DESCRIBE; topics are only read")
            usage = usage_of(self._database, text)
            names_errors = any(folded(path[0]) in OF_ERRORS for path in usage.paths if path)
            self._lacks_errors = names_errors and self._options.errors != "keep"
            topics = self._topics(usage)
            if unused := self._schemas.keys() - topics:
                raise Invalid(f"--schema names {min(unused)}, but the query has no such topic")
            while True:  # Each of the two causes occurs at most once.
                try:
                    return self._attempt(text, usage, topics, write)
                except _NeedsAllRecords:
                    note("quorate: the sample may be too small: retrying with --sample 0")
                    self._options = replace(self._options, sample=0)
                except _NeedsAllColumns:
                    usage = replace(usage, selection=None)
        except duckdb.Error as error:
            raise self._failure(error) from None

    def _attempt(self, text: str, usage: ColumnUsage, topics: list[str], write: Writer) -> None:
        self._tables = [self._table(topic, usage) for topic in topics]
        sampled = [each for each in self._tables if not each.is_sample_whole]
        if any(usage.needs_unknown_type(each.outline) for each in sampled):
            raise _NeedsAllRecords
        spellings = [name for each in self._tables for name in each.column_names]
        for table in sampled:
            absent = {name for name, *_ in usage.absent_from(table.outline)}
            # SQL ignores case, but the JSON parser has to be told each spelling.
            table.watch_for(absent | {x for x in spellings if folded(x) in map(folded, absent)})
        for table in self._tables:
            json_fields.require_numbers(table.topic, table.outline, usage.computed)
            self._database.register(table.topic, table)
        try:
            result = self._database.sql(text)
        except duckdb.BinderException:
            if sampled:
                raise _NeedsAllRecords from None
            for sentence in filter(None, (x.unreadable(even_some=True) for x in self._tables)):
                self._warn(sentence)  # These values may have a missing field.
            self._warn_of_columns(usage)
            if usage.selection is None:
                raise
            self._bind_to_all_columns(text)
            raise _NeedsAllColumns from None
        self._warn_of_columns(usage)
        commit = partial(self._commit, sampled, usage)
        try:
            write(result, on_print=commit)
        except duckdb.Error:
            if not self._is_final and any(isinstance(x.failure, SampleTooSmall) for x in sampled):
                raise _NeedsAllRecords from None
            raise
        commit()  # A file is written without printing.
        if ends := self._held_back():
            raise held_back_failure(ends)

    def _held_back(self) -> dict[TopicAndPartition, int]:
        return {at: end for table in self._tables for at, end in table.held_back.items()}

    def _commit(self, sampled: list[_Table], usage: ColumnUsage) -> None:
        """Take the last chance to start again, before the user sees any of the result."""
        if not self._is_final and any(each.may_depend_on_sample(usage) for each in sampled):
            raise _NeedsAllRecords
        self._is_final = True

    def _bind_to_all_columns(self, text: str) -> None:
        """Have DuckDB resolve the SQL query `text` against empty tables that have all of the
        topics' columns, so that its error for a misspelled column can suggest the right name."""
        for table in self._tables:
            empty = pa.Table.from_batches([], pa.schema(settled(table.outline)))
            self._database.register(table.topic, empty)
        self._database.sql(text)

    def _topics(self, usage: ColumnUsage) -> list[str]:
        listed = {each.name or "" for each in connecting.run(self._target, Client.metadata).topics}
        self._listed = listed
        inexact = {name.lower() for name in usage.tables - listed}
        topics = sorted(x for x in listed if x in usage.tables or x.lower() in inexact)
        if duplicates := ", ".join(alike(topics)):
            raise Invalid(
                f"SQL cannot tell the topics {duplicates} apart: they differ only in case"
            )
        for name, last in usage.qualified.items():  # DuckDB has the schemas `main` and `temp`.
            if name.lower() in map(str.lower, listed):
                raise Invalid(f'write the topic {name} as "{name}"', _NEEDS_QUOTES)
            if last.lower() in map(str.lower, topics):
                self._warn(f"{name} can only mean the topic {last}; {_NEEDS_QUOTES}")
        return topics

    def _table(self, topic: str, usage: ColumnUsage) -> _Table:
        options = self._options
        if columns := self._schemas.get(topic):
            empty = self._database.sql(f"select unnest(null::struct({columns}))")
            fields = zip(empty.to_arrow_table().schema, map(str, empty.types), strict=True)
            schema = {
                x.name: pa.json_() if kind == "JSON" else with_leaves(x.type, _without_unit)
                for x, kind in fields
            }
            options = replace(options, schema=schema)
        table = _Table(
            self._target,
            topic,
            options,
            self._on_poll,
            selection=usage.selection,
            for_sql=True,
            warn=self._warn,
        )
        if table.held_back:  # The query fails anyway, so other topics and restarts need not wait.
            self._target = replace(self._target, patience_s=0)
        if sentence := table.unreadable():
            if options.errors != "keep":
                raise Failed(
                    sentence, "--errors keep shows each cause, and --value-format bytes the data"
                )
            self._warn(sentence)
        return table

    def _warn_of_columns(self, usage: ColumnUsage) -> None:
        for table in self._tables:
            for sentence in table.cautions(usage.selection):
                self._warn(sentence)

    def _warn(self, sentence: str) -> None:
        if sentence not in self._warned:
            self._warned.add(sentence)
            note(f"quorate: warning: {sentence}")

    def _on_poll(self, count: int) -> None:
        self.fetched += count
        if self.stopped.is_set():
            raise Failed("the query was cancelled")

    def _failure(self, error: Exception) -> Failed:
        for table in self._tables:
            if table.failure:
                return table.failure
        if isinstance(error, duckdb.BinderException) and (ends := self._held_back()):
            return held_back_failure(ends)  # The missing records may have the unknown column.
        if missing := _NO_TABLE.search(str(error)):
            if missing[1] in self._listed:
                return Invalid(
                    f"the topic {missing[1]} exists, but the query has to name it directly",
                    f'write from "{missing[1]}", without query() or query_table()',
                )
            return connecting.run(self._target, why_unlisted, missing[1])
        reason = " ".join(str(error).partition("\n\nLINE ")[0].split())
        advice = _NEEDS_QUOTES if 'near "-"' in reason or "because schema" in reason else ""
        if self._lacks_errors and isinstance(error, duckdb.BinderException):
            advice = advice or _NEEDS_KEEP
        return (Invalid if isinstance(error, _MISTAKES) else Failed)(reason, advice)


def _without_unit(kind: pa.DataType) -> pa.DataType:
    """Mark a timestamp type that the user has declared as SQL's `timestamp` or `timestamptz` with
    the tag NO_UNIT, and return other types unchanged.

    Arrow gives these the unit microseconds, but the user did not say that numbers in the records
    have that unit.
    """
    is_plain = pa.types.is_timestamp(kind) and kind.unit == "us"
    return tagged(kind, TypeTag.NO_UNIT) if is_plain else kind
