"""A queue and its workers: quorate beside Apache Kafka's share groups and RabbitMQ's quorum queues.

All clusters run all the time, and are loaded in turn by the same program (`load`), which sends
messages and has 16 workers acknowledge each. Only RabbitMQ's workers are not told when that is
stored. Needs Go, Java and Maven, and RabbitMQ.
"""

import json
import shutil
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from bench import kafka
from bench.cluster import BenchCluster, topic_on
from bench.queues import rabbitmq
from bench.rounds import Figures, in_turn
from bench.table import say

WORKERS, SECONDS = 16, 5
LOADER = Path(__file__).with_name("load")


def bench_queues(cluster: BenchCluster) -> None:
    """Medians of three warm rounds."""
    if shutil.which("go") is None:
        raise SystemExit("the workers are written in Go: there is no go on this machine")
    with tempfile.TemporaryDirectory(prefix="quorate-bench-queues-") as name, ExitStack() as stack:
        directory = Path(name)
        loader = str(directory / "load")
        subprocess.run(["go", "build", "-o", loader, "."], cwd=LOADER, check=True)
        own = directory / "kafka"
        own.mkdir()
        sides = {
            "quorate": cluster.bootstrap,
            "kafka": stack.enter_context(kafka.running(own)).bootstrap,
            "rabbitmq": stack.enter_context(rabbitmq.running(directory)),
        }
        for partitions in (1, 6):
            _compare(loader, sides, "throughput", partitions)
        _compare(loader, sides, "latency", 1)


def _compare(loader: str, sides: dict[str, str], kind: str, partitions: int) -> None:
    if partitions > 1:  # a quorum queue has one log
        sides = {side: addresses for side, addresses in sides.items() if side != "rabbitmq"}

    def measure(side: str, number: int) -> Figures:
        queue = f"{kind}-{partitions}-{number}"
        if side != "rabbitmq":
            _create(sides[side], queue, partitions)
        protocol = "amqp" if side == "rabbitmq" else "kafka"
        command = [loader, protocol, sides[side], queue, kind, str(WORKERS), str(SECONDS)]
        output = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=120).stdout
        return dict(json.loads(output))

    for figure, medians in in_turn(sides, measure).items():
        say(f"{figure}, {partitions} partitions", **medians)


def _create(bootstrap: str, queue: str, partitions: int) -> None:
    """A topic, and a share group of the same name that begins with its first record."""
    first = ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
    )
    group = ConfigResource(ResourceType.GROUP, queue, incremental_configs=[first])
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for done in admin.incremental_alter_configs([group]).values():
        done.result(30)
    topic_on(bootstrap, queue, partitions)
