"""What `confluent.value.schema.validation` costs producers."""

from confluent_kafka import Producer

from bench.cluster import BenchCluster, client, delete_topics, topic_on
from bench.rounds import Figures, in_turn
from bench.table import say
from partitions.clients.registry import topic
from partitions.protocol.schemas import records

SECONDS = 2.5
PARTITIONS = 6
FRAME = b"\0" + (1).to_bytes(4)


def bench_schema_checks(cluster: BenchCluster) -> None:
    """All records name schema 1."""
    bootstrap = cluster.bootstrap
    topic_on(bootstrap, topic.DEFAULT, 1, cluster.replicas, topic.CONFIGS)

    def measure(validation: str, number: int) -> Figures:
        found = {}
        for size in (100, 1024):
            name = f"schemas-{validation}-{size}-{number}"
            _register(bootstrap, f"{name}-value")
            settings = {"confluent.value.schema.validation": validation}
            topic_on(bootstrap, name, PARTITIONS, cluster.replicas, settings)
            before = sum(cluster.cpu_seconds())
            options = {"bootstrap": bootstrap, "topic": name, "partitions": PARTITIONS}
            made = client(mode="produce", size=size, seconds=SECONDS, start=FRAME.hex(), **options)
            if made["errors"]:
                raise SystemExit(f"records were refused: {made['error']}")
            used = sum(cluster.cpu_seconds()) - before
            found[f"per_second, produce {size} B"] = made["per_second"]
            found[f"brokers' us a record, {size} B"] = 1e6 * used / made["delivered"]
            delete_topics(bootstrap, [name])
        return found

    for figure, found in in_turn(("false", "true"), measure).items():
        say(figure, **found, ratio=found["true"] / found["false"])


def _register(bootstrap: str, subject: str) -> None:
    record = records.schema(subject, 1, records.SchemaValue(id=1, schema='"bytes"'))
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 3})
    producer.produce(topic.DEFAULT, record.value, record.key)
    if producer.flush(30):
        raise SystemExit("the schema could not be written")
