"""Loads the schemas of the wire protocol from the JSON files in `schemas/`.

There is one file per API, and one per *data schema*, a struct that is embedded in a bytes field or
stored in a log. A file has every struct merged over all versions, and each field has its range of
versions. A field without `versions` is in all of them.

`docs.generators.wire_schemas` writes the files, except those in `schemas/coordinators` and
`schemas/quorate` (our own requests), which are written by hand. The files are trusted, unlike the
bytes that they describe.
"""

import json
import pkgutil
import struct
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from partitions.protocol.wire.apikeys import ApiKey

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
"""The `struct` codes of the types of fixed size, used big-endian."""

LENGTH_CODE = {"string": "h", "bytes": "i", "records": "i"}
"""The `struct` code of each type's length prefix in non-flexible versions."""

_IMPLICIT: dict[str, object] = {
    "bool": False,
    "float64": 0.0,
    "uuid": bytes(16),
    "string": "",
    "bytes": b"",
    "records": None,
}


class WireField(NamedTuple):
    """Describes one field of a wire struct, which exists in the versions `first` to `last`."""

    name: str
    type: str
    """The name of a primitive type or of a struct, with `[]` before it for an array."""
    first: int
    last: int
    nullable: tuple[int, int] | None
    """The first and last version in which the field may be null; None if it never may."""
    tag: int | None
    """None unless it is a tagged field (KIP-482)."""
    default: object
    about: str = ""
    """For APIs that quorate adds to Kafka's protocol, this is the field's description in the
    reference documentation."""

    @property
    def is_array(self) -> bool:
        """Return whether the field is an array, which `type` marks with a leading `[]`."""
        return self.type.startswith("[]")

    @property
    def element(self) -> str:
        """Return the type of the array's elements, or the field's own type if it is not an
        array."""
        return self.type.removeprefix("[]")

    def nullable_in(self, version: int) -> bool:
        """Return whether the field may be null in this version."""
        return self.nullable is not None and self.nullable[0] <= version <= self.nullable[1]


class WireSchema(NamedTuple):
    """An API's request and response in all versions, or a data schema, whose `key` is -1."""

    key: int
    name: str
    first: int
    last: int
    flexible: int
    """The first flexible version (KIP-482); above `last` if there is none."""
    request: str
    """The name of the request's struct, or of a data schema's main struct."""
    response: str
    structs: dict[str, tuple[WireField, ...]]
    stored: bool = False
    """Whether it describes records of the broker's internal logs, rather than network messages.

    Their decoders take `bytes`, and are more lenient: arrays have no size limit, a null in a
    non-nullable string becomes "", and bytes after the last known field are ignored.
    """
    about: str = ""
    """For APIs that quorate adds to Kafka's protocol, this is the API's description in the
    reference documentation."""

    def fields(self, struct: str, version: int) -> list[WireField]:
        """Return the fields that a struct has in `version`: first the untagged ones in wire order,
        then the tagged fields (KIP-482) by tag."""
        present = [f for f in self.structs[struct] if f.first <= version <= f.last]
        return sorted(present, key=lambda f: -1 if f.tag is None else f.tag)

    def least_bytes(self, kind: str, version: int) -> int:
        """Return the smallest encoded size of a value of type `kind`, which is at least one
        byte."""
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
    """Holds a Kafka API's name and range of versions. They come from an index file of all APIs, so
    that the API's full schema need not be loaded."""

    name: str
    first: int
    last: int
    flexible: int


def implicit_default(kind: str) -> object:
    """Return the default that Kafka's message format gives a field of this type without an explicit
    one."""
    if kind.startswith("[]"):
        return ()
    if kind in _IMPLICIT:
        return _IMPLICIT[kind]
    return 0 if kind in FIXED else None


def _read(name: str) -> dict[str, object]:
    data = pkgutil.get_data(__package__, f"schemas/{name}.json")
    if data is None:
        raise FileNotFoundError(
            f"partitions/protocol/wire/schemas/{name}.json is missing: reinstall"
        )
    loaded: dict[str, object] = json.loads(data)
    return loaded


def load_index() -> dict[int, ApiRange]:
    """Return the name and the versions of every API, by key in ascending order."""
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
    """Load a schema by its snake_case name, for example `list_offsets`. The result is cached."""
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
