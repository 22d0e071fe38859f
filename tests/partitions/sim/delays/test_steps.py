"""A delivery changes only the time, whatever happens to its step."""

from collections import Counter

import pytest

from metadata.cluster.feature_levels import LEVEL_FEATURE
from metadata.cluster.quorum import controller
from partitions.broker.api.admin.delays import request
from partitions.broker.api.data.deliveries import DelayedDeliveries
from partitions.broker.api.share_groups import dead_letters
from partitions.broker.delays import control_entries, delivery, replicas
from partitions.broker.delays.cancellations import Cancellations
from partitions.broker.delays.delivery import PartitionDelivery
from partitions.broker.delays.index import limits
from partitions.clients.kafka import ClientError
from partitions.protocol.records import Codec, Record, split_batches
from raftlog.boundary import PeriodicTask
from tests.partitions.sim.delay_topics import DELAY_TOPIC, Scene, after

pytestmark = pytest.mark.sim


def at(time_ms, value):
    return Record(value=value, headers=(("deliver-at", b"%d" % time_ms),))


def forms(scene):
    batches = split_batches(scene.run(scene.client.fetch("t", 0, 0)).records)
    return [(header.records_count, header.codec) for header, _ in batches]


@pytest.mark.parametrize("is_on_disk", [False, True])
def test_batches_stay_apart_with_their_codecs(monkeypatch, is_on_disk):
    if is_on_disk:
        monkeypatch.setattr(limits, "RUN_OFFSETS", 4)
    scene = Scene()
    due_ms, sent = scene.client.network.wall_ms() + 2000, [(1, Codec.NONE), *enumerate(Codec, 1)]
    for count, codec in sent:
        scene.send(*[at(due_ms, b"job")] * count, codec=codec)
    scene.wait(3)
    assert forms(scene) == sent
    if not is_on_disk:  # A step ends where it would have to wait for the disk.
        assert len({each.timestamp for each in scene.records()}) == 1


def test_a_step_takes_all_batches_that_fit_whole(monkeypatch):
    monkeypatch.setattr(delivery, "STEP_RECORDS_MAX", 4)
    scene = Scene()
    due_ms = scene.client.network.wall_ms() + 1000
    for count in (2, 2, 3, 2):
        scene.send(*[at(due_ms, b"job")] * count)
    scene.wait(2)
    assert list(Counter(each.timestamp for each in scene.records()).values()) == [4, 3, 2]


def test_the_rest_of_a_step_arrives_once_after_a_trim_and_a_new_leader(monkeypatch):
    scene, send = Scene(), DelayedDeliveries.send

    def only_two(self, group, delay_topic_id, batches, time_ms, done):
        first = dict(list(batches.items())[:2])
        send(self, group, delay_topic_id, first, time_ms, (lambda _: None) if first else done)

    due_ms = scene.client.network.wall_ms() + 1000
    with monkeypatch.context() as patch:
        patch.setattr(DelayedDeliveries, "send", only_two)
        for value in (b"a", b"b", b"c", b"d"):
            scene.send(at(due_ms, value))
        scene.wait(2)
    scene.run(scene.client.delete_records("r", 0, 1))
    monkeypatch.setattr(request, "DELIVERY_WAIT_US", 500_000)
    with pytest.raises(ClientError, match="in flight"):
        scene.cancel(3)
    scene.cluster.leader("r", 0).crash()
    scene.wait(4)
    assert scene.values() == [b"a", b"b", b"c", b"d"]


