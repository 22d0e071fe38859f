"""Combines the schema versions and event types of a topic's keys or values into one Arrow type."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping
from functools import reduce
from typing import Final

import pyarrow as pa

from partitions.tools.tables.formats.arrow_types import Path
from partitions.tools.tables.formats.merging import extended, merged
from partitions.tools.tables.formats.resolution import VersionPart, connected, resolve, short_name
from partitions.tools.tables.formats.selection import Selection
from partitions.tools.tables.formats.steps import (
    SAME,
    AsField,
    ConversionStep,
    chain,
    kept_integers,
)
from partitions.tools.tables.schemas import SchemaHistory, SchemaVersion

VALUE: Final = "_value"
"""A value without fields, such as a number or a text, goes into the column with this name."""
_NO_VALUES: Final = pa.array([], pa.binary())


class TableLayout:
    """Holds each schema version's conversion step and event type (its record's or message's name).

    The layout depends only on the schemas, never on values.
    """

    def __init__(self, history: SchemaHistory) -> None:
        self._history = history
        versions = [*history.written, *history.unwritten]
        keys = {each: list(_keys(each, each in history.of_subject)) for each in versions}
        numbers = connected(keys.values())
        families = {each: numbers[keys[each][0]] for each in versions}

        binary = [each for each in versions if each.format != "JSON"]
        parts = [VersionPart(x.decoder.shape, families[x], x in history.written) for x in binary]
        self.steps: dict[SchemaVersion, ConversionStep] = dict.fromkeys(versions, SAME)
        self.steps.update(zip(binary, resolve(parts), strict=True))
        self.has_messages_as_json = False
        """True if some Protobuf messages are JSON in `_value`, while others have their fields as
        columns."""
        self._keep_fields_as_columns(binary)

        newest = {families[each]: each.decoder.shape.names for each in reversed(history.written)}
        self.event_types = {x: next(iter(newest[families[x]]), None) for x in history.written}
        self.has_event_types = len(set(self.event_types.values()) - {None}) > 1

    def _keep_fields_as_columns(self, binary: list[SchemaVersion]) -> None:
        """Move values without fields into `_value`, if other versions are records.

        Otherwise one plain number or text among the records would turn them all into JSON.
        """
        with_fields = {
            each
            for each in self._history.written
            if each.id is None or pa.types.is_struct(self.steps[each].type(each.decoder.shape.type))
        }
        for each in binary:
            if with_fields and each in self._history.written and each not in with_fields:
                self.steps[each] = chain(self.steps[each], AsField(VALUE))
                self.has_messages_as_json |= each.decoder.shape.kind == "json"

    def type(self, observed: Mapping[SchemaVersion, pa.DataType]) -> pa.DataType:
        """Return the Arrow type that holds the types `observed` in each sampled schema version.

        Its fields are in the order of the table's columns.
        """
        unwritten = [
            self.steps[each].type(each.decoder.type_of(_NO_VALUES))
            for each in reversed(self._history.unwritten)
        ]
        if not observed:
            return reduce(merged, unwritten, pa.null())
        written = (self.steps[each].type(kind) for each, kind in observed.items())
        return reduce(extended, unwritten, reduce(merged, written))

    def kept_integers(self) -> set[Path]:
        """Return the paths of fields whose newest integer type is too narrow for an older
        version's."""
        return {path for x in self._history.written for path in kept_integers(self.steps[x])}

    def changes(self, earlier: TableLayout, selection: Selection) -> bool:
        """Return whether this layout reads a version's selected fields differently from
        `earlier`."""
        if selection is None and self.has_event_types != earlier.has_event_types:
            return True
        if selection != {} and self.has_messages_as_json != earlier.has_messages_as_json:
            return True
        return any(
            self.steps[each].only(selection) != earlier.steps[each].only(selection)
            or (earlier.has_event_types and self.event_types[each] != name)
            for each, name in earlier.event_types.items()
        )


def _keys(version: SchemaVersion, is_of_subject: bool) -> Iterator[Hashable]:
    """Yield the keys that identify a version's event type. Versions that share one are grouped.

    Within a subject, Avro ignores namespaces, and the title of a JSON Schema can change.
    """
    shape = version.decoder.shape
    branches = [each.shape for each in shape.fields] if shape.kind == "union" else []
    names = [name for each in (shape, *branches) for name in each.names]
    yield from ((version.format, name) for name in [*names, *([] if shape.names else [None])])
    if is_of_subject and version.format == "AVRO":
        yield from (("short name", short_name(name)) for name in names)
    if is_of_subject and version.format == "JSON":
        yield "subject"
