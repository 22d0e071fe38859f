"""What an operator erases leaves all files of the brokers, also those of the write-ahead log."""

import pytest

from partitions.broker.replicas.compaction import CompactedPartition
from partitions.broker.replicas.manager import ReplicaManager
from partitions.clients.kafka import configs
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from raftlog.engine.wal_recycling import ERASURE_DELAY_US, ERASURE_INTERVAL_US, WalRecycler
from raftlog.testing.disk import PowerCut
from raftlog.wal import erasure_marker
from raftlog.wal.spare_files import Spares
from raftlog.wal.wal import Wal
from tests.kits.mutants import mutate

SECRET = b"the address of Ann"
SEGMENT_BYTES = 1 << 20
SETTINGS = {
    "wal.part.bytes": str(SEGMENT_BYTES),
    "wal.reference.min.bytes": str(SEGMENT_BYTES),
    "log.cleaner.backoff.ms": "500",
    "log.retention.check.interval.ms": "500",
}
SOON_US = ERASURE_DELAY_US + 3_000_000


class Customers:
    """A compacted topic with a secret, which is in the WAL's active segment and in its spare."""

    def __init__(self, nodes=1, seed=1):
        self.cluster = cluster = SimCluster(seed, nodes, settings=SETTINGS)
        cluster.start()
        self.client = cluster.client()
        cluster.run(self.client.create_topic("customers", 1, nodes, {"cleanup.policy": "compact"}))
        cluster.run(self.client.create_topic("other", 1, nodes))
        self.produce("other", b"bob", b"stays")
        for _ in range(10):
            for _ in range(12):
                self.produce("customers", b"ann", SECRET + bytes(50_000))
            self.wait(1_000_000)
            if len([path for path in self.holders() if path.startswith("wal/")]) >= 2 * nodes:
                return
        pytest.fail("the secret is in too few files of the WAL")

    def produce(self, topic, key, value):
        now_ms = self.cluster.reactor.wall_ms()
        batch = build_batch([Record(key=key, value=value)], base_timestamp=now_ms)
        self.cluster.run(self.client.produce(topic, 0, bytes(batch)))

    def wait(self, duration_us):
        async def sleep():
            await self.cluster.sleep(duration_us)

        self.cluster.run(sleep())

    def delete(self):
        self.cluster.run(self.client.delete_topic("customers"))

    def compact(self):
        self.produce("customers", b"ann", None)
        now_ms = str(self.cluster.reactor.wall_ms())
        self.configure("customers", {"compaction.requested.ms": now_ms})

    def configure(self, topic, settings):
        self.cluster.run(
            configs.alter(self.client, configs.ConfigOwnerType.TOPIC, {topic: settings})
        )

    def holders(self):
        disks = [broker.disk for broker in self.cluster.brokers.values()]
        return [path for disk in disks for path, data in files_of(disk, "") if SECRET in data]

    def rolls(self):
        return self.cluster.brokers[1].broker.engine.wal.statistics().rolls


def files_of(disk, folder):
    for name in disk.listdir(folder):
        path = f"{folder}/{name}".lstrip("/")
        try:
            file = disk.open(path)
        except IsADirectoryError:
            yield from files_of(disk, path)
        else:
            yield path, bytes(file.pread(file.size(), 0))
            file.close()


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("how", ["delete", "compact"])
def test_erased_values_leave_all_files(how, nodes):
    customers = Customers(nodes)
    getattr(customers, how)()
    customers.wait(SOON_US)
    assert customers.holders() == []
    for broker in customers.cluster.brokers.values():
        assert not erasure_marker.is_marked(broker.disk, "wal")
        assert broker.broker.engine.wal.spares


def test_segments_that_stay_for_many_groups_are_erased_too(monkeypatch):
    monkeypatch.setattr(Wal, "parts_for_groups", 2)
    test_erased_values_leave_all_files("delete", 1)


def test_a_restart_does_not_forget_an_erasure():
    customers = Customers()
    customers.delete()
    customers.wait(2_000_000)
    customers.cluster.brokers[1].crash()
    customers.cluster.start()
    customers.wait(SOON_US)
    assert customers.holders() == []


def test_power_can_fail_before_each_disk_call_of_an_erasure():
    for calls in range(1000):
        customers = Customers(seed=calls)
        broker = customers.cluster.brokers[1]
        customers.delete()
        customers.wait(ERASURE_DELAY_US - 500_000)
        broker.disk.cut_at_call = broker.disk.calls + calls + 1
        try:
            customers.wait(3_000_000)
            break
        except PowerCut:
            broker.crash()
        customers.cluster.start()
        customers.wait(SOON_US)
        assert customers.holders() == []
        assert customers.cluster.run(customers.client.list_offsets("other", 0)) == 1
    assert 10 < calls < 100


def test_many_deletions_share_one_erasure_in_each_interval():
    customers = Customers()
    customers.delete()
    customers.wait(SOON_US)
    rolls = customers.rolls()
    for _ in range(5):
        customers.cluster.run(customers.client.create_topic("customers", 1, 1))
        customers.produce("customers", b"ann", SECRET)
        customers.delete()
        customers.wait(SOON_US)
    assert customers.rolls() == rolls
    customers.wait(ERASURE_INTERVAL_US - 5 * SOON_US)
    assert (customers.rolls(), customers.holders()) == (rolls + 1, [])


def test_retention_and_ordinary_compactions_erase_nothing():
    customers = Customers()
    rolls = customers.rolls()
    customers.configure("other", {"retention.ms": "1000"})
    customers.configure("customers", {"segment.ms": "1000"})
    customers.wait(2 * SOON_US)
    assert customers.cluster.replicas("other", 0)[1].log_start_offset == 1
    assert customers.cluster.replicas("customers", 0)[1].log.compacted.files
    assert customers.rolls() == rolls


def erased(how):
    return lambda patch: test_erased_values_leave_all_files(how, 1)


MUTANTS = [
    (ReplicaManager.delete_later, "self.erase_wal()", "pass", erased("delete")),
    (CompactedPartition.done, "self._erase_wal()", "pass", erased("compact")),
    (Spares._release, "<= self.erased_through", "< 0", erased("delete")),
    (
        WalRecycler._leave_erased_segment,
        "self._wal.leave_erased_segment()",
        "pass",
        erased("delete"),
    ),
    (Spares.erase, "self._unerased += self._ready", "return", erased("delete")),
    (
        Wal.surplus_parts,
        "> self._spares.erased_through",
        "> 0",
        test_segments_that_stay_for_many_groups_are_erased_too,
    ),
    (
        erasure_marker.is_marked,
        "return fs",
        "return False and fs",
        lambda patch: test_a_restart_does_not_forget_an_erasure(),
    ),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, test", MUTANTS, ids=[each[0].__qualname__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, test, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError, match="wal/"):
        test(monkeypatch)
