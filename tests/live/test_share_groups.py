"""Share groups: workers of one queue, one of which is killed while it has records."""

import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)

from tests.kits.live.cluster import ROOT, Cluster
from tests.kits.live.waiting import wait_for

pytestmark = pytest.mark.live

PATIENCE_S = 60.0
RECORDS = 2000


class Queue:
    """A topic with one partition, and the workers of a group."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.said: list[tuple[str, int]] = []
        """(what, offset) of all workers."""
        self.workers: list[tuple[subprocess.Popen[str], Thread]] = []
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        self.admin.create_topics([NewTopic(name, 1, 3)])[name].result(PATIENCE_S)
        earliest = ConfigEntry(
            "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
        )
        group = ConfigResource(ResourceType.GROUP, name, incremental_configs=[earliest])
        self.admin.incremental_alter_configs([group])[group].result(PATIENCE_S)

    def write(self, count: int) -> None:
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
        for number in range(count):
            producer.produce(self.name, str(number).encode())
        assert producer.flush(PATIENCE_S) == 0

    def work(self, *how: str) -> subprocess.Popen[str]:
        """One more worker."""
        program = sys.executable, "-m", "tests.live.share_worker"
        command = [*program, self.cluster.bootstrap, self.name, self.name, *how]
        worker = subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
        listener = Thread(target=self._listen, args=(worker,))
        self.workers.append((worker, listener))
        listener.start()
        return worker

    def _listen(self, worker: subprocess.Popen[str]) -> None:
        assert worker.stdout is not None
        with worker.stdout:
            for line in worker.stdout:
                what, *offsets = line.split()
                self.said += [(what, int(offset)) for offset in offsets]  # all at once

    def offsets(self, what: str) -> Counter[int]:
        return Counter([offset for said, offset in list(self.said) if said == what])

    def close(self) -> None:
        for worker, listener in self.workers:
            worker.kill()
            worker.wait(PATIENCE_S)
            listener.join(PATIENCE_S)


@contextmanager
def queue(cluster: Cluster, name: str) -> Iterator[Queue]:
    made = Queue(cluster, name)
    try:
        yield made
    finally:
        made.close()


def test_no_record_is_lost_when_a_worker_is_killed(shared_cluster: Cluster) -> None:
    with queue(shared_cluster, "jobs") as jobs:
        jobs.write(RECORDS)
        doomed = jobs.work("hangs")
        held = wait_for(lambda: jobs.offsets("holds"), PATIENCE_S, "a worker with records")
        for _ in range(4):
            jobs.work()
        wait_for(
            lambda: len(jobs.offsets("accepted")) == RECORDS - len(held), PATIENCE_S, "the others"
        )
        assert not held.keys() & jobs.offsets("accepted").keys(), "they are locked"
        doomed.kill()
        wait_for(lambda: len(jobs.offsets("accepted")) == RECORDS, PATIENCE_S, "all records")
        assert set(jobs.offsets("accepted").values()) == {1}, "each was accepted once"


@pytest.mark.soak
def test_a_new_leader_goes_on(cluster: Cluster) -> None:
    with queue(cluster, "orders") as orders:
        orders.write(RECORDS)
        for _ in range(3):
            orders.work()
        wait_for(lambda: len(orders.offsets("accepted")) > 100, PATIENCE_S, "the first records")
        topic = orders.admin.list_topics("orders", 10).topics["orders"]
        cluster.kill(topic.partitions[0].leader)
        orders.write(100)
        everything = set(range(RECORDS + 100))
        wait_for(lambda: orders.offsets("accepted").keys() >= everything, PATIENCE_S, "all records")
