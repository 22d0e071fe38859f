"""What the tests of the formats share."""

import json

from partitions.clients.registry import formats


def parsed(schema_type: str, schema: object, **references: object) -> formats.ParsedSchema:
    text = schema if schema_type == "PROTOBUF" else json.dumps(schema)
    assert isinstance(text, str)
    return formats.parse(schema_type, text, {k: json.dumps(v) for k, v in references.items()})


def reasons(schema_type: str, old: object, new: object, **options: bool) -> list[str]:
    """The kinds of what breaks when the new schema reads data of the old one."""
    earlier = [(1, parsed(schema_type, old))]
    found = formats.check("BACKWARD", parsed(schema_type, new), earlier, **options)
    return [one.kind for one in found]


def record(name: str = "R", /, **fields: object) -> dict[str, object]:
    """An Avro record. A tuple is a field's type with its default."""
    return {
        "type": "record",
        "name": name,
        "fields": [
            {"name": key, "type": one[0], "default": one[1]}
            if isinstance(one, tuple)
            else {"name": key, "type": one}
            for key, one in fields.items()
        ],
    }
