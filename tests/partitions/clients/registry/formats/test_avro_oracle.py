"""Avro's verdicts agree with what fastavro reads.

fastavro applies the writer's logical type, and Avro for Java the reader's. So fastavro resolves
the schemas without logical types, and then shows each side's value by that side's logical type.
"""

import io
import re
from fractions import Fraction
from itertools import count, product
from random import Random

import fastavro
import pytest
from fastavro.read import SchemaResolutionError

from partitions.clients.registry.formats.avro_rules import AvroRules
from tests.kits.clients.schema_formats import reasons, record
from tests.partitions.clients.registry.formats.oracle import (
    SEEDS,
    Disagreement,
    Trial,
    require_agreement,
)

PLAIN = {
    "null": [None],
    "boolean": [True],
    "int": [5, 2**31 - 1, -(2**31)],
    "long": [5, 2**63 - 1, -(2**63)],
    "float": [0.5, 2.0**100],
    "double": [0.1, 1e300],
    "string": ["12.50", "größe"],
    "bytes": [b"12.50", b"\xff\xfe"],
}
DURATIONS = {"io.debezium.time.MicroDuration": 10**6, "io.debezium.time.NanoDuration": 10**9}
LATE = {
    "date": 2_932_896,
    "time-millis": 86_399_999,
    "time-micros": 86_399_999_999,
    "timestamp-millis": 253_402_300_799_999,
    "local-timestamp-millis": 253_402_300_799_999,
    "timestamp-micros": 253_402_300_799_999_999,
    "uuid": "7f9c24e5-0000-4000-8000-00000000000a",
    **dict.fromkeys(DURATIONS, 2**63 - 1),
}
REFUSED = {
    "a time becomes a float, although its range is small enough": lambda trial: (
        trial.kinds == {"TYPE_MISMATCH"}
        and re.search("date|time-micros|timestamp-millis", str(trial.old))
        and re.search("float|double", str(trial.new))
    ),
}
TIMES = ["time-micros", "timestamp-millis", "timestamp-micros", "local-timestamp-millis"]
SCALARS = [
    *PLAIN,
    *({"type": "int", "logicalType": name} for name in ("date", "time-millis")),
    *({"type": "long", "logicalType": name} for name in TIMES),
    *({"type": "long", "connect.name": name} for name in DURATIONS),
    {"type": "string", "logicalType": "uuid"},
    *(
        {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        for precision, scale in ((4, 2), (18, 2), (18, 4))
    ),
]
UNIONS = [["null", "int"], ["float", "long"], ["double", "long"], ["string", "bytes"]]
FIXED = [
    {"type": "fixed", "size": 8},
    {"type": "fixed", "size": 9},
    {"type": "fixed", "size": 8, "logicalType": "decimal", "precision": 18, "scale": 2},
]
HOLDERS = {
    type(None): ["null"],
    bool: ["boolean"],
    int: ["int", "long"],
    float: ["float", "double"],
    str: ["string", "enum"],
    bytes: ["bytes", "fixed"],
    list: ["array"],
    dict: ["record", "map"],
}


def kind_of(schema):
    return schema["type"] if isinstance(schema, dict) else schema


def label(schema):
    return isinstance(schema, dict) and (schema.get("logicalType") or schema.get("connect.name"))


def bare(schema):
    if isinstance(schema, dict):
        return {key: bare(value) for key, value in schema.items() if key != "logicalType"}
    return [bare(one) for one in schema] if isinstance(schema, list) else schema


class Schemas:
    def __init__(self, seed):
        self.random, self.names = Random(seed), (f"N{number}" for number in count())

    def any(self, depth):
        match self.random.randrange(8 if depth else 4):
            case 0 | 1:
                return self.random.choice(SCALARS)
            case 2:
                return self.random.choice(FIXED) | {"name": next(self.names)}
            case 3:
                return {"type": "enum", "name": next(self.names), "symbols": self.symbols()}
            case 4:
                return {"type": "array", "items": self.any(depth - 1)}
            case 5:
                return {"type": "map", "values": self.any(depth - 1)}
            case 6:
                return self.optional(self.any(depth - 1))
        return record(next(self.names), a=self.any(depth - 1), b=self.any(depth - 1))

    def symbols(self):
        return self.random.sample("ABC", self.random.randint(2, 3))

    def optional(self, schema):
        return schema if schema == "null" or isinstance(schema, list) else ["null", schema]

    def changed(self, schema):
        chance, kind = self.random.random(), kind_of(schema)
        if chance < 0.1:
            return self.optional(schema)
        if isinstance(schema, list):
            return schema[1] if chance < 0.3 else self.optional(self.changed(schema[1]))
        if chance < 0.25 and "name" in schema:
            aliases = self.random.choice([[], [schema["name"]]])
            return schema | {"name": next(self.names), "aliases": aliases}
        match kind:
            case "array" | "map":
                key = "items" if kind == "array" else "values"
                return schema | {key: self.changed(schema[key])}
            case "fixed":
                return self.random.choice(FIXED) | {"name": schema["name"]}
            case "enum":
                symbols = self.symbols()
                return (
                    schema
                    | {"symbols": symbols}
                    | ({"default": symbols[0]} if chance < 0.5 else {})
                )
            case "record":
                return schema | {"fields": self.changed_fields(*schema["fields"])}
        return self.random.choice(SCALARS)

    def changed_fields(self, first, second):
        return self.random.choice(
            [
                [second],
                [second, first],
                [first, second, {"name": "c", "type": "int"}],
                [first, second, {"name": "c", "type": "int", "default": 1}],
                [first | {"name": "c"}, second],
                [first | {"name": "c", "aliases": ["a"], "type": self.changed(first["type"])}],
                [first, second | {"type": self.changed(second["type"])}],
            ]
        )


def values(schema):
    """Return values of a schema without its logical types, with the extremes of each part."""
    if isinstance(schema, list):
        return [value for branch in schema for value in values(branch)]
    kind = kind_of(schema)
    if label(schema) == "decimal":
        numbers = (1250, 1 - 10 ** schema["precision"])
        return [number.to_bytes(8, signed=True) for number in numbers]
    if label(schema):
        return [LATE[label(schema)]]
    match kind:
        case "fixed":
            return [b"\x7f" * schema["size"]]
        case "enum":
            return schema["symbols"]
        case "array":
            return [[value] for value in values(schema["items"])]
        case "map":
            return [{"k": value} for value in values(schema["values"])]
        case "record":
            each = {one["name"]: values(one["type"]) for one in schema["fields"]}
            usual = {name: some[0] for name, some in each.items()}
            return [usual | {name: value} for name, some in each.items() for value in some]
    return PLAIN[kind]


def carried(value, writer, *readers):
    data = io.BytesIO()
    fastavro.schemaless_writer(data, bare(writer), value)
    return fastavro.schemaless_reader(io.BytesIO(data.getvalue()), *readers)


def branch_of(schema, value):
    if not isinstance(schema, list):
        return schema
    return next(one for one in schema if kind_of(one) in HOLDERS[type(value)])


def shown(schema, value):
    if label(schema) in DURATIONS:
        return "seconds", Fraction(value, DURATIONS[label(schema)])
    found = carried(value, schema, schema)
    return found.encode() if isinstance(found, str) else found


def is_kept(writer, written, reader, read):
    writer, reader = branch_of(writer, written), branch_of(reader, read)
    match kind_of(writer):
        case "array":
            return is_kept(writer["items"], written[0], reader["items"], read[0])
        case "map":
            return is_kept(writer["values"], written["k"], reader["values"], read["k"])
        case "enum":
            return read == written or written not in reader["symbols"]
        case "record":
            return all(
                is_kept(theirs["type"], written[theirs["name"]], ours["type"], read[ours["name"]])
                for theirs, ours in product(writer["fields"], reader["fields"])
                if theirs["name"] in (ours["name"], *ours.get("aliases", ()))
            )
    labels = label(writer), label(reader)
    if not all(labels) and "decimal" not in labels:  # One side only says what the same value is.
        writer, reader = (
            bare(one) if kind_of(one) == "fixed" else kind_of(one) for one in (writer, reader)
        )
    return shown(writer, written) == shown(reader, read)


def trial(old, new):
    def is_read(value):
        written = value
        if old in UNIONS:  # fastavro would write a long as the float before it.
            written = kind_of(branch_of(old, value)), value
        try:
            return is_kept(old, value, new, carried(written, old, bare(old), bare(new)))
        except SchemaResolutionError, ValueError, OverflowError:
            return False

    changed = [value for value in values(old) if not is_read(value)]
    return Trial(old, new, set(reasons("AVRO", old, new)), changed)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_pair_is_refused_if_and_only_if_a_value_changes(seed):
    schemas = Schemas(seed)
    pairs = list(product([*SCALARS, *UNIONS], repeat=2))
    pairs += [(old := schemas.any(2), schemas.changed(old)) for _ in range(600)]
    require_agreement((trial(*pair) for pair in pairs), refused=REFUSED, accepted={})


def test_a_mutant_that_ignores_logical_types_is_caught(monkeypatch):
    monkeypatch.setattr(AvroRules, "_meanings", lambda *_: [])
    with pytest.raises(Disagreement, match="kinds=set"):
        test_a_pair_is_refused_if_and_only_if_a_value_changes(0)
