"""`produce`, `apply` and `schema` agree with a real registry and with Confluent's serializers."""

import base64
import json
import subprocess
from contextlib import closing
from random import Random
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    dual_schema_id_deserializer,
    header_schema_id_serializer,
    prefix_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.schema_registry.serde import SchemaId
from confluent_kafka.serialization import SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message_factory import GetMessageClass

from partitions.clients.registry import formats
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import registry_of
from raftlog import launcher
from tests.kits.clients.schema_formats import record
from tests.kits.clients.tables import integer, target_of, text
from tests.kits.soak import guards

pytestmark = pytest.mark.live

PATIENCE_S = 60
NAMES = ["Deposit", "Withdrawal", "Fee"]
FIELDS = ("key", "value")
BY_TOPIC = {"subject.name.strategy.type": "TOPIC"}


@pytest.fixture(scope="module")
def dev():
    words = ("dev", "-n1", "-p0", "--unsafe-no-fsync", "--registry", "--stop-with-stdin", "-ojson")
    with subprocess.Popen(
        launcher.quorate(*words), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        ready = json.loads(process.stdout.readline())
        found = SimpleNamespace(bootstrap=ready["bootstrap"], url=ready["schema_registry"])
        found.client = RegistryClient(registry_of(target_of(found)))
        yield found


@pytest.fixture
def run(dev, quorate, monkeypatch):
    monkeypatch.setenv("QUORATE_BOOTSTRAP", dev.bootstrap)
    monkeypatch.setenv("QUORATE_SCHEMA_REGISTRY", dev.url)
    return lambda *words, **more: quorate(*words, f"--timeout={PATIENCE_S}", **more)


class EventType:
    """A version of a type. All have the same fields, so that any of them would take any value."""

    def __init__(self, random, kind, name, version):
        self.kind = kind
        self.name = name
        if kind == "AVRO":
            added = {f"v{n}": ("int", 0) for n in range(version)}
            self.text = json.dumps(record(name, who="string", n="long", **added))
        elif kind == "JSON":
            self.text = json.dumps({"title": name, "type": "object", "description": str(version)})
        else:
            names = sorted({name, random.choice(NAMES)}, reverse=bool(version))
            messages = (f"message {each} {{ string who = 1; int64 n = 2; }}" for each in names)
            self.text = 'syntax = "proto3";' + "".join(messages)
            self.message = GetMessageClass(formats.parse(kind, self.text).descriptor(name))

    def serialized(self, client, value, context, framing):
        conf = BY_TOPIC | {"schema.id.serializer": framing}
        if self.kind == "PROTOBUF":
            return ProtobufSerializer(self.message, client, conf)(self.message(**value), context)
        if self.kind == "AVRO":
            return AvroSerializer(client, self.text, conf=conf)(value, context)
        return JSONSerializer(self.text, client, conf=conf)(value, context)

    def deserialized(self, client, data, context):
        """The type's name and the fields, as Confluent's library finds them."""
        named = SchemaId(self.kind)
        dual_schema_id_deserializer(data, context, named)
        if named.guid:
            schema = client.get_schema_by_guid(str(named.guid), fmt="serialized").schema_str
        else:
            schema = client.get_schema(named.id, fmt="serialized").schema_str
        if self.kind == "PROTOBUF":
            message = ProtobufDeserializer(self.message, BY_TOPIC)(data, context)
            file = FileDescriptorProto.FromString(base64.b64decode(schema))
            return file.message_type[named.message_indexes[0]].name, message.who, message.n
        if self.kind == "AVRO":
            value = AvroDeserializer(client, conf=BY_TOPIC)(data, context)
        else:
            value = JSONDeserializer(None, schema_registry_client=client, conf=BY_TOPIC)(
                data, context
            )
        return (
            json.loads(schema)["name" if self.kind == "AVRO" else "title"],
            value["who"],
            value["n"],
        )


@pytest.mark.parametrize("seed", guards(3, range(12)))
def test_a_copy_of_decoded_records_has_their_types_and_fields(dev, run, seed):
    random = Random(seed)
    source = f"source{seed}"
    copy = f"copy{seed}"
    other_url = f"{dev.url}/contexts/.other{seed}"  # It has the same ids for other schemas.
    types = {}
    with SchemaRegistryClient({"url": other_url}) as client:
        for field, turn in (("key", seed), ("value", seed + 1 + seed // 3)):
            kind = formats.TYPES[turn % 3]
            types[field] = [
                EventType(random, kind, name, n) for n in (0, 1) for name in random.sample(NAMES, 3)
            ]
            dev.client.set_level(f"{source}-{field}", "NONE")
            client.set_compatibility(f"{copy}-{field}", "NONE")
            for each in types[field]:
                client.register_schema(f"{copy}-{field}", Schema(each.text, kind))
    for topic in (source, copy):
        assert run("topic", "create", topic, "--partitions=1").code == 0

    settings = {"bootstrap.servers": dev.bootstrap, "log_level": 0}
    producer = Producer(settings | {"enable.idempotence": True})
    originals = []
    with SchemaRegistryClient({"url": dev.url}) as client:
        for _ in range(20):
            headers = [("trace", b"1")]
            data = {}
            drawn = {}
            for field in FIELDS:
                event = random.choice(types[field])
                # Confluent reads no value of under six bytes, even if its id is in a header.
                value = {"who": f"account {text(random)}", "n": integer(random, 64)}
                framing = random.choice([header_schema_id_serializer, prefix_schema_id_serializer])
                data[field] = event.serialized(
                    client, value, SerializationContext(source, field, headers), framing
                )
                drawn[field] = event, value
            producer.produce(source, headers=headers, **data)
            originals.append((drawn, headers))
    assert producer.flush(PATIENCE_S) == 0

    lines = run("consume", source, "--until-end", "--decode", "-ojson").out.encode()
    options = ("--input=json", "--key-schema=latest", "--value-schema=latest")
    result = run("produce", copy, *options, f"--schema-registry={other_url}", stdin=lines)
    assert result.code == 0 and "warning" not in result.err, result.err

    with closing(Consumer(settings | {"group.id": copy, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(copy, 0, 0)])
        copies = consumer.consume(len(originals), PATIENCE_S)
    with SchemaRegistryClient({"url": other_url}) as client:
        for message, (drawn, headers) in zip(copies, originals, strict=True):
            assert dict(message.headers()).keys() == dict(headers).keys()
            for field, (event, value) in drawn.items():
                context = SerializationContext(copy, field, message.headers())
                found = event.deserialized(client, getattr(message, field)(), context)
                assert found == (event.name, *value.values())


OPEN = {"type": "object", "properties": {"a": {"type": "string"}}}
GROWN = {"type": "object", "properties": {"a": {"type": "string"}, "b": {"type": "string"}}}


@pytest.mark.guard
@pytest.mark.parametrize("is_alias", [False, True])
@pytest.mark.parametrize(
    "setting, value, earlier, new",
    [
        ("compatibilityPolicy", "LENIENT", [OPEN], GROWN),
        ("validateNewSchemas", False, [record()], record(a=("string", None))),
        ("compatibilityGroup", "major", [record(a="string"), record(a="int")], record(a="long")),
    ],
)
def test_three_commands_give_one_verdict(
    dev, run, tmp_path, setting, value, earlier, new, is_alias
):
    subject = name = f"{setting}-{is_alias}"
    dev.client.set_level(subject, "NONE")
    for major, schema in enumerate(earlier):
        body = {
            "schema": json.dumps(schema),
            "schemaType": "JSON" if schema is OPEN else "AVRO",
            "metadata": {"properties": {"major": str(major)}},
        }
        dev.client.ask(object, f"/subjects/{subject}/versions", "POST", body)
    dev.client.set_level(subject, "BACKWARD_TRANSITIVE")
    if is_alias:
        name = f"alias-{subject}"
        dev.client.ask(object, f"/config/{name}", "PUT", {"alias": subject})
    (file := tmp_path / "new.json").write_text(json.dumps(new))
    (declared := tmp_path / "all.toml").write_text(f'[schemas.{name}]\nfile = "new.json"')
    commands = [("apply", str(declared), "--dry-run")]
    commands += [("schema", verb, name, str(file)) for verb in ("check", "register")]
    assert all(run(*words).code for words in commands)
    dev.client.ask(object, f"/config/{subject}", "PUT", {setting: value})
    assert [run(*words).code for words in commands] == [0, 0, 0]
