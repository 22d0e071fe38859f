"""The clients that read the table, and what is demanded of them."""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from jepsen.systems import kafka_jars as jars
from jepsen.systems.quorate import Quorate
from tests.interop import npm
from tests.interop.broker_batches import MARKERS
from tests.interop.old_clients import clients
from tests.interop.old_clients.clients import CURRENT, OLD, Client
from tests.interop.old_clients.cluster import Cluster, running
from tests.interop.old_clients.processes import PATIENCE_S, Member, Message, member
from tests.interop.old_clients.rows import attempt
from tests.interop.results import Result
from tests.interop.shapes.table import Log, Table
from tests.live.waiting import wait_for

HERE = Path(__file__).parent
COMMITTED, UNCOMMITTED = LEVELS = "read_committed", "read_uncommitted"
IDLE_S = 1.0
IDLE_FETCHES_MAX = 8
"""For each consumer in IDLE_S. Most clients wait for 500 ms in each Fetch."""


@dataclass(frozen=True)
class Installed(Client):
    """A library or program that is installed already; `version` is its name in the driver."""

    def install(self) -> None:
        if self.version == "kcat" and not (shutil.which("kcat") and shutil.which("setpriv")):
            raise jars.MissingTool("there is no kcat or no setpriv on this machine")

    def command(self) -> list[str]:
        return [sys.executable, "-P", str(clients.HERE / "driver.py"), self.version]


class KafkaJs(Client):
    def install(self) -> None:
        npm.install("kafkajs", self.version)

    def command(self) -> list[str]:
        modules = npm.BUILD / "kafkajs" / "node_modules"
        return ["env", f"NODE_PATH={modules}", "node", str(HERE / "kafkajs.js")]


class GoProgram(Client):
    """`version` is the program's folder below `tests/interop`, whose module names the release."""

    def install(self) -> None:
        if shutil.which("go") is None:
            raise jars.MissingTool("there is no go on this machine")
        command = ["go", "build", "-buildvcs=false", "-o", *self.command(), "."]
        folder = HERE.parent / self.version
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        if done.returncode:
            raise jars.MissingTool(f"go could not build it: {done.stderr.strip()[:500]}")

    def command(self) -> list[str]:
        return [str(npm.BUILD / "shapes" / self.name)]


PYTHON = (
    Installed("confluent-kafka", "confluent_kafka"),
    Installed("aiokafka", "aiokafka"),
    Installed("kafka-python", "kafka"),
)
CLIENTS = (
    *PYTHON,
    Installed("kcat", "kcat"),
    KafkaJs("KafkaJS", "2.2.4"),
    GoProgram("franz-go", "shapes/franz_go"),
    GoProgram("kafka-go", "programs/kafka_go/consume", shows_markers=True),
    *[each for each in CURRENT if isinstance(each, clients.Java)],
    *OLD,
)


def name_of(client: Client) -> str:
    return f"shapes: {client.name}"


def expected(log: Log, client: Client, level: str) -> list[Message]:
    """A client that shows markers knows no transactions, and so returns aborted records too."""
    hides_aborted = level == COMMITTED and not client.shows_markers
    return [each for each in log.messages if not (hides_aborted and each in log.aborted)]


def faults(consumer: Member, logs: Sequence[Log], client: Client, level: str) -> list[str]:
    """The logs of which the consumer has not got exactly the expected records so far."""
    read = [each for each in consumer.read() if not (client.shows_markers and each.key in MARKERS)]
    found = []
    for log in logs:
        got, wanted = [m for m in read if m.topic == log.topic], expected(log, client, level)
        if got != wanted:
            offsets = [[each.offset for each in some[:10]] for some in (got, wanted)]
            found.append(f"{log.topic}, {level}: {offsets[0]} instead of {offsets[1]}")
    return found


def is_idle(cluster: Cluster, consumers: int) -> bool:
    before = cluster.fetch_requests()
    time.sleep(IDLE_S)  # a rate needs a span of time
    return cluster.fetch_requests() - before <= consumers * IDLE_FETCHES_MAX


def check(table: Table, readers: Sequence[Client], patience_s: float = PATIENCE_S) -> None:
    """Under both isolation levels, the clients must get each record once, and then idle."""
    with ExitStack() as stack:
        started = [_start(stack, table, client, level) for client in readers for level in LEVELS]

        def all_faults() -> list[str]:
            return [f"{each[2].name}: {fault}" for each in started for fault in faults(*each)]

        with suppress(AssertionError):  # the faults say more
            wait_for(lambda: not all_faults(), patience_s, "the records", poll_s=0.2)
        assert not all_faults(), "\n".join(all_faults())
        wait_for(lambda: is_idle(table.cluster, len(started)), patience_s, "the fetches to wait")
        assert not all_faults(), "\n".join(all_faults())


def _start(
    stack: ExitStack, table: Table, client: Client, level: str
) -> tuple[Member, list[Log], Client, str]:
    topics = [log.topic for log in table.logs]
    group, variables = f"{client.name} {level}", {"ISOLATION_LEVEL": level}
    consumer = member(client, table.cluster.access, group, *topics, variables=variables)
    return stack.enter_context(consumer), table.logs, client, level


def run(readers: Sequence[Client]) -> Iterator[tuple[str, list[Result]]]:
    """Each client, and what became of it on one broker."""
    if not readers:
        return
    with running(Quorate, nodes=(1,)) as cluster:
        table = Table(cluster)
        for client in readers:
            yield name_of(client), [attempt(partial(check, table, [client]))]
