"""Prints what Avro's readers and writers make of seeded values, most of them invalid.

`compiled_build.py` runs this in both builds, and compares.
"""

import json
from random import Random

from cli.terminal import exact_json
from partitions.clients.registry.formats import InvalidData
from tests.kits.clients.schema_formats import parsed, record

TYPES = [
    *("null", "boolean", "int", "long", "float", "double", "bytes", "string"),
    {"type": "fixed", "name": "F", "size": 1},
    {"type": "enum", "name": "E", "symbols": ["a", "NaN"]},
    {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2},
    {"type": "array", "items": ["null", "long"]},
    {"type": "map", "values": "double"},
    ["null", "float", "long", "string", record("Inner", a="int")],
    record("Node", a=("int", 1), b=(["null", "Node"], None)),
]
SCALARS = [
    *("null", "true", "0", "-1", "0.1", "1.50", "1e39", "1e400", "1.123456789012345678"),
    *(str(number) for number in (2**31, 2**53 + 1, 2**62, 2**63 - 1, -(2**63), 2**63, 10**400)),
    *map(json.dumps, ("", "a", "NaN", "é", "\ud800", "2026-03-01T00:00:00Z")),
]


def value(random):
    form = random.choice(("%s", "%s", "%s", "[%s]", '{"a": %s}', '{"b": %s}', '{"long": %s}'))
    return random.choice(SCALARS) if form == "%s" else form % value(random)


def show(name, function, *arguments):
    try:
        result = function(*arguments)
    except InvalidData as error:
        print(name, "raises", ascii(str(error)))
        return None
    print(name, "returns", ascii(result))
    return result


def decoded(schema, data):
    return exact_json.dumps(schema.decode(data).value)


def main(seeds):
    schemas = [parsed("AVRO", record(v=each)) for each in TYPES]
    for seed in range(5000 * seeds):
        random = Random(seed)
        schema, text = random.choice(schemas), f'{{"v": {value(random)}}}'
        if data := show("encoding", schema.encode, text.encode(), None, lambda x: print(ascii(x))):
            show("decoding", decoded, schema, data)
        noise = b"\xff" * random.choice((0, 0, 8, 9, 10)) + random.randbytes(random.randrange(9))
        show("decoding", decoded, schema, noise)
