"""Writes the types of all messages from the schemas: `python -m docs.generators.wire_stubs`.

The result is one stub per schema in `partitions/protocol/wire/stubs`. Only type checkers and
editors read them; the classes that run are built by `partitions.protocol.wire.messages`. A test
checks that the stubs are up to date.
"""

from pathlib import Path

from partitions.protocol.wire.schema import WireField, WireSchema, load_schema

_WIRE = Path(__file__).parents[2] / "partitions/protocol/wire"
STUBS = _WIRE / "stubs"
SCHEMAS = _WIRE / "schemas"
_NOTICE = "# Written by `python -m docs.generators.wire_stubs`; do not edit."
_PYTHON_TYPES = {
    "bool": "bool",
    "float64": "float",
    "uuid": "bytes",
    "bytes": "bytes",
    "string": "str",
}
"""Every other primitive is an integer."""


def generate() -> dict[str, str]:
    """The text of every stub by file name."""
    names = sorted(path.stem for path in SCHEMAS.rglob("*.json") if path.stem != "index")
    assert len(names) == len(set(names)), "two schemas have the same name"
    files = {f"{name}.pyi": _stub(load_schema(name)) for name in names}
    exports = [f"from . import {name} as {name}" for name in names]
    files["__init__.pyi"] = "\n".join([_NOTICE, *exports, ""])
    return files


def _stub(schema: WireSchema) -> str:
    bases = {schema.request: f"Request[{schema.response}]", schema.response: "Response"}
    lines = [
        f"{_NOTICE} Versions {schema.first}-{schema.last}.",
        "from collections.abc import Sequence",
        "from partitions.protocol.wire.messages import Message, Records, Request, Response",
    ]
    for struct, fields in schema.structs.items():
        base = bases.get(struct, "Message") if schema.response else "Message"
        lines.append(f"\nclass {struct}({base}):")
        lines += [f"    {_declaration(schema, field)}" for field in fields] or ["    pass"]
    return "\n".join([*lines, ""])


def _declaration(schema: WireSchema, field: WireField) -> str:
    """One field; a comment has its versions, unless all have it."""
    always = (field.first, field.last) == (schema.first, schema.last)
    nested = field.element in schema.structs
    kind = field.element if nested else _PYTHON_TYPES.get(field.element, "int")
    if field.type == "records":
        kind = "Records"
    elif field.is_array:
        kind = f"Sequence[{kind}] | None" if field.nullable else f"Sequence[{kind}]"
    elif nested and always and field.tag is None and not field.nullable:
        return f"{field.name}: {kind}"  # its default, None, cannot be encoded
    elif field.nullable or field.default is None:
        kind += " | None"
    versions = "" if always else f"  # {field.first}-{field.last}"
    return f"{field.name}: {kind} = ...{versions}"


def write() -> None:
    """Replace the stubs."""
    files = generate()
    for stale in STUBS.glob("*.pyi"):
        if stale.name not in files:
            stale.unlink()
    for name, text in files.items():
        (STUBS / name).write_text(text)


if __name__ == "__main__":
    write()
