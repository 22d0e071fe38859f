"""The clients that read the table, and what is demanded of them."""

import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

from confluent_kafka.admin import OffsetSpec

from jepsen.systems import kafka_jars as jars
from jepsen.systems.quorate import Quorate
from tests.interop.broker_batches import MARKERS
from tests.interop.old_clients import clients
from tests.interop.old_clients.clients import CURRENT, OLD, Client
from tests.interop.old_clients.cluster import Cluster, running
from tests.interop.old_clients.processes import PATIENCE_S, Member, Message, member
from tests.interop.old_clients.rows import attempt
from tests.interop.results import Result
from tests.interop.shapes.table import LOG_END, PREFIX, CompactedLog, Log, Table
from tests.kits.live.waiting import wait_for
from tests.kits.programs import npm

HERE = Path(__file__).parent
COMMITTED, UNCOMMITTED = LEVELS = "read_committed", "read_uncommitted"
IDLE_S = 1.0
IDLE_FETCHES_MAX = 8
"""For each consumer in IDLE_S. Most clients wait for 500 ms in each Fetch."""
REPEATS = 20
"""librdkafka reports an error at the eleventh response that has only an empty batch."""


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
    # These three use older versions of Fetch than their successors.
    clients.Python(
        "kafka-python-ng 2.2.3", "kafka-python-ng==2.2.3", shows_markers=True, module="kafka"
    ),
    clients.Python("kafka-python 2.2.15", "kafka-python==2.2.15", module="kafka"),
    clients.Python("aiokafka 0.12.0", "aiokafka==0.12.0", module="aiokafka"),
)


def name_of(client: Client) -> str:
    return f"shapes: {client.name}"


class Reader(NamedTuple):
    """A running consumer, and the offset at which it began in each of its logs."""

    consumer: Member
    client: Client
    level: str
    starts: Mapping[Log, int]

    def expected(self, log: Log) -> list[Message]:
        """A client that shows markers knows no transactions, and returns aborted records too."""
        hides_aborted = self.level == COMMITTED and not self.client.shows_markers
        hidden = log.aborted if hides_aborted else []
        return [m for m in log.messages if m.offset >= self.starts[log] and m not in hidden]

    def faults(self) -> Iterator[str]:
        """The logs of which the consumer has not got exactly the expected records so far."""
        read = self.consumer.read()
        for log in self.starts:
            got = [m for m in read if m.topic == log.topic]
            if self.client.shows_markers and log.has_markers:
                got = [m for m in got if m.key not in MARKERS]
            if got != (wanted := self.expected(log)):
                offsets = [[each.offset for each in some[-10:]] for some in (got, wanted)]
                where = f"{self.client.name}: {log.topic}, {self.level}"
                yield f"{where}: ends with {offsets[0]} instead of {offsets[1]}"


def is_idle(cluster: Cluster, consumers: int) -> bool:
    before = cluster.fetch_requests()
    time.sleep(IDLE_S)  # a rate needs a span of time
    return cluster.fetch_requests() - before <= consumers * IDLE_FETCHES_MAX


def check(table: Table, readers: Sequence[Client], patience_s: float = PATIENCE_S) -> None:
    check_from_the_start(table, readers, patience_s)
    check_at_the_end(table, readers, patience_s)


def check_from_the_start(table: Table, readers: Sequence[Client], patience_s: float) -> None:
    """Under both isolation levels, the clients must get each record once, and then idle."""
    with ExitStack() as stack:
        started = []
        for client, level in product(readers, LEVELS):
            starts = dict.fromkeys(table.logs, 0)
            started.append(_start(stack, table, f"{client.name} {level}", client, level, starts))
        _expect_records(started, patience_s)
        _expect_idling(table, started, patience_s)
        for reader in started:
            if reader.client.name.startswith("aiokafka"):
                _expect_ends(table, f"{reader.client.name} {reader.level}", patience_s)


def check_at_the_end(table: Table, readers: Sequence[Client], patience_s: float) -> None:
    """The clients resume after the last record of each log that ends with its shape.

    One more partition gets records one by one, so they pause and resume again and again. They must
    get exactly those records, and nothing that a strict deserializer refuses.
    """
    ends = {log: log.resume_offset() for log in table.logs if log.position == LOG_END}
    busy = Log(table, "busy", uuid4().hex)
    busy.write(busy.new())
    with ExitStack() as stack:
        started = []
        for client, level in product(readers, LEVELS):
            # Real markers would reach such a client's deserializer on Kafka too.
            logs = [log for log in ends if not (client.shows_markers and log.has_markers)]
            starts = {busy: 0} | {log: ends[log] for log in logs}
            group = f"{client.name} {level} at the end"
            table.cluster.commit(group, {(log.topic, 0): start for log, start in starts.items()})
            variables = {"VALUE_PREFIX": PREFIX, "PAUSES": "1"}
            started.append(_start(stack, table, group, client, level, starts, variables))
        _expect_records(started, patience_s)
        for _ in range(REPEATS):
            busy.write(busy.new())
            _expect_records(started, patience_s)
        _expect_idling(table, started, patience_s)


def _start(
    stack: ExitStack,
    table: Table,
    group: str,
    client: Client,
    level: str,
    starts: Mapping[Log, int],
    variables: Mapping[str, str] = {},
) -> Reader:
    topics = [log.topic for log in starts]
    variables = {"ISOLATION_LEVEL": level, **variables}
    consumer = member(client, table.cluster.access, group, *topics, variables=variables)
    return Reader(stack.enter_context(consumer), client, level, starts)


def _faults(readers: Sequence[Reader]) -> list[str]:
    return [fault for reader in readers for fault in reader.faults()]


def _expect_records(readers: Sequence[Reader], patience_s: float) -> None:
    with suppress(AssertionError):  # the faults say more
        wait_for(lambda: not _faults(readers), patience_s, "the records", poll_s=0.1)
    assert not _faults(readers), "\n".join(_faults(readers))


def _expect_ends(table: Table, group: str, patience_s: float) -> None:
    """The group must commit the end of each compacted log. aiokafka commits its position, for which
    programs wait when they load such a topic."""
    topics = [log.topic for log in table.logs if isinstance(log, CompactedLog)]
    ends = {(topic, 0): table.cluster.offset(topic, 0, OffsetSpec.latest()) for topic in topics}

    def has_reached_them() -> bool:
        return ends.items() <= table.cluster.committed(group).items()

    wait_for(has_reached_them, patience_s, f"{group} to reach the ends", poll_s=0.1)


def _expect_idling(table: Table, readers: Sequence[Reader], patience_s: float) -> None:
    wait_for(lambda: is_idle(table.cluster, len(readers)), patience_s, "the fetches to wait")
    assert not _faults(readers), "\n".join(_faults(readers))


def run(readers: Sequence[Client]) -> Iterator[tuple[str, list[Result]]]:
    """Each client, and what became of it on one broker."""
    if not readers:
        return
    with running(Quorate, nodes=(1,)) as cluster:
        table = Table(cluster)
        for client in readers:
            yield name_of(client), [attempt(partial(check, table, [client]))]
