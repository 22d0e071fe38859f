"""What people would write for Avro: `with_fastavro.py read|write BOOTSTRAP TOPIC SCHEMA NUMBER`.

NUMBER is the count of records to read, or the schema id to write. No code of quorate is imported.
"""

import json
import sys
from io import BytesIO
from pathlib import Path
from typing import Any

import fastavro
from confluent_kafka import Consumer, Producer, TopicPartition

PARTITIONS = 3


def read(bootstrap: str, topic: str, schema: Any, count: int) -> None:
    """Print the first `count` values as lines of JSON."""
    settings = {"bootstrap.servers": bootstrap, "group.id": "bench", "fetch.queue.backoff.ms": 10}
    consumer = Consumer(settings)
    consumer.assign([TopicPartition(topic, number, 0) for number in range(PARTITIONS)])
    while count:
        messages: list[Any] = consumer.consume(min(count, 1000), 60)
        if not messages:
            sys.exit(f"{count} records are missing")
        for message in messages:
            value = fastavro.schemaless_reader(BytesIO(message.value()[5:]), schema)
            sys.stdout.write(json.dumps(value) + "\n")
        count -= len(messages)


def write(bootstrap: str, topic: str, schema: Any, schema_id: int) -> None:
    """Send each line of JSON on standard input."""
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 0})
    prefix = schema_id.to_bytes(5)
    for line in sys.stdin.buffer:
        output = BytesIO()
        fastavro.schemaless_writer(output, schema, json.loads(line.decode()))
        producer.produce(topic, prefix + output.getvalue())
    if producer.flush(60):
        sys.exit("some records were not sent")


if __name__ == "__main__":
    action, address, name, file, number = sys.argv[1:]
    parsed = fastavro.parse_schema(json.loads(Path(file).read_text(encoding="utf-8")))
    {"read": read, "write": write}[action](address, name, parsed, int(number))
