"""The suite's three brokers, with slow disks, short intervals, small caches and the store."""

import subprocess
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from bench.cluster import led_topic_on, metrics_at
from bench.endurance.growth import WAL_MIB, WAL_SEGMENT_MIB
from bench.endurance.plan import DELIVERY_S, EVENTS, Plan, ms
from jepsen.clients import delays
from jepsen.clients.client import Client, Unsuitable
from jepsen.clients.key_value import CLIENTS
from jepsen.clients.store import StoreKeys
from jepsen.systems.kafka_clients import KafkaClients
from jepsen.systems.quorate import Quorate
from jepsen.workloads import delay
from raftlog import launcher

SYNC_US = 2000
MIB = 2**20
LASTING = 1
"""The broker that is never restarted, because a restart would hide a leak."""
CHECKED = "checked"
"""The topics that the suite's checkers read from their beginning have this in their names."""
_WITH_TOPICS = ("queue", "group", "txn", "share")
_INTERNAL = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")


class Cluster(Quorate):
    """Each kind of client has topics of its own, so that the workloads can run together."""

    def __init__(self, directory: Path, plan: Plan) -> None:
        super().__init__(directory)
        self._plan = plan
        self._stores = self._ports()
        self._library = self.directory / "slow_disk.so"

    def start(self) -> None:
        source = Path(__file__).with_name("slow_disk.c")
        flags = ["-std=gnu23", "-O2", "-shared", "-fPIC", f"-DDELAY_US={SYNC_US}"]
        try:
            subprocess.run(["cc", *flags, "-o", self._library, source], check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise Unsuitable(f"the slow disk needs Linux and a C compiler: {error}") from error
        self._bucket.mkdir()
        self.begin()
        self.wait_until(self.listens)
        for kind in _WITH_TOPICS:
            self._clients_of(kind).create_topics(self.addresses(LASTING))
        delay_topic = delays.CONFIGS[delays.DELAY_TOPIC] | self._plan.configs(EVENTS)
        for topic, configs in (
            (delays.TARGET, self._plan.tiered()),
            (delays.DELAY_TOPIC, delay_topic),
        ):
            led_topic_on(self.bootstrap(), topic, len(delay.KEYS), config=configs)
        for topic, partitions in self._plan.topics().items():
            led_topic_on(self.bootstrap(), topic, partitions, config=self._plan.configs(topic))

    def start_again(self, node: int) -> None:
        """Return when it listens. Another broker that has ended stays down, to be noticed."""
        self._start(node)
        self.wait_until(self.listens)

    def quorate(self, node: int, *arguments: str) -> list[str]:
        leak = self._plan.leak, str(self.directory / str(node)), str(self._plan.seconds)
        command = launcher.command("bench.endurance.broker", *leak, *arguments)
        return ["env", f"LD_PRELOAD={self._library}", *command]

    def settings(self, node: int) -> dict[str, str | int]:
        cycle_s = self._plan.cycle_s
        often, kept = ms(cycle_s / 4), ms(2 * DELIVERY_S)
        return {
            **super().settings(node),
            **self._of_tiering(node),
            **{f"{topic}.num.partitions": 3 for topic in _INTERNAL},
            **{f"{topic}.segment.bytes": 32 * 1024 for topic in _INTERNAL},
            "default.replication.factor": 3,
            "store.listener": self.store(node),
            "store.history.revisions": 20,
            "wal.part.bytes": WAL_SEGMENT_MIB * MIB,
            "wal.max.bytes": WAL_MIB * MIB,
            "metadata.log.max.record.bytes.between.snapshots": 4096,
            "leader.imbalance.check.interval.seconds": self._plan.imbalance_check_s,
            "log.cleaner.backoff.ms": often,
            "log.cleaner.min.cleanable.ratio": "0.1",
            "log.retention.check.interval.ms": often,
            "log.scrub.interval.ms": ms(cycle_s),
            "remote.log.manager.task.interval.ms": often,
            "offsets.retention.check.interval.ms": often,
            "transaction.remove.expired.transaction.cleanup.interval.ms": often,
            "transactional.id.expiration.ms": kept,
            "producer.id.expiration.ms": kept,
            "log.index.cache.bytes": MIB,
            "log.read.buffer.bytes": 4 * MIB,
            "remote.log.reader.cache.bytes": 4 * MIB,
        }

    def store(self, node: int) -> str:
        """The address of the key-value store on a broker."""
        return f"{self.links.address(node)}:{self._stores[node]}"

    def topic_configs(self) -> Mapping[str, str]:
        return self._plan.tiered()

    def _clients_of(self, kind: str) -> KafkaClients:
        name = f"{CHECKED}-{kind}" if kind in _WITH_TOPICS else kind
        return replace(self.kafka_clients(), name=name)

    def client(self, kind: str, node: int) -> Client:
        if kind in CLIENTS:
            return CLIENTS[kind](StoreKeys(self.store(node)))
        if kind in KafkaClients.kinds:
            return self._clients_of(kind).client(kind, self.addresses(node))
        return super().client(kind, node)

    def processes(self) -> dict[str, int]:
        """The process of each broker that runs, by name."""
        return {f"broker {node}": each.pid for node, each in self._running.copy().items()}

    def counters(self, node: int) -> Counter[str]:
        """A broker's counters since its start, each summed over its labels."""
        found = Counter[str]()
        for name, value in metrics_at(f"{self.links.address(node)}:{self._admin[node]}").items():
            if (family := name.partition("{")[0]).endswith("_total"):
                found[family] += round(float(value))
        return found
