"""Combines the schema versions and event types of a topic's keys or values into one Arrow type."""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from functools import reduce
from typing import Final

import pyarrow as pa

from partitions.clients.tools.tables.formats.arrow_types import Path
from partitions.clients.tools.tables.formats.merging import extended, merged
from partitions.clients.tools.tables.formats.resolution import (
    VersionPart,
    connected,
    resolve,
    short_name,
)
from partitions.clients.tools.tables.formats.selection import Selection
from partitions.clients.tools.tables.formats.steps import (
    SAME,
    AsField,
    ConversionStep,
    Fill,
    KeepInteger,
    Symbols,
    chain,
    nested_steps,
)
from partitions.clients.tools.tables.schemas import SchemaHistory, SchemaVersion

VALUE: Final = "_value"
"""A value without fields, such as a number or a text, goes into the column with this name."""
_NO_VALUES: Final = pa.array([], pa.binary())


class TableLayout:
    """Says how the records of each schema version of a topic are mapped to the table's common
    columns.

    For each version it has the conversion to apply, and the event type (the name of the Avro record
    or Protobuf message). It depends only on the schemas, never on values.
    """

    def __init__(self, history: SchemaHistory) -> None:
        self._history, self.unwritten = history, history.unwritten
        versions = [*history.written, *history.unwritten]
        keys = {each: list(_keys(each, each in history.of_subject)) for each in versions}
        numbers = connected(keys.values())
        families = {each: numbers[keys[each][0]] for each in versions}

        binary = [each for each in versions if each.format != "JSON"]
        parts = [VersionPart(x.decoder.shape, families[x], x in history.written) for x in binary]
        self.steps: dict[SchemaVersion, ConversionStep] = dict.fromkeys(versions, SAME)
        self.steps.update(zip(binary, resolve(parts), strict=True))
        self.has_messages_as_json = False
        """True if the topic mixes Protobuf messages whose fields become table columns with ones
        that can only be given as JSON, in the column `_value`."""
        self._keep_fields_as_columns(binary)

        newest = {families[each]: each.decoder.shape.names for each in reversed(history.written)}
        self.event_types = {x: next(iter(newest[families[x]]), None) for x in history.written}
        self.has_event_types = len(set(self.event_types.values()) - {None}) > 1

    def _keep_fields_as_columns(self, binary: list[SchemaVersion]) -> None:
        """Put the values of schemas without fields, such as a plain number or string, into the
        column `_value`, if the topic's other schemas have fields.

        Otherwise the only type that holds both would be JSON, and the fields would not become
        columns.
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
        """Return one Arrow type that holds the values of all of the topic's schema versions. Its
        fields are in the order of the table's columns.

        `observed` has the type that the sampled records showed for each version.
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
        """Return the paths of the Protobuf integer fields whose type in the newest schema version
        cannot hold all values of an older version. Such values are kept as written, instead of
        being wrapped."""
        found = (each for x in self._history.written for each in nested_steps(self.steps[x]))
        return {path for path, step in found if isinstance(step, KeepInteger)}

    def defaults(
        self, versions: Iterable[SchemaVersion]
    ) -> dict[tuple[SchemaVersion, Path], object]:
        """Return what the newest written version fills in for absent fields and unknown symbols."""
        return {
            (version, path): step
            for version in versions
            for path, step in nested_steps(self.steps[version])
            if isinstance(step, Fill) or (isinstance(step, Symbols) and version.format == "AVRO")
        }

    def changes(self, earlier: TableLayout, selection: Selection) -> bool:
        """Return whether this mapping from schema versions to table columns would decode any record
        differently from `earlier`, a mapping that was made from fewer schema versions. Only the
        fields in `selection` count."""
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
    """Yield the names by which a schema version is recognized as describing a certain event type.
    Versions that have a name in common are treated as versions of the same type.

    If the version belongs to the topic's own subject (`is_of_subject`), Avro namespaces and JSON
    Schema titles may differ between such versions.
    """
    shape = version.decoder.shape
    branches = [each.shape for each in shape.fields] if shape.kind == "union" else []
    names = [name for each in (shape, *branches) for name in each.names]
    yield from ((version.format, name) for name in [*names, *([] if shape.names else [None])])
    if is_of_subject and version.format == "AVRO":
        yield from (("short name", short_name(name)) for name in names)
    if is_of_subject and version.format == "JSON":
        yield "subject"
