"""A read waits for the final records behind an open transaction, and for no others."""

from unittest.mock import AsyncMock

import pytest

from partitions.clients.kafka import TopicPartition, read_ends, transactions
from partitions.clients.kafka.ranges import TimeRange
from partitions.clients.kafka.read_ends import await_final_records
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from tests.kits.sim.clusters import TIME_MS, batch_of

AT = TopicPartition("t", 0)
PATIENCE_S = 20
SETTINGS = {
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
}


class Log:
    """A partition whose offset 0 is in a transaction that is open."""

    def __init__(self):
        self.cluster = SimCluster(1, 1, settings=SETTINGS)
        self.cluster.start()
        self.run, self.client = self.cluster.run, self.cluster.client()
        self.run(self.cluster.all_alive())
        self.run(self.client.create_topic("t", 1, 1))
        self.first = self.begin("first")

    def begin(self, name):
        producer = self.cluster.transactional_producer(name)
        self.run(producer.start())
        producer_id, epoch = producer.identity
        own = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 0}
        self.run(producer.add([AT]))
        self.run(producer.produce(*AT, batch_of(b"x", transactional=True, **own)))
        return producer

    def write(self, kind):
        if kind == "plain":
            self.run(self.client.produce(*AT, batch_of(b"x")))
        elif kind == "open":
            self.begin(kind)
        else:
            self.run(self.begin(kind).end(commits=kind == "committed"))

    def read(self, start=0, stop=None, **more):
        """Return the end, whether records are held back, and the whole seconds of the wait."""
        (replica,) = self.cluster.replicas(*AT).values()
        wanted, now_s = range(start, stop or replica.high_watermark), self.client.network.now_s
        began_s = now_s()
        self.run(self.client.brokers())
        found = self.run(
            await_final_records(self.client, {AT: 0}, {AT: wanted}, PATIENCE_S, **more)
        )
        return found.ends[AT], bool(found.held_back), int(now_s() - began_s)


@pytest.fixture
def log():
    with quiet_logs():
        yield Log()


NO_WAIT, FAILS = (0, False, 0), (0, True, PATIENCE_S)


@pytest.mark.parametrize(
    ("kinds", "result"),
    [
        ((), NO_WAIT),
        (("aborted", "open"), NO_WAIT),
        (("plain",), FAILS),
        (("committed",), FAILS),
        (("open", "aborted", "plain"), FAILS),
    ],
)
def test_only_final_records_are_waited_for(log, kinds, result, monkeypatch):
    monkeypatch.setattr(read_ends, "SCAN_BYTES", 1)
    for kind in kinds:
        log.write(kind)
    assert log.read() == result


def test_only_wanted_records_are_waited_for(log):
    log.write("plain")
    log.write("open")
    assert log.read(stop=1) == log.read(start=2) == NO_WAIT
    assert log.read(times=TimeRange(None, TIME_MS).timestamps) == NO_WAIT
    assert log.read(times=TimeRange(TIME_MS + 1, None).timestamps) == NO_WAIT
    assert log.read(times=TimeRange(TIME_MS, TIME_MS + 1).timestamps) == FAILS


def test_the_wait_ends_with_the_transaction_although_another_is_open(log):
    async def abort_later():
        await log.client.network.sleep(3)
        await log.first.end(commits=False)

    log.write("plain")
    log.write("open")
    log.cluster.spawn(abort_later())
    assert log.read() == (2, False, 3)


def test_a_commit_counts_before_its_marker_is_written(log, monkeypatch):
    producer_id = log.first.identity.producer_id
    assert log.run(log.client.brokers())
    assert log.run(transactions.states_of(log.client, [producer_id])) == {producer_id: "Ongoing"}
    states = AsyncMock(return_value={producer_id: transactions.COMMITTING})
    monkeypatch.setattr(transactions, "states_of", states)
    assert log.read() == FAILS


def test_a_transaction_of_unknown_state_gets_a_moment_for_its_marker(log, monkeypatch):
    monkeypatch.setattr(transactions, "states_of", AsyncMock(return_value={}))
    assert log.read() == (0, False, read_ends.MARKERS_S)


def test_a_partition_that_cannot_be_searched_is_not_called_whole(log, monkeypatch):
    monkeypatch.setattr(read_ends, "fetch_all", AsyncMock(return_value={}))
    assert log.read() == FAILS


def test_mutant_that_ignores_markers_is_caught(log, monkeypatch):
    monkeypatch.setattr(read_ends, "parse_end_txn_marker", lambda batch: None)
    log.write("committed")
    log.run(log.client.network.sleep(1))
    with pytest.raises(AssertionError):
        assert log.read() == FAILS
