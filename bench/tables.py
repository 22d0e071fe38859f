"""`quorate.read_table` beside confluent-kafka's usual loop, and its memory for large topics.

Each reader is a process of its own. Its processor time counts from after its imports, for all
threads, and includes connecting and the sample. Garbage is collected before that, or the imports
could cause a full collection during the short loop. RECORDS and MEGABYTES change the sizes.

The commands are measured as whole processes, with their imports.
"""

import gc
import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from importlib import import_module
from itertools import cycle
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

from bench.cluster import led_topic_on
from bench.table import say
from cli.main import main
from partitions.clients.registry import formats
from partitions.clients.tools.tables.read_table import read_table
from partitions.testbroker import kafka_broker

RECORDS = int(os.environ.get("RECORDS", "500000"))
MEGABYTES = [int(each) for each in os.environ.get("MEGABYTES", "300 3000").split()]
LOOP_RECORDS = RECORDS // 20
DISTINCT = 5000
ROUNDS = 3
PARTITIONS = 2
WIDE_FIELDS = 50


def _record(name: str, /, **fields: object) -> dict[str, object]:
    listed = [{"name": key, "type": kind} for key, kind in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


def _object(**fields: object) -> dict[str, object]:
    typed = {key: x if isinstance(x, dict) else {"type": x} for key, x in fields.items()}
    return {"type": "object", "properties": typed}


PLAIN = "plain-JSON"
SCHEMAS = {
    "AVRO": json.dumps(
        _record(
            "Order",
            id="long",
            placed="long",
            item="string",
            quantity="int",
            price="double",
            paid="boolean",
            note=["null", "string"],
            customer=_record("Customer", name="string", country="string"),
            tags={"type": "array", "items": "string"},
        )
    ),
    "PROTOBUF": """syntax = "proto3";
        message Order { int64 id = 1; int64 placed = 2; string item = 3; int32 quantity = 4;
          double price = 5; bool paid = 6; optional string note = 7; Customer customer = 8;
          repeated string tags = 9; }
        message Customer { string name = 1; string country = 2; }""",
    "JSON": json.dumps(
        _object(
            id="integer",
            placed="integer",
            item="string",
            quantity="integer",
            price="number",
            paid="boolean",
            note=["null", "string"],
            customer=_object(name="string", country="string"),
            tags={"type": "array", "items": {"type": "string"}},
        )
    ),
}


def _order(number: int, note: str = "ring twice, please") -> bytes:
    fields = {
        "id": 1_000_000 + number,
        "placed": 1_790_000_000_000 + number,
        "item": f"article-{number % 1000}",
        "quantity": number % 10,
        "price": number / 4,
        "paid": number % 2 == 0,
        "note": None if number % 3 else note,
        "customer": {"name": f"customer {number}", "country": ("DE", "NO", "JP")[number % 3]},
        "tags": ["web", "gift", "express"][: number % 4],
    }
    return json.dumps(fields, separators=(",", ":")).encode()


def _values(kind: str, registry: str) -> list[bytes]:
    from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

    orders = [_order(number) for number in range(DISTINCT)]
    if kind == PLAIN:
        return orders
    client = SchemaRegistryClient({"url": registry})
    frame = client.register_schema(f"{kind}-value", Schema(SCHEMAS[kind], kind)).to_bytes(5)
    schema = formats.parse(kind, SCHEMAS[kind], {})
    return [frame + schema.encode(each, None) for each in orders]


def _fill(bootstrap: str, topic: str, values: list[bytes], count: int) -> None:
    led_topic_on(bootstrap, topic, PARTITIONS, 1)
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 50})
    for number, value in zip(range(1, count + 1), cycle(values)):
        producer.produce(topic, value, b"%d" % number, number % PARTITIONS)
        if (number % 50_000 == 0 or number == count) and producer.flush(300):
            raise SystemExit(f"the topic {topic} could not be filled")


def _deserializer(kind: str, registry: str) -> Callable[[Any], Any]:
    from confluent_kafka.schema_registry import SchemaRegistryClient, avro, json_schema, protobuf
    from confluent_kafka.serialization import MessageField, SerializationContext
    from google.protobuf.json_format import MessageToDict
    from google.protobuf.message_factory import GetMessageClass

    context = SerializationContext(kind, MessageField.VALUE)
    if kind == PLAIN:
        return json.loads
    if kind == "JSON":
        client = SchemaRegistryClient({"url": registry})
        of_json: Any = json_schema.JSONDeserializer(None, schema_registry_client=client)
        return lambda data: of_json(data, context)
    if kind == "AVRO":
        of_avro = avro.AvroDeserializer(SchemaRegistryClient({"url": registry}))
        return lambda data: of_avro(data, context)
    schema: Any = formats.parse(kind, SCHEMAS[kind], {})
    parse: Any = protobuf.ProtobufDeserializer(GetMessageClass(schema.descriptor("Order")))
    return lambda data: MessageToDict(
        parse(data, context), always_print_fields_with_no_presence=True
    )


