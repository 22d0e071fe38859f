"""The commands' reader against simulated brokers: sessions, wide brokers, racks and quotas."""

import random

import pytest

from partitions.clients.kafka import ANY, Client, RetryPolicy, TopicPartition, records, topics
from partitions.clients.kafka import reader as reading
from partitions.clients.kafka.quota_pauses import QuotaPauses
from partitions.clients.kafka.ranges import ENDLESS
from partitions.clients.kafka.reader import FetchOptions, FetchOutcome, RangeReader
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster

SELECTOR = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
STEP_US = 20_000


class Following:
    """A cluster with a rack for each broker, and a reader that follows the topic `t`."""

    def __init__(self, nodes, partitions, *, seed=1, settings=None, **options):
        settings = {"replica.selector.class": SELECTOR, "log.retention.ms": "-1"} | (settings or {})
        self.cluster = cluster = SimCluster(seed, nodes, settings=settings)
        for node, broker in cluster.brokers.items():
            broker.settings["broker.rack"] = f"rack{node}"
        cluster.start()
        retry = RetryPolicy(60, wait_for_cluster=True)
        self.writer = Client(cluster.network(), cluster.bootstrap, timeout_s=2, retry=retry)
        cluster.run(cluster.all_alive())
        cluster.run(topics.create(self.writer, "t", partitions, nodes))
        self.ends = {TopicPartition("t", number): 0 for number in range(partitions)}
        self.reached = dict(self.ends)
        self.client = Client(cluster.network(), cluster.bootstrap, timeout_s=10)
        self.pauses, self.fetches = QuotaPauses(), []
        ranges = dict.fromkeys(self.ends, range(ENDLESS))
        options = FetchOptions(wait_ms=500, **options)
        self.reader = RangeReader(self.client, ranges, options, self.pauses)
        cluster.spawn(self._keep_sending())

    async def _keep_sending(self):
        while True:
            self._send()
            await self.cluster.sleep(STEP_US)

    def _send(self):
        for request in self.reader.requests():
            self.cluster.spawn(self._run(request))

    async def _run(self, request):
        outcome = await request
        if isinstance(outcome, FetchOutcome):
            self.fetches.append(outcome)
        for found in self.reader.take(outcome):
            assert found.offsets.start == self.reached[found.partition]
            self.reached[found.partition] = found.offsets.stop
        self._send()

    def write(self, number, size=1):
        partition = TopicPartition("t", number)
        batch = bytes(build_batch([Record(value=bytes(size))], base_timestamp=1))
        offset = self.cluster.run(records.produce(self.writer, partition, batch, idempotent=True))
        self.ends[partition] = offset + 1

    def wait(self, seconds):
        async def sleep():
            await self.cluster.sleep(int(seconds * 1e6))

        self.cluster.run(sleep())

    def catch_up(self, limit_s=15):
        for _ in range(limit_s * 10):
            if all(self.reached[each] >= end for each, end in self.ends.items()):
                return
            self.wait(0.1)
        pytest.fail(f"{self.reached} of {self.ends}: {self.reader.errors}")


def entries(fetch):
    """Count the partitions in a request and its response."""
    return len(fetch.request.positions) + sum(len(x.partitions) for x in fetch.response.responses)


def test_a_round_costs_only_the_partitions_that_have_news(monkeypatch):
    own = Following(1, 100)
    own.wait(3)
    own.fetches.clear()
    placed, place = [], own.reader._place
    monkeypatch.setattr(own.reader, "_place", lambda *given: placed.append(place(*given)))
    for number in range(10):
        own.write(number)
        own.catch_up()
    assert sum(map(entries, own.fetches)) <= 30 and len(placed) <= 20


def test_a_broker_without_free_sessions_gets_full_requests():
    own = Following(1, 10, settings={"max.incremental.fetch.session.cache.slots": "0"})
    own.wait(3)
    own.write(9)
    own.catch_up()
    assert entries(own.fetches[-1]) == 20


def test_a_lost_session_is_opened_again_without_an_error():
    own = Following(1, 10)
    own.wait(3)
    own.client.close()  # The session belongs to its connection.
    own.wait(3)
    (session,) = {each.session for each in own.fetches[-2:]}
    session._epoch += 5
    own.wait(2)
    own.write(3)
    own.catch_up()
    failed = [each.response for each in own.fetches if isinstance(each.response, Exception)]
    assert failed[-1].code.name == "INVALID_FETCH_SESSION_EPOCH"
    assert own.fetches[-1].request.is_incremental and not own.reader.errors


def test_more_partitions_than_a_request_may_have_take_turns(monkeypatch):
    monkeypatch.setattr(reading, "FOLLOWED_PARTITIONS_MAX", 10)
    own = Following(1, 25)
    for number in (0, 12, 24, 24, 0):
        own.write(number)
        own.catch_up()
    assert max(len(each.request.positions) for each in own.fetches) == 10
    own.fetches.clear()
    own.wait(5)
    assert len(own.fetches) <= 33  # Three long polls share each wait.


def test_a_rack_is_read_again_after_its_broker_was_away():
    own = Following(3, 1, rack="rack3")
    own.write(0)
    near = next(node for node in (3, 2) if own.cluster.leader("t", 0).node != node)
    own.reader._options = own.reader._options._replace(rack=f"rack{near}")
    own.wait(3)
    own.cluster.brokers[near].kill()
    own.write(0)
    own.catch_up()
    own.wait(2 * reading.REFRESH_S + 1)
    assert near not in own.client.routes.brokers
    own.cluster.start()
    own.wait(15)
    own.write(0)
    own.catch_up()
    assert own.fetches[-1].broker == own.cluster.bootstrap[near - 1]


def test_nothing_is_sent_during_the_pause_of_a_quota():
    own, schema = Following(1, 1), wire.alter_client_quotas
    entry = schema.RequestEntryData(
        entity=[schema.EntityData(entity_type="client-id", entity_name=None)],
        ops=[schema.OpData(key="consumer_byte_rate", value=1000)],
    )
    own.cluster.run(own.writer.request(ANY, schema.AlterClientQuotasRequest(entries=[entry])))
    own.wait(2)
    own.fetches.clear()
    for _ in range(3):
        own.write(0, 50_000)
    own.catch_up(limit_s=200)
    assert not [each for each in own.fetches if isinstance(each.response, Exception)]
    assert own.pauses.passed_s(own.client.network.now_s()) > 3 * own.client.timeout_s


@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 40))]
)
def test_every_offset_is_read_once_through_faults(monkeypatch, seed):
    rng = random.Random(seed)
    monkeypatch.setattr(reading, "FOLLOWED_PARTITIONS_MAX", rng.choice([9, 100]))
    monkeypatch.setattr(reading, "REFRESH_S", rng.choice([0.3, 30]))
    own = Following(3, 30, seed=seed, rack=["", "rack2"][seed % 2])
    cluster = own.cluster
    for _ in range(4):
        broker = cluster.brokers[rng.randint(1, 3)]
        faults = [broker.kill, broker.crash, own.client.close]
        rng.choice([*faults, lambda node=broker.node: cluster.cut_off(node)])()
        for number in rng.sample(range(30), 6):
            own.write(number)
        own.catch_up(limit_s=45)
        cluster.heal()
        cluster.start()
        own.wait(rng.choice([2, 5]))
    own.wait(12)
    assert not own.reader.errors
