"""One broker's disk is full to the last byte, and a topic is created: nobody reads what is no
longer true, and with space again the whole cluster serves."""

import os
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest

from cli.shared_options import Address
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Broker, Cluster, running
from tests.kits.live.load import check_exactly_once, loading, read_all
from tests.kits.live.raw import Connection, connected, leaders, wait_for_leaders
from tests.kits.live.waiting import wait_for
from tests.live.admin_port import get

pytestmark = [pytest.mark.live, pytest.mark.soak]

TOPIC, NEW = "load", "new"
PARTITIONS = 6
VICTIM = 1
DISK = "48m"
PATIENCE_S = 60.0
MIB = 1024 * 1024
LATEST = -1


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Three brokers, one of them with data and log on a small file system of its own."""
    if os.geteuid():
        pytest.skip("only root may mount a small file system")
    monkeypatch.setenv("QUORATE_WAL_PART_BYTES", str(MIB))
    monkeypatch.setenv("QUORATE_LOG_DIRS_FREE_BYTES_MIN", str(8 * MIB))
    disk = _disk(tmp_path)
    disk.mkdir(parents=True)
    mount = ["mount", "-t", "tmpfs", "-o", f"size={DISK}", "tmpfs", str(disk)]
    done = subprocess.run(mount, capture_output=True, text=True, check=False)
    if done.returncode:
        pytest.skip(f"no small file system can be mounted here: {done.stderr.strip()}")
    try:
        with running(tmp_path) as fresh:
            yield fresh
    finally:
        subprocess.run(["umount", str(disk)], check=True)


def _disk(root: Path) -> Path:
    return root / "data" / f"broker-{VICTIM}"


def fill(cluster: Cluster) -> Path:
    """Somebody else takes the victim's disk to its last byte; returns the file that does."""
    ballast = _disk(cluster.root) / "ballast"
    with ballast.open("wb", buffering=0) as file, pytest.raises(OSError, match="No space"):
        while True:
            file.write(bytes(4096))
    return ballast


class Watermarks:
    """Asks every broker for the ends of all partitions, again and again: none may go back."""

    def __init__(self, brokers: list[Broker]) -> None:
        self._brokers = brokers
        self._seen = [0] * PARTITIONS
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.looks = 0
        self.went_back: list[str] = []

    @contextmanager
    def watched(self) -> Iterator[None]:
        """During the block."""
        self._thread.start()
        yield
        self._stop.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stop.is_set():
            for broker in self._brokers:
                with suppress(OSError, AssertionError), connected(broker.kafka) as connection:
                    connection.be_patient(1.0)
                    self._look(broker.id, connection)
            self.looks += 1

    def _look(self, broker: int, connection: Connection) -> None:
        types = wire.list_offsets
        wanted = [
            types.ListOffsetsPartition(partition_index=n, current_leader_epoch=-1, timestamp=LATEST)
            for n in range(PARTITIONS)
        ]
        topics = [types.ListOffsetsTopic(name=TOPIC, partitions=wanted)]
        body = types.ListOffsetsRequest(replica_id=-1, topics=topics)
        (found,) = connection.ask(ApiKey.LIST_OFFSETS, 7, body).topics
        for each in found.partitions:
            number, end = each.partition_index, each.offset
            if each.error_code:
                continue
            if end < self._seen[number]:
                text = f"broker {broker}, partition {number}: {end} after {self._seen[number]}"
                self.went_back.append(text)
            self._seen[number] = max(end, self._seen[number])


def ready(address: Address) -> bool:
    """Does the broker say so? One that is being started says nothing."""
    try:
        return get(address, "/readyz").status == 200
    except OSError:
        return False


def all_ready(cluster: Cluster) -> bool:
    cluster.keep_up(VICTIM)
    return all(ready(broker.admin) for broker in cluster.brokers.values())


def led_by_others(cluster: Cluster) -> bool:
    """Does everybody else name a leader for each new partition, which can't be the victim?"""
    others = [broker for broker in cluster.brokers.values() if broker.id != VICTIM]
    views = [leaders(broker.kafka, NEW) for broker in others]
    return all(view and not {-1, VICTIM} & set(view) for view in views)


@pytest.mark.guard
def test_a_topic_is_created_while_a_disk_is_full(cluster: Cluster) -> None:
    client = ConfluentClient(cluster.bootstrap)
    client.create_topic(TOPIC, PARTITIONS)
    wait_for_leaders(cluster, TOPIC)
    victim = cluster.brokers[VICTIM].admin
    marks = Watermarks(list(cluster.brokers.values()))
    ballast = fill(cluster)
    wait_for(lambda: not ready(victim), PATIENCE_S, "the broker to say that it is full")
    with marks.watched(), loading(cluster, TOPIC) as load:
        client.create_topic(NEW, PARTITIONS)
        wait_for(partial(led_by_others, cluster), PATIENCE_S, "leaders that have space")
        client.produce(NEW, [Record(b"x")])
        assert not ready(victim)
        ballast.unlink()
        wait_for(partial(all_ready, cluster), PATIENCE_S, "all brokers to be ready")
        load.wait_for_progress("with space again", PARTITIONS)
        looks = marks.looks
        wait_for(lambda: marks.looks > looks + 1, PATIENCE_S, "another look at all ends")
    assert marks.went_back == []
    check_exactly_once(load, read_all(cluster, TOPIC, PARTITIONS))