def _loop_rate(kind: str, bootstrap: str, registry: str) -> float:
    import pyarrow

    deserialize = _deserializer(kind, registry)
    gc.collect()
    began = time.process_time()
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "loop", "enable.auto.commit": False}
    )
    consumer.assign([TopicPartition(f"{kind}-short", number, 0) for number in range(PARTITIONS)])
    rows = []
    for _ in range(LOOP_RECORDS):
        message = consumer.poll(60)
        assert message is not None
        row = deserialize(message.value())
        row.update(
            _partition=message.partition(),
            _offset=message.offset(),
            _timestamp=message.timestamp()[1],
            _key=message.key(),
            _headers=message.headers(),
        )
        rows.append(row)
    consumer.close()
    return len(pyarrow.Table.from_pylist(rows)) / (time.process_time() - began)


def _table_rate(kind: str, bootstrap: str, registry: str) -> float:
    gc.collect()
    began = time.process_time()
    table = read_table(kind, bootstrap, registry=registry, profile="none").read_all()
    assert len(table) == RECORDS and "customer" in table.column_names
    return RECORDS / (time.process_time() - began)


def _peak_mib(way: str, bootstrap: str, each: int) -> float:
    if way == "read_table":
        table = read_table("large", bootstrap, end_offset=each, profile="none")
        assert sum(map(len, table)) == each * PARTITIONS
    else:
        query = (
            f"select if(count(note) = {each * PARTITIONS}, 0, error('rows are missing')) from large"
        )
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        assert not main(["sql", query, "-b", bootstrap, "--profile=none", f"--end-offset={each}"])
    return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def _import_libraries() -> None:
    """pyarrow imports pandas, where that is installed, when it makes its first array."""
    for name in (
        "pandas",
        "partitions.clients.tools.tables.table",
        "partitions.clients.tools.tables.formats.protobuf",
    ):
        import_module(name)


def _in_new_process(work: Callable[..., float], *arguments: object) -> float:
    with ProcessPoolExecutor(1, get_context("spawn"), _import_libraries) as process:
        return process.submit(work, *arguments).result()


def _compare_rates(bootstrap: str, registry: str) -> None:
    for kind in (*SCHEMAS, PLAIN):
        values = _values(kind, registry)
        _fill(bootstrap, kind, values, RECORDS)
        _fill(bootstrap, f"{kind}-short", values, LOOP_RECORDS)
        rounds = [
            [_in_new_process(way, kind, bootstrap, registry) for way in (_loop_rate, _table_rate)]
            for _ in range(ROUNDS)
        ]
        loop, table = map(median, zip(*rounds, strict=True))
        ratios = [round(ours / theirs, 1) for theirs, ours in rounds]
        say(
            f"tables, {kind}",
            loop_per_cpu_s=loop,
            per_cpu_s=table,
            ratio=table / loop,
            rounds=ratios,
        )


def _compare_memory(bootstrap: str) -> None:
    value = _order(0, "x" * (1000 - len(_order(0, ""))))
    _fill(bootstrap, "large", [value], 1000 * max(MEGABYTES))
    for way in ("read_table", "sql"):
        for size in MEGABYTES:
            peak_mib = _in_new_process(_peak_mib, way, bootstrap, 1000 * size // PARTITIONS)
            say(f"tables, {way}", megabytes=size, peak_mib=peak_mib)


def _wide_record(number: int) -> bytes:
    values = cycle(
        [number, f"text {number}", number / 4, number % 2 == 0, f"article-{number % 99}"]
    )
    fields = {f"field{place}": next(values) for place in range(WIDE_FIELDS)}
    return json.dumps(fields, separators=(",", ":")).encode()


def _cpu_s(*words: str) -> float:
    """The processor time of Python with these arguments."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, *words], check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _compare_commands(bootstrap: str) -> None:
    def command_s(*words: str) -> float:
        return _cpu_s("-m", "cli.main", *words, "-b", bootstrap, "--profile=none")

    _fill(bootstrap, "wide", [_wide_record(number) for number in range(DISTINCT)], RECORDS)
    queries = [f"select count({each}) from wide" for each in ("field0", "columns(*)")]
    rounds = [[command_s("sql", each) for each in queries] for _ in range(ROUNDS)]
    one, every = map(median, zip(*rounds, strict=True))
    say(
        f"tables, one of {WIDE_FIELDS} fields",
        one_cpu_ms=1000 * one,
        all_cpu_ms=1000 * every,
        percent=100 * one / every,
        rounds=[round(100 * part / whole) for part, whole in rounds],
    )
    _fill(bootstrap, "two", [_order(0)], 2)
    rounds = [
        [
            command_s("sql", "from two"),
            command_s("consume", "two", "--until-end"),
            _cpu_s("-c", "import duckdb, numpy, pyarrow.compute, pyarrow.json") - _cpu_s("-c", ""),
        ]
        for _ in range(ROUNDS)
    ]
    query, consume, imports = map(median, zip(*rounds, strict=True))
    say(
        "tables, two records",
        sql_cpu_ms=1000 * query,
        consume_cpu_ms=1000 * consume,
        imports_cpu_ms=1000 * imports,
        ratio=query / (consume + imports),
    )


def bench_tables() -> None:
    """One broker is enough, because only the readers are measured."""
    with kafka_broker() as kafka:
        _compare_memory(kafka.bootstrap)
        _compare_rates(kafka.bootstrap, kafka.schema_registry)
        _compare_commands(kafka.bootstrap)
