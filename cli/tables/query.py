"""Runs a query in DuckDB, inside this process, with the topics that it names as tables."""

from __future__ import annotations

import json
import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import wait
from dataclasses import replace
from tempfile import TemporaryDirectory
from typing import Any, Final

import duckdb
import pyarrow as pa

from cli.errors import Failed, Invalid
from cli.kafka import connecting
from cli.kafka.topic_partitions import why_unlisted
from cli.tables.options import Options
from cli.tables.table import TopicTable
from cli.target import Target
from cli.terminal.interrupts import Interrupts
from cli.terminal.output import note
from cli.terminal.progress import CHECK_S, Progress, started
from partitions.client import Client

STOP_S: Final = 1.0
_SETTINGS: Final[dict[str, Any]] = {
    "autoinstall_known_extensions": False,
    "autoload_known_extensions": False,
    "python_enable_replacements": False,
}
_QUERIES: Final = ("SELECT", "MULTI")
"""DuckDB counts DESCRIBE and SUMMARIZE as the first kind of statement, and PIVOT as the second."""
_NO_TABLE: Final = re.compile(r"Table with name ([\w.-]+) does not exist!")
_MISTAKES: Final = (duckdb.ParserException, duckdb.BinderException, duckdb.CatalogException)

Writer = Callable[[duckdb.DuckDBPyRelation], None]


def run_query(
    text: str, target: Target, options: Options, schemas: Mapping[str, str], write: Writer
) -> None:
    """`schemas` has columns in SQL by topic. This thread only shows progress, and takes signals."""
    with Interrupts() as interrupts, TemporaryDirectory(prefix="quorate-sql-") as spill:
        database = duckdb.connect(config=_SETTINGS | {"temp_directory": spill})
        query, progress = _Query(database, target, options, schemas), Progress("records")
        running = started(lambda: query.run(text, write))
        try:
            while not wait([running], CHECK_S).done:
                interrupts.check()
                progress.look(query.fetched)
            running.result()
        finally:
            query.stopped.set()
            database.interrupt()
            if wait([running], STOP_S).done:
                database.close()


class _Table(TopicTable):
    """Keeps its failure, of which DuckDB passes on only a traceback as text."""

    failure: Failed | None = None

    def __iter__(self) -> Iterator[pa.RecordBatch]:
        try:
            yield from super().__iter__()
        except Failed as error:
            self.failure = error
            raise


class _Query:
    def __init__(
        self,
        database: duckdb.DuckDBPyConnection,
        target: Target,
        options: Options,
        schemas: Mapping[str, str],
    ) -> None:
        self._database, self._target = database, target
        self._options, self._schemas = options, schemas
        self._tables: list[_Table] = []
        self.fetched = 0
        self.stopped = threading.Event()

    def run(self, text: str, write: Writer) -> None:
        try:
            self._database.sql("set TimeZone = 'UTC'")
            self._database.sql("set enable_progress_bar = false")
            statements = self._database.extract_statements(text)
            if len(statements) != 1 or statements[0].type.name not in _QUERIES:
                raise Invalid("give one query, such as SELECT or DESCRIBE; topics are only read")
            topics = self._topics(self._table_names(text))
            if unused := self._schemas.keys() - topics:
                raise Invalid(f"--schema names {min(unused)}, which is no topic of the query")
            for topic in topics:
                self._register(topic)
            write(self._database.sql(text))
        except duckdb.Error as error:
            raise self._failure(error) from None

    def _table_names(self, text: str) -> set[str]:
        names = set()

        def collect(node: dict[str, Any]) -> dict[str, Any]:
            if node.get("type") == "BASE_TABLE":
                names.add(node["table_name"])
            elif node.get("type") == "SHOW_REF" and not node.get("query"):
                raise Invalid("each topic is a table, and `quorate topic list` shows them")
            return node

        [(tree,)] = self._database.execute("select json_serialize_sql(?)", [text]).fetchall()
        if json.loads(tree, object_hook=collect)["error"]:  # DuckDB gives no tree of a PIVOT.
            return set(re.findall(r"[\w.-]+", text))
        return names

    def _topics(self, names: set[str]) -> list[str]:
        listed = {each.name or "" for each in connecting.run(self._target, Client.metadata).topics}
        inexact = {name.lower() for name in names - listed}
        topics = sorted(each for each in listed if each in names or each.lower() in inexact)
        if alike := _alike(topics):
            raise Invalid(f"SQL cannot tell the topics {alike} apart: they differ only in case")
        return topics

    def _register(self, topic: str) -> None:
        options = self._options
        if columns := self._schemas.get(topic):
            empty = self._database.sql(f"select unnest(null::struct({columns}))")
            fields = zip(empty.to_arrow_table().schema, map(str, empty.types), strict=True)
            schema = {x.name: pa.json_() if kind == "JSON" else x.type for x, kind in fields}
            options = replace(options, schema=schema)
        table = _Table(self._target, topic, options, self._on_poll)
        if alike := _alike(table.schema.names):
            note(
                f"quorate: warning: the fields {alike} of {topic} differ only in case, so later "
                "ones get a suffix such as _1; DESCRIBE shows it"
            )
        self._tables.append(table)
        self._database.register(topic, table)

    def _on_poll(self, count: int) -> None:
        self.fetched += count
        if self.stopped.is_set():
            raise Failed("the query has ended")

    def _failure(self, error: Exception) -> Failed:
        for table in self._tables:
            if table.failure:
                return table.failure
        if missing := _NO_TABLE.search(str(error)):
            return connecting.run(self._target, why_unlisted, missing[1])
        reason = " ".join(str(error).partition("\n\nLINE ")[0].split())
        needs_quotes = 'near "-"' in reason or "because schema" in reason
        advice = "a topic with . or - in its name needs double quotes" if needs_quotes else ""
        return (Invalid if isinstance(error, _MISTAKES) else Failed)(reason, advice)


def _alike(names: list[str]) -> str:
    counts = Counter(name.lower() for name in names)
    return ", ".join(name for name in names if counts[name.lower()] > 1)
