"""Decodes values as a table does, with a prepared registry and without a broker."""

import io

import fastavro
import pyarrow as pa
import pytest

from partitions.clients.tools import extras
from partitions.clients.tools.client_settings.registries import RegistrySettings
from partitions.clients.tools.tables.columns import Column
from partitions.clients.tools.tables.schemas import TopicSchemas
from partitions.clients.tools.target import Target

REFUSED = "refused"


def seeds(count):
    return pytest.mark.parametrize(
        "seeds", [range(count), pytest.param(range(count, 10 * count), marks=pytest.mark.soak)]
    )


def record(name, /, **fields):
    return {
        "type": "record",
        "name": name,
        "fields": [{"name": k, "type": v} for k, v in fields.items()],
    }


def avro(schema, value):
    fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
    return output.getvalue()


def framed(number, payload):
    return b"\0" + number.to_bytes(4) + payload


def require_ptars():
    if not extras.HAS_PTARS:
        pytest.skip("tables of Protobuf records need Python 3.14: ptars has no build for this one")


def publish(registry, schemas, subject="t-value", ids=None, **more):
    """Register the schemas as the versions of a subject. Their ids begin with 1."""
    if more.get("schemaType") == "PROTOBUF":
        require_ptars()
    ids = ids or range(1, len(schemas) + 1)
    for number, schema in zip(ids, schemas, strict=True):
        registry.add(subject, number, schema, **more)
    known, path = registry.responses, f"GET /subjects/{subject}/versions"
    known[path] = list(range(1, len(schemas) + 1))
    for version, number in enumerate(ids, 1):
        known[f"{path}/{version}"] = known[f"GET /schemas/ids/{number}"] | {"id": number}
    known[f"{path}/latest"] |= {"version": len(schemas)}


def target_of(registry):
    return Target((), 60, (), RegistrySettings((("", registry.url),) if registry else ()))


def decoded(values, registry=None, *, sample=None, given=None, field="value", headers=()):
    """The array and the errors. By default, all values are the sample."""
    schemas = TopicSchemas(target_of(registry), "t", field)
    column = Column(field, "auto", schemas, pa.struct(given) if given else pa.null())
    sample = values if sample is None else sample
    column.learn(pa.array(sample, pa.binary()), [headers] * len(sample))
    column.settle()
    found = column.decode(pa.array(values, pa.binary()), [headers] * len(values), keeps_on=True)
    array, errors = found.array, {row: each.cause for row, each in found.misfits.items()}
    array.validate(full=True)
    assert array.type == column.type
    return array, errors


def rows(*arguments, **options):
    array, errors = decoded(*arguments, **options)
    found = array.to_pylist(maps_as_pydicts="strict")
    return [REFUSED if row in errors else value for row, value in enumerate(found)]


def damaged(random, data):
    at, byte = random.randrange(len(data) + 1), random.choice([random.randbytes(1), b"\4", b"\n"])
    start, rest = data[:at], data[at:]
    ways = [start, data + byte, data + data, start + rest[1:], start + b"\xff" * 8 + rest]
    return random.choice([*ways, *[start + byte + rest[1:]] * 4])


def integer(random, bits):
    limit = 2 ** (bits - 1)
    return random.choice(
        [0, -limit, limit - 1, random.randrange(-limit, limit) >> random.randrange(bits)]
    )


def text(random):
    return "".join(random.choices('ab \n"\\}{é𝄞', k=random.choice([0, 1, 2, 5, 70])))


def comparable(value):
    """NaN equals itself in this form, and True is not 1."""
    if isinstance(value, dict):
        return {name: comparable(each) for name, each in value.items()}
    if isinstance(value, list):
        return list(map(comparable, value))
    return (str(value),) if isinstance(value, bool) or str(value) == "nan" else value
