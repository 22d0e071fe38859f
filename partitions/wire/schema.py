"""The schemas as values, read from the data files beside this module.

There is one file per API (and per data schema that is embedded in others' bytes fields). It has
every struct merged over all versions; each field has its range of versions. The files are written
by `docs.generators.wire_schemas`, those in `schemas/coordinators` and `schemas/quorate` (our own
requests) by hand. They are trusted, unlike the bytes they describe. A field without `versions` is
in all of them.
"""

from __future__ import annotations

import json
import pkgutil
import struct
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from partitions.wire.apikeys import ApiKey

FIXED = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "int64": "q",
    "float64": "d",
    "uuid": "16s",
}
"""Types of fixed size and their `struct` codes (big-endian)."""

LENGTH_CODE = {"string": "h", "bytes": "i", "records": "i"}
"""Types with a length before them and that length's `struct` code in inflexible versions."""

_IMPLICIT: dict[str, object] = {
    "bool": False,
    "float64": 0.0,
    "uuid": bytes(16),
    "string": "",
    "bytes": b"",
    "records": None,
}


class WireField(NamedTuple):
    """One field of a struct, over all versions."""

    name: str
    type: str
    """A primitive's name, a struct's name, or either with `[]` before it."""
    first: int
    last: int
    nullable: tuple[int, int] | None
    """First and last version in which null is a legal value."""
    tag: int | None
    """Tag number (KIP-482); None: an ordinary field."""
    default: object
    about: str = ""
    """Its meaning, for the manual of our own requests."""

    @property
    def is_array(self) -> bool:
        """True when `type` begins with `[]`."""
        return self.type.startswith("[]")

    @property
    def element(self) -> str:
        """The type without `[]`."""
        return self.type.removeprefix("[]")

    def nullable_in(self, version: int) -> bool:
        """May the value be null in `version`?"""
        return self.nullable is not None and self.nullable[0] <= version <= self.nullable[1]


class WireSchema(NamedTuple):
    """An API's request and response (or one data schema, whose `key` is -1)."""

    key: int
    name: str
    first: int
    last: int
    flexible: int
    """First flexible version (KIP-482); above `last` when there is none."""
    request: str
    """Name of the request's struct; of the only struct for a data schema."""
    response: str
    structs: dict[str, tuple[WireField, ...]]
    stored: bool = False
    """Records of our own logs, decoded from `bytes`. Arrays have no budget, a null string is empty
    unless it is nullable, and what follows the last known field is ignored."""
    about: str = ""
    """What one of our own requests does, for the manual."""

    def fields(self, struct: str, version: int) -> list[WireField]:
        """The struct's fields in `version`: ordinary ones in wire order, then by tag."""
        present = [f for f in self.structs[struct] if f.first <= version <= f.last]
        return sorted(present, key=lambda f: -1 if f.tag is None else f.tag)

    def least_bytes(self, kind: str, version: int) -> int:
        """The fewest bytes a value of type `kind` can take; at least one."""
        flexible = version >= self.flexible
        if kind in FIXED:
            return struct.calcsize(">" + FIXED[kind])
        if kind.startswith("[]"):
            return 1 if flexible else 4
        if kind in LENGTH_CODE:
            return 1 if flexible else struct.calcsize(">" + LENGTH_CODE[kind])
        total = 1 if flexible else 0
        for f in self.fields(kind, version):
            if f.tag is None:
                bare = f.type in self.structs and f.nullable_in(version)
                total += 1 if bare else self.least_bytes(f.type, version)
        return max(total, 1)


class ApiRange(NamedTuple):
    """An API's entry in the index, available without reading its schema."""

    name: str
    first: int
    last: int
    flexible: int


def implicit_default(kind: str) -> object:
    """The default of a field without an explicit one (Kafka's message format, "default values")."""
    if kind.startswith("[]"):
        return ()
    if kind in _IMPLICIT:
        return _IMPLICIT[kind]
    return 0 if kind in FIXED else None


def _read(name: str) -> dict[str, object]:
    data = pkgutil.get_data(__package__, f"schemas/{name}.json")
    if data is None:
        raise FileNotFoundError(f"partitions/wire/schemas/{name}.json is missing: reinstall")
    loaded: dict[str, object] = json.loads(data)
    return loaded


def load_index() -> dict[int, ApiRange]:
    """Every API by key, ascending."""
    rows = _read("index")["apis"]
    assert isinstance(rows, list)
    index = {key: ApiRange(name, *versions) for name, key, *versions in rows}
    for own in [load_schema(key.name.lower()) for key in ApiKey if key.is_own]:
        index[own.key] = ApiRange(own.name, own.first, own.last, own.flexible)
    return index


def _find(name: str) -> dict[str, object]:
    for folder in ("", "quorate/"):
        with suppress(FileNotFoundError):
            return _read(folder + name)
    return _read(f"coordinators/{name}")


@cache
def load_schema(name: str) -> WireSchema:
    """Read one schema by its snake_case name, for example `list_offsets`. Cached."""
    raw = _find(name)
    structs = raw.pop("structs")
    assert isinstance(structs, dict)
    always: dict[str, object] = {"versions": [raw["first"], raw["last"]]}
    fields = {
        struct: tuple(_field(always | row) for row in rows) for struct, rows in structs.items()
    }
    return WireSchema(structs=fields, **raw)  # type: ignore[arg-type]


def _field(row: dict[str, object]) -> WireField:
    kind, versions, null = row["type"], row["versions"], row.get("nullable")
    assert isinstance(kind, str)
    assert isinstance(versions, list)
    nullable = (null[0], null[1]) if isinstance(null, list) else None
    default = row["default"] if "default" in row else implicit_default(kind)
    tag = row.get("tag")
    assert tag is None or isinstance(tag, int)
    name, about = str(row["name"]), str(row.get("about", ""))
    return WireField(name, kind, versions[0], versions[1], nullable, tag, default, about)
