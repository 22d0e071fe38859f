"""confluent-kafka's serializers and its client: `serializers.py PART BOOTSTRAP URL`.

Producer and consumer have clients of their own, so each schema comes from the registry.
"""

import json
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    ServerConfig,
    header_schema_id_serializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext

PART, BOOTSTRAP, URL = sys.argv[1:]
TOPIC = PART.lower()
SUBJECT = f"{TOPIC}-value"
LATEST = {"auto.register.schemas": False, "use.latest.version": True}


def client() -> SchemaRegistryClient:
    return SchemaRegistryClient({"url": URL})


def carried(serializer, value, deserializer):
    """What a consumer makes of a produced value."""
    context = SerializationContext(TOPIC, MessageField.VALUE, headers=[])
    data, offsets = serializer(value, context), []
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    producer.produce(
        TOPIC, data, headers=context.headers, on_delivery=lambda _, m: offsets.append(m.offset())
    )
    producer.flush(60)
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "readers"})
    consumer.assign([TopicPartition(TOPIC, 0, offsets[0])])
    record = consumer.poll(60)
    consumer.close()
    context = SerializationContext(TOPIC, MessageField.VALUE, record.headers())
    return deserializer(record.value(), context)


def code_of(call, *arguments) -> int | None:
    try:
        call(*arguments)
    except SchemaRegistryError as error:
        return error.error_code
    return None


def evolve(serializer, deserializer, old, new, broken, value, later) -> None:
    """Two versions with a reference, each way to name a schema, and a refused change."""
    assert carried(serializer(old), value, deserializer()) == value
    assert carried(serializer(new), later, deserializer()) == later
    for settings in (
        {"auto.register.schemas": False},
        {"schema.id.serializer": header_schema_id_serializer},
        LATEST,
    ):
        assert carried(serializer(new, settings), later, deserializer()) == later, settings
    assert client().get_versions(SUBJECT) == [1, 2]
    assert code_of(carried, serializer(broken[0]), broken[1], None) == 40901


def avro_record(name: str, *fields: dict) -> str:
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": fields})


def avro() -> None:
    from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer

    address = avro_record("Address", {"name": "city", "type": "string"})
    client().register_schema("address", Schema(address, "AVRO"))

    def order(*more: dict) -> Schema:
        text = avro_record("Order", {"name": "to", "type": "shop.Address"}, *more)
        return Schema(text, "AVRO", [SchemaReference("shop.Address", "address", 1)])

    def serializer(schema, settings=None):
        return AvroSerializer(client(), schema, conf=settings)

    value, new = {"to": {"city": "Köln"}}, order({"name": "n", "type": "int", "default": 1})
    broken = order({"name": "due", "type": "int"}), value | {"due": 1}
    later = value | {"n": 7}
    evolve(serializer, lambda: AvroDeserializer(client()), order(), new, broken, value, later)
    assert carried(serializer(order()), value, AvroDeserializer(client(), new)) == value | {"n": 1}


def json_schema() -> None:
    from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer

    address = {"type": "object", "properties": {"city": {"type": "string"}}}
    client().register_schema("address", Schema(json.dumps(address), "JSON"))

    def order(**more: dict) -> Schema:
        text = {"title": "Order", "type": "object", "additionalProperties": False}
        text["properties"] = {"to": {"$ref": "address.json"}, **more}
        return Schema(json.dumps(text), "JSON", [SchemaReference("address.json", "address", 1)])

    value = {"to": {"city": "Köln"}}
    evolve(
        lambda schema, settings=None: JSONSerializer(schema, client(), conf=settings),
        lambda: JSONDeserializer(None, schema_registry_client=client()),
        order(),
        order(n={"type": "integer"}),
        (order(n={"type": "string"}), value),
        value,
        value | {"n": 7},
    )


def message_class(more: str):
    """As protoc generates it, in a pool of its own."""
    import grpc_tools
    from google.protobuf import descriptor_pb2, message_factory
    from grpc_tools import protoc

    head = 'syntax = "proto3"; package shop;'
    imports = 'import "address.proto"; import "google/protobuf/timestamp.proto";'
    fields = "Address to = 1; google.protobuf.Timestamp at = 2; map<string, int32> items = 3;"
    with tempfile.TemporaryDirectory() as name:
        here, theirs = Path(name), Path(grpc_tools.__file__).parent / "_proto"
        (here / "address.proto").write_text(f"{head} message Address {{ string city = 1; }}")
        (here / "order.proto").write_text(f"{head} {imports} message Order {{ {fields} {more} }}")
        options = [f"-I{here}", f"-I{theirs}", "--include_imports", f"-o{here}/set"]
        assert protoc.main(["protoc", *options, "order.proto"]) == 0
        files = descriptor_pb2.FileDescriptorSet.FromString((here / "set").read_bytes()).file
    return message_factory.GetMessages(list(files))["shop.Order"]


def protobuf() -> None:
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer

    old, new, broken = map(message_class, ["", "optional int32 n = 4;", "string n = 4;"])
    value = {"to": {"city": "Köln"}, "items": {"apples": 3}}

    def serializer(kind, settings=None):
        serialize = ProtobufSerializer(kind, client(), settings)
        return lambda fields, context: serialize(kind(**fields), context)

    def deserialize(data, context):
        order = ProtobufDeserializer(new, schema_registry_client=client())(data, context)
        found = {"to": {"city": order.to.city}, "items": dict(order.items)}
        return found | ({"n": order.n} if order.n else {})

    evolve(serializer, lambda: deserialize, old, new, (broken, value), value, value | {"n": 7})
    assert "message Order" in client().get_latest_version(SUBJECT).schema.schema_str


def administration() -> None:
    one = Schema(avro_record("A"), "AVRO")
    two = Schema(avro_record("A", {"name": "n", "type": "int"}), "AVRO")
    registered = client().register_schema_full_response("a/b c", one, normalize_schemas=True)
    assert client().get_subjects() == client().get_subjects_by_schema_id(1) == ["a/b c"]
    assert client().get_schema_by_guid(registered.guid) == client().get_schema(1)
    assert client().lookup_schema("a/b c", one, normalize_schemas=True).version == 1
    assert client().get_schema_versions(1)[0].version == 1
    assert sorted(client().get_schema_types()) == ["AVRO", "JSON", "PROTOBUF"]
    assert not client().test_compatibility("a/b c", two)
    client().set_compatibility("a/b c", "forward")
    assert client().get_compatibility("a/b c") == "FORWARD"
    assert client().test_compatibility_all_versions("a/b c", two)
    client().set_config(None, ServerConfig(compatibility_group="major"))
    assert client().get_config().compatibility_group == "major"
    assert client().update_mode("a/b c", "READONLY") == client().get_mode("a/b c") == "READONLY"
    assert code_of(client().register_schema, "a/b c", two) == 42205
    client().delete_mode("a/b c")
    assert client().get_global_mode() == "READWRITE"
    assert client().delete_version("a/b c", 1) == 1
    assert client().get_version("a/b c", 1, deleted=True).schema_id == 1
    assert client().delete_subject("a/b c", permanent=True) == [1]
    assert code_of(client().get_schema, 1) == 40403


{"Avro": avro, "Protobuf": protobuf, "JSON": json_schema, "administration": administration}[PART]()
