"""A partition is rewound, and those who hold its offsets, epochs or marks are not."""

from functools import partial
from random import Random

import pytest

from partitions.broker import recover
from partitions.broker.coordinators.groups.rewinds import PATIENCE_US, Rewinds
from partitions.broker.coordinators.groups.share.state_records import ShareSnapshot
from partitions.broker.coordinators.runtime.loading import Loader
from partitions.broker.coordinators.transactions.coordinator import TransactionCoordinator
from partitions.broker.replicas.replica import PartitionReplica
from partitions.clients.kafka import (
    ClientError,
    CoordinatorDestination,
    LeaderDestination,
    TopicPartition,
    configs,
    offsets,
    pending_operations,
)
from partitions.clients.kafka.groups import progress, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ACCEPT, ClientShareSession, PartitionId
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.testing import SimCluster
from partitions.testing.consumer import SimConsumer
from partitions.testing.logs import quiet_logs
from partitions.testing.transactions import SimCommitter
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.stories import wait, within

pytestmark = pytest.mark.sim
PLACE = TopicPartition("t", 0)
WAL_SEGMENT_BYTES = 1024 * 1024
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}


@pytest.fixture(autouse=True)
def quiet():
    with quiet_logs():
        yield


class Scene:
    """Broker 3 misses what happens after `fall_behind`, and `rewind` forces its replicas."""

    def __init__(self, brokers=3):
        self.cluster = SimCluster(1, brokers, voters=(1, 2, 3), settings=SETTINGS)
        self.cluster.start()
        self.client, self.run = self.cluster.client(), self.cluster.run
        self.run(self.cluster.all_alive())
        self.run(self.client.create_topic("t", 1, 3))

    def write(self, count, topic="t", value=b"x"):
        for _ in range(count):
            self.run(self.client.produce(topic, 0, batch_of(value)))

    def values(self):
        """What a consumer with `read_committed` gets."""
        self.client.read_committed = True
        reader = SimConsumer(self.client, "t", 1)
        self.run(reader.read_to_end())
        return list(filter(None, reader.values[0]))

    def fall_behind(self):
        wait(self.cluster, 1)
        self.cluster.brokers[3].kill()
        wait(self.cluster, 3)

    def rewind(self, *topics, starts=(1, 2, 3)):
        wait(self.cluster, 5)
        for broker in self.cluster.running():
            broker.crash()
        *others, survivor = self.cluster.brokers.values()
        here = recover.examine(survivor.disk, WAL_SEGMENT_BYTES)
        copies = [copy for copy in here.copies if copy.topic in topics]
        kept = [each.replica for each in others]
        with pytest.MonkeyPatch.context() as patch:  # A restore also rewinds an only voter.
            patch.setattr(recover.LocalReplica, "can_start_alone", lambda self, properties: False)
            plan = recover.plan(here.properties, copies, kept, accept_worse=False, digits=bytes(8))
        recover.force(survivor.disk, plan, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
        report = recover.RecoveryReport(
            plan.properties, here.copies, tuple(each.group for each in copies)
        )
        for broker in others:
            following = recover.plan_follow(recover.examine(broker.disk, WAL_SEGMENT_BYTES), report)
            recover.follow(
                broker.disk, following, report, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(1)
            )
        for node in starts:
            self.cluster.brokers[node].start()
        wait(self.cluster, 5)

    def commit(self, group, offset, *, epoch=-1, keep_ms=None):
        request = offsets.commit_request(group, {PLACE: offset})
        request.topics[0].partitions[0].committed_leader_epoch = epoch
        versions = range(6, 10)
        if keep_ms is not None:
            request.retention_time, versions = keep_ms, range(2, 3)
        self.run(
            self.client.request(
                CoordinatorDestination(group), request, version=versions, idempotent=True
            )
        )

    def committed(self, group):
        return self.run(offsets.committed(self.client, group, [PLACE], stable=True))[PLACE].offset

    def replica(self):
        assert within(self.cluster, 20, lambda: self.cluster.leader("t", 0))
        return self.cluster.replicas("t", 0)[self.cluster.leader("t", 0).node]

    def share_from(self, offset):
        assert self.run(
            resets.set_offsets(self.client, "q", GroupProtocol.SHARE, {PLACE: offset})
        ) == {PLACE: 0}

    def share_position(self):
        return self.run(progress.positions(self.client, "q", GroupProtocol.SHARE))[PLACE]

    def work(self, leaves=()):
        """Return the offsets that a member gets. It accepts all but `leaves`."""
        place = PartitionId(self.replica().topic_id, 0)

        async def story():
            client = self.cluster.client()
            session = ClientShareSession(
                client, await client.locate(LeaderDestination("t", 0)), "q", "member", 5
            )
            got = [m.record.offset for m in (await session.fetch({place}, 100, 3000)).messages]
            if got:
                await session.acknowledge(place, [(at, ACCEPT) for at in got if at not in leaves])
            session.close()
            return got

        return self.run(story())

    def send(self, producer, value, sequence):
        identity, epoch = producer.identity
        fields = {"producer_id": identity, "producer_epoch": epoch, "transactional": True}
        self.run(producer.add([PLACE]))
        self.run(producer.produce("t", 0, batch_of(value, base_sequence=sequence, **fields)))

    def producer(self, version=1):
        producer = self.cluster.transactional_producer("payer", version=version)
        self.run(producer.start())
        return producer


def test_groups_continue_at_the_first_new_record():
    scene = Scene()
    scene.write(5)
    scene.commit("early", 3)
    producer = scene.producer()
    scene.fall_behind()
    scene.write(5)
    old_epoch = scene.replica().leader_epoch
    scene.commit("plain", 10)
    scene.commit("epoch", 10, epoch=old_epoch)
    scene.commit("expiring", 10, keep_ms=10**9)
    scene.run(producer.commit_offsets(SimCommitter("paid"), {PLACE: 10}))
    scene.run(producer.end(commits=True))
    scene.rewind("t")
    scene.write(15)
    groups = ["plain", "epoch", "expiring", "paid"]
    assert [scene.committed(each) for each in ["early", *groups]] == [3, 5, 5, 5, 5], "skipped"
    assert scene.replica().end_of_epoch(old_epoch).end_offset == 5, "KIP-320"

    scene.commit("plain", 10)
    scene.commit("epoch", 10, epoch=scene.replica().leader_epoch)
    scene.commit("expiring", 10, keep_ms=10**9)
    scene.run(producer.commit_offsets(SimCommitter("paid"), {PLACE: 10}))
    scene.run(producer.end(commits=True))
    scene.commit("unaware", 10, epoch=old_epoch)
    scene.rewind("t")  # It loses nothing, like a restore from snapshots of one instant.
    assert [scene.committed(each) for each in [*groups, "unaware"]] == [10, 10, 10, 10, 5], "again"


def test_a_recreated_partition_is_read_from_its_start():
    scene = Scene(4)
    scene.commit("g", 0)
    scene.share_from(0)
    for topic, nodes in ("t", [4]), (CONSUMER_OFFSETS, [1]), ("__share_group_state", [1]):
        scene.run(scene.client.reassign(topic, 0, nodes))
    wait(scene.cluster, 10)
    scene.write(10)
    scene.commit("g", 10)
    assert scene.work() == list(range(10))
    lost = scene.cluster.brokers[4]
    lost.crash()
    lost.lose_disk()
    lost.format([scene.cluster.brokers[node] for node in (1, 2, 3)])
    lost.start()
    wait(scene.cluster, 30)
    scene.run(pending_operations.request(scene.client, "recreate", 4))
    scene.write(15)
    assert scene.committed("g") == 0, "skipped"
    assert scene.work() == list(range(15)), "skipped"


def test_a_share_group_keeps_what_it_has_done_before_the_rewind():
    scene = Scene()
    at_once = {"q": {"share.redelivery.backoff.ms": "0"}}
    scene.run(configs.alter(scene.client, configs.ConfigOwnerType.GROUP, at_once))
    scene.share_from(0)
    scene.write(5)
    scene.fall_behind()
    scene.write(5)
    assert scene.work(leaves=[2, 7]) == list(range(10))
    scene.rewind("t")
    scene.write(7)
    assert scene.share_position().offset == 2
    assert scene.work() == [2, *range(5, 12)], "skipped"
    scene.rewind("t")
    assert scene.share_position().lag == 0
    assert scene.work() == []


def test_an_operators_offset_for_a_share_group_is_of_the_present_history():
    scene = Scene()
    scene.write(5)
    scene.fall_behind()
    scene.write(5)
    scene.share_from(10)
    scene.rewind("t")
    scene.write(7)
    assert (scene.share_position().offset, scene.share_position().lag) == (5, 7)
    scene.share_from(11)
    assert scene.work() == [11], "again"


def test_offsets_wait_for_the_partition_after_a_restore_but_not_for_good():
    scene = Scene()
    scene.run(scene.client.reassign("t", 0, [1]))
    scene.commit("g", 10)
    wait(scene.cluster, 10)
    scene.rewind(CONSUMER_OFFSETS, starts=(2, 3))
    began_us, scene.client.patience_us = scene.cluster.reactor.now_us(), 2 * PATIENCE_US
    assert scene.committed("g") == 10
    assert scene.cluster.reactor.now_us() - began_us >= PATIENCE_US, "hasty"


@pytest.mark.parametrize("version", [1, 2])
def test_a_transaction_whose_abort_is_lost_stays_aborted(version):
    scene = Scene()
    producer = scene.producer(version)
    scene.commit("g", 0)
    scene.send(producer, b"aborted", 0)
    scene.run(producer.commit_offsets(SimCommitter("g"), {PLACE: 1}))
    scene.fall_behind()
    scene.run(producer.end(commits=False))
    scene.rewind("t", CONSUMER_OFFSETS)
    producer = scene.producer(version)
    scene.send(producer, b"committed", 0)
    scene.run(producer.commit_offsets(SimCommitter("other"), {PLACE: 1}))
    scene.run(producer.end(commits=True))
    wait(scene.cluster, 1)
    assert scene.values() == [b"committed"], "visible"
    assert scene.committed("g") == 0, "visible"


def test_the_producer_of_a_transaction_that_was_open_cannot_continue_it():
    scene = Scene()
    producer = scene.producer()
    scene.send(producer, b"first half", 0)
    scene.fall_behind()
    scene.rewind("t")
    with pytest.raises(ClientError, match="epoch"):
        scene.send(producer, b"second half", 1)


@pytest.mark.parametrize("is_open", [False, True])
def test_a_rewound_coordinator_gives_no_epoch_out_twice(is_open):
    scene = Scene()
    producer = scene.producer()
    if is_open:
        scene.send(producer, b"aborted", 0)
    scene.fall_behind()
    producer = scene.producer()
    scene.send(producer, b"old", 0)
    scene.run(producer.end(commits=True))
    scene.rewind(TRANSACTION_STATE)
    used, producer = producer.identity, scene.producer()
    assert producer.identity != used, "reused"
    scene.send(producer, b"new", 0)
    scene.run(producer.end(commits=True))
    wait(scene.cluster, 1)
    assert scene.values() == [b"old", b"new"], "lost"


@pytest.mark.parametrize("rewound", ["r", "t"])
def test_delayed_records_are_delivered_after_a_rewind(rewound):
    scene = Scene()
    scene.run(scene.client.create_topic("r", 1, 3, {"delay.target.topic": "t"}))
    scene.write(2, "r", b"old")
    scene.fall_behind()
    for _ in range(10):
        scene.write(1, "r", b"late")
        wait(scene.cluster, 0.3)
    scene.rewind(rewound)
    scene.write(3, "r", b"new")
    wait(scene.cluster, 2)
    late = [b"late"] * (10 if rewound == "r" else 0)
    assert scene.values() == [b"old"] * 2 + late + [b"new"] * 3, "lost"


def _load_only_what_is_committed(self, *arguments, init=Loader.__init__):
    init(self, *arguments)
    self._end = self._replica.high_watermark


GROUPS = test_groups_continue_at_the_first_new_record
ABORTED = partial(test_a_transaction_whose_abort_is_lost_stays_aborted, 1)
MUTANTS = [
    (Rewinds, "corrected", lambda self, group, epoch, offset: offset, "skipped", GROUPS),
    (Rewinds, "present_epoch", lambda self, group: 0, "again", GROUPS),
    (
        Rewinds,
        "present_epoch",
        lambda self, group: 0,
        "again",
        test_an_operators_offset_for_a_share_group_is_of_the_present_history,
    ),
    (
        Rewinds,
        "_has_waited_for",
        lambda self, groups: True,
        "hasty",
        test_offsets_wait_for_the_partition_after_a_restore_but_not_for_good,
    ),
    (
        ShareSnapshot,
        "surviving",
        lambda self, histories: self,
        "skipped",
        test_a_share_group_keeps_what_it_has_done_before_the_rewind,
    ),
    (PartitionReplica, "_abort_rewound_transactions", lambda self: None, "visible", ABORTED),
    (Loader, "__init__", _load_only_what_is_committed, "visible", ABORTED),
    (
        TransactionCoordinator,
        "_past_lost_epochs",
        lambda self, name, known: known,
        "reused",
        partial(test_a_rewound_coordinator_gives_no_epoch_out_twice, is_open=False),
    ),
]


@pytest.mark.parametrize(("owner", "name", "wrong", "harm", "story"), MUTANTS)
def test_mutants(owner, name, wrong, harm, story, monkeypatch):
    monkeypatch.setattr(owner, name, wrong)
    with pytest.raises(AssertionError, match=f"^{harm}"):
        story()
