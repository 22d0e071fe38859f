"""`quorate consume` prints what librdkafka gets, with and without a rack, while brokers fail."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from jepsen.clients.kafka import silent
from jepsen.links.kinds import open_links
from jepsen.systems.brokers import BrokerSystem
from tests.interop.programs.survival import IN_SYNC_S, is_in_sync
from tests.interop.results import PASSED, Result, result_of
from tests.kits.live.waiting import wait_for

NAME = "consume reads what librdkafka reads, through restarts, a cut-off leader and a quota"
TOPIC = "followed"
PARTITIONS = 30
"""Each broker leads enough of them for a fetch session."""
RACKS = ("", "rack3")
SELECTOR = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
CAUGHT_UP_S = 120.0
FORMAT = r"%p %o %s\n"
QUORATE = str(Path(sys.executable).with_name("quorate"))


def run(systems: Sequence[type[BrokerSystem]]) -> Iterator[tuple[str, list[Result]]]:
    """The row, and its result on each system."""
    yield NAME, [result_of(compare, each) for each in systems]


def with_racks(system: type[BrokerSystem]) -> type[BrokerSystem]:
    def settings(self, node):
        racks = {"broker.rack": f"rack{node}", "replica.selector.class": SELECTOR}
        return {**system.settings(self, node), **racks}

    return type(system.__name__, (system,), {"settings": settings})


def compare(system: type[BrokerSystem]) -> Result:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="quorate-interop-")))
        cluster = with_racks(system)(directory, stack.enter_context(open_links("proxies", 3)))
        stack.callback(cluster.stop)
        cluster.start()
        readers = Readers(cluster, stack)
        readers.go_on("at the start")
        for node in cluster.nodes:
            cluster.terminate(node)
            readers.go_on(f"without broker {node}", without=node)
            cluster.heal()
            wait_for(partial(is_in_sync, cluster), IN_SYNC_S, f"broker {node} to be in sync")
            readers.go_on(f"after the restart of broker {node}")
        cut_off_a_leader(cluster, readers)
        readers.compare()
        export_under_a_quota(readers)
    return Result(PASSED, "")


def cut_off_a_leader(cluster: BrokerSystem, readers: Readers) -> None:
    """Clients still reach it. A broker of Apache Kafka then goes on responding, without news."""

    def leaders() -> set[int | None]:
        return {node for at, node in cluster.current_leaders().items() if at.topic == TOPIC}

    node = min(leaders())
    others = [each for each in cluster.nodes if each != node]
    cluster.links.disturb("cut", [link for x in others for link in ((node, x), (x, node))])
    wait_for(lambda: (now := leaders()) and node not in now, IN_SYNC_S, "other leaders")
    readers.go_on(f"while broker {node} is cut off", without=node)
    cluster.links.disturb("cut", [])
    wait_for(partial(is_in_sync, cluster), IN_SYNC_S, f"broker {node} to be in sync")
    readers.go_on("after the cut")


def export_under_a_quota(readers: Readers) -> None:
    """Each broker has more to send than the quota's window allows, so it announces pauses."""
    readers.write(size=2000, rounds=60)
    readers.command("quota", "set", "--client-id", "slow", "consumer_byte_rate=50000")
    printed = readers.command(
        "consume", TOPIC, "-e", "-f", FORMAT, "-X", "client.id=slow", "--timeout", "5"
    )
    assert by_partition(printed.splitlines()) == readers.of_librdkafka()


def by_partition(lines: list[str]) -> list[str]:
    return sorted(lines, key=lambda line: int(line.split()[0]))


class Readers:
    """A `quorate consume` for each of `RACKS`, and a consumer of librdkafka."""

    def __init__(self, cluster: BrokerSystem, stack: ExitStack) -> None:
        self._cluster, self._written = cluster, 0
        client = {"bootstrap.servers": cluster.bootstrap()}
        admin = AdminClient(client, logger=silent)
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(IN_SYNC_S)
        self.write()
        self._outputs = [cluster.directory / f"consume-{rack}.out" for rack in RACKS]
        for rack, output in zip(RACKS, self._outputs, strict=True):
            words = self._words("consume", TOPIC, "-f", FORMAT, "-X", f"client.rack={rack}")
            process = subprocess.Popen(words, stdout=stack.enter_context(output.open("wb")))
            stack.callback(process.wait)
            stack.callback(process.kill)
        own = {"group.id": "unused", "enable.auto.commit": False, "client.rack": RACKS[-1]}
        self._consumer = Consumer(client | own, logger=silent)
        stack.callback(self._consumer.close)
        self._consumer.assign([TopicPartition(TOPIC, n, 0) for n in range(PARTITIONS)])
        self._consumed: list[str] = []

    def _words(self, *words: str) -> list[str]:
        return [QUORATE, *words, "--profile", "none", "-b", self._cluster.bootstrap()]

    def command(self, *words: str) -> str:
        """Run a command that must succeed, and return its output."""
        done = subprocess.run(
            self._words(*words), capture_output=True, text=True, timeout=CAUGHT_UP_S, check=False
        )
        assert not done.returncode, done.stderr
        return done.stdout

    def write(self, without: int = 0, size: int = 8, rounds: int = 2) -> None:
        """Write to each partition, in small batches."""
        servers = [self._cluster.for_clients(x) for x in self._cluster.nodes if x != without]
        errors = []
        settings = {"bootstrap.servers": ",".join(servers), "enable.idempotence": True}
        settings |= {"batch.size": 20_000, "on_delivery": lambda error, _: errors.append(error)}
        producer = Producer(settings, logger=silent)
        for number in range(rounds * PARTITIONS):
            producer.produce(TOPIC, os.urandom(size // 2).hex(), partition=number % PARTITIONS)
        assert not producer.flush(CAUGHT_UP_S) and not any(errors), errors
        self._written += rounds * PARTITIONS

    def go_on(self, when: str, without: int = 0) -> None:
        """Write records, and wait until the commands have printed them."""
        self.write(without)
        for output in self._outputs:
            self._wait(partial(self._printed, output), f"{output.name}, {when}")

    def _wait(self, lines: Callable[[], list[str]], what: str) -> None:
        wait_for(lambda: len(lines()) >= self._written, CAUGHT_UP_S, f"all records in {what}")

    def _printed(self, output: Path) -> list[str]:
        self._poll()
        return output.read_text().split("\n")[:-1]

    def _poll(self) -> list[str]:
        for each in self._consumer.consume(1000, 0):
            if each.error() is None:
                self._consumed.append(f"{each.partition()} {each.offset()} {each.value().decode()}")
        return self._consumed

    def of_librdkafka(self) -> list[str]:
        """Return all records, as librdkafka has delivered them."""
        self._wait(self._poll, "librdkafka")
        return by_partition(self._consumed)

    def compare(self) -> None:
        for output in self._outputs:
            assert by_partition(self._printed(output)) == self.of_librdkafka(), output.name
