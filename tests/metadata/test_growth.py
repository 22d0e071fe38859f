"""No step of the cluster's metadata or of the store grows with the state."""

from metadata.cluster import records as r
from metadata.cluster.image import snapshot
from metadata.store.state import machine
from raftlog.types import ReplicaId
from tests.kits.growth import assert_flat, lines_run, longest_step
from tests.kits.metadata.samples import after, cluster, uuid


def topic(number):
    name, topic_id = f"t{number}", uuid(number)
    return [
        r.TopicCreated(topic_id, name),
        r.PartitionAssigned(topic_id, 0, number, (ReplicaId(0, bytes(16)),), 0),
        r.ConfigSet(r.ConfigResourceType.TOPIC, name, "retention.ms", "5"),
    ]


def with_topics(count):
    return after(cluster([None]), [each for n in range(1, count + 1) for each in topic(n)])


def with_keys(count):
    state = machine.StoreMachine()
    for number in range(count):
        state.keys.put(b"%d" % number, b"v", 0)
        state.keys.commit()
    return state


def test_a_change_of_the_metadata_visits_no_other_topic():
    def count(size):
        image = with_topics(size)
        return lines_run(lambda: after(after(image, topic(size + 1)), [r.TopicDeleted(uuid(1))]))

    assert_flat(count, 100)


def test_a_snapshot_of_the_metadata_goes_in_frames(monkeypatch):
    monkeypatch.setattr(snapshot, "RECORDS_PER_FRAME", 20)

    def count(size):
        image = with_topics(size)
        return longest_step(snapshot.snapshot_parts(image, image.position))

    assert_flat(count, 100)


def test_a_write_to_the_store_visits_no_other_key():
    def count(size):
        keys = with_keys(size).keys
        return lines_run(lambda: (keys.put(b"50", b"w", 0), keys.delete(b"60"), keys.commit()))

    assert_flat(count, 200)


def test_a_snapshot_of_the_store_goes_in_parts(monkeypatch):
    monkeypatch.setattr(machine, "SLICE_ITEMS", 50)

    def parts(state):
        yield from state.snapshot()

    assert_flat(lambda size: longest_step(parts(with_keys(size))), 200)