def test_a_step_that_the_target_turns_away_is_withdrawn():
    scene = Scene(target={"min.insync.replicas": "3"})
    scene.send(after("0s", b"first"))
    scene.wait(1)
    scene.send(after("40s", b"gone"), after("40s", b"last"))
    leaders = [scene.cluster.leader(topic, 0) for topic in "rt"]
    follower = next(each for each in scene.cluster.running() if each not in leaders)
    follower.crash()
    scene.wait(42)
    assert scene.leading("r").delay_partition.leading().state.step.plan is None
    assert [each.offset for each in scene.state().records] == [1, 2]
    assert scene.cancel(1) == [1]
    follower.start()
    scene.wait(5)
    assert scene.values() == [b"first", b"last"]


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_new_record_is_no_repetition_of_a_step_that_the_log_has_lost(monkeypatch, is_mutant):
    async def not_asking(self, group):
        pass

    if is_mutant:
        monkeypatch.setattr(PartitionDelivery, "_learn_last_sequence", not_asking)
    scene = Scene()
    scene.send(after("1s", b"new"))
    replica, targets = scene.leading("r"), scene.cluster.brokers[1].broker.services.deliveries
    lost = {replica.log.last().index + 1: bytearray(scene.batch(Record(value=b"old")))}
    now_ms = scene.client.network.wall_ms()
    targets.send(scene.leading("t").group, replica.topic_id, lost, now_ms, lambda _: None)
    scene.wait(2)
    assert scene.values() == ([b"old"] if is_mutant else [b"old", b"new"])


def test_a_time_that_was_served_leaves_the_next_pause_on():
    scene = Scene(delay_topic={"delay.default.ms": "3000"})
    scene.run(scene.client.create_topic("outer", 1, 3, {"delay.target.topic": "r"}))
    now_ms = scene.client.network.wall_ms()
    scene.send(at(now_ms + 500, b"served"), topic="outer")
    scene.send(at(now_ms + 500, b"own time"), at(now_ms - 500, b"never served"))
    scene.wait(3)
    assert scene.values() == [b"never served", b"own time"]
    scene.wait(1)
    assert tuple(scene.records()[2].headers) == at(now_ms + 500, b"").headers


def test_a_dead_letter_pauses_although_its_time_has_passed():
    scene = Scene()
    settings = DELAY_TOPIC | {"delay.default.ms": "3000", dead_letters.ENABLED: "true"}
    scene.run(scene.client.create_topic("dlq.t", 1, 3, settings))
    scene.wait(1)
    topics, errors = scene.cluster.brokers[1].broker.services.dead_letters._topics, []
    dead_letter = scene.batch(at(scene.client.network.wall_ms() - 500, b"letter"))
    topics.write(topics.find("dlq.t", scene.leading("t")), dead_letter, errors.append)
    scene.wait(2)
    assert (errors, scene.values()) == ([None], [])
    scene.wait(2)
    assert scene.values() == [b"letter"]


def test_what_a_delay_topic_holds_at_level_8_arrives_once_at_level_9(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(controller, "LEVEL_MAX", 8)
        scene = Scene(delay_topic={"delay.default.ms": "9000"})
    now_ms = scene.client.network.wall_ms()
    scene.send(at(now_ms - 1, b"at once"), after("8s", b"gone"), after("8s", b"gone too"))
    scene.send(at(now_ms + 1000, b"a"), Record(value=b"last"))
    scene.send(at(now_ms + 1000, b"b"))
    assert scene.cancel(1) == [1]
    scene.wait(2)
    assert forms(scene) == [(1, Codec.NONE), (2, Codec.NONE)]
    assert scene.leading("r").log.states.state_controls.keys() == {
        control_entries.STEP,
        control_entries.CANCELLED,
    }
    scene.run(scene.client.update_features(LEVEL_FEATURE, 9))
    scene.wait(0.5)
    assert scene.cancel(2) == [2]
    scene.restart()
    scene.wait(10)
    assert scene.values() == [b"at once", b"a", b"b", b"last"]


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_leader_delivers_nothing_until_it_has_loaded_all_cancellations(monkeypatch, is_mutant):
    scene = Scene()
    scene.send(after("3s", b"gone"), after("3s", b"kept"))
    scene.cancel(0)
    loaded_us, load = scene.cluster.reactor.now_us() + 10_000_000, Cancellations._load

    def load_late(self, committed):
        return load(self, committed) if scene.cluster.reactor.now_us() >= loaded_us else is_mutant

    class SlowTask(PeriodicTask):  # Slices take no simulated time otherwise.
        def after(self, delay_us):
            super().after(delay_us + 100_000)

    monkeypatch.setattr(Cancellations, "_load", load_late)
    monkeypatch.setattr(replicas, "PeriodicTask", SlowTask)
    scene.restart()
    scene.wait(12)
    assert scene.values() == ([b"gone", b"kept"] if is_mutant else [b"kept"])
