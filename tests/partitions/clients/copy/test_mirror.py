"""Mirrors between two simulated clusters: their status, their stops, and their promotion."""

import pytest

from partitions.clients.copy.cluster import copy_states
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.mirror.following import Mirror, NothingToMirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import BackupMissing, CopyRefused
from partitions.clients.kafka import ClientError, imports, offsets, topics
from partitions.protocol.records import Record, build_batch
from partitions.testing.reading import visible
from tests.kits.clients.copies import SECOND_US, Site, committed, mutate, values
from tests.partitions.clients.copy.pair import PLACE, Pair, everything


def test_a_promotion_copies_the_rest_and_ends_the_mirror():
    pair = Pair()
    pair.run(pair.write("t", b"e"))
    pair.run(topics.grow(pair.old, "t", 2))
    pair.commit(4)
    assert [each[1:6] for each in pair.status()] == [
        (0, "behind", 4, 5, 1),
        (1, "current", 0, 0, 0),
    ]
    assert pair.promote(dry_run=True).obstacles and not pair.is_open()
    done = pair.promote()
    assert (done.obstacles, done.is_open) == ([], True)
    assert pair.run(visible(pair.new, "t")) == pair.run(visible(pair.old, "t"))
    assert pair.run(committed(pair.new, "g")) == {PLACE: 4}
    assert pair.run(pair.write("t", b"f", client=pair.new)) == 5
    with pytest.raises(NothingToMirror):
        pair.run(pair.mirror.cycle())
    with pytest.raises(BackupMissing):
        pair.promote()


def test_a_promotion_waits_for_producers_and_transactions():
    pair = Pair()

    async def produce():
        for _ in range(8):
            await pair.write("t", b"more")
            await pair.sleep(SECOND_US)

    pair.source.spawn(produce())
    assert "producers still write" in pair.promote().obstacles[0] and not pair.is_open()
    producer = pair.source.transactional_producer("tx", version=1)
    pair.run(producer.start())
    pair.run(producer.add([("t", 0)]))
    identity = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
    pair.run(
        pair.write("t", b"late", client=producer, transactional=True, base_sequence=0, **identity)
    )
    assert "open transaction" in pair.promote(15).obstacles[0] and not pair.is_open()
    assert pair.status()[0].lag > 0
    pair.run(pair.mirror.cycle())
    assert pair.mirror.progress.lag_s(pair.now_ms()) > 15
    pair.run(producer.end(commits=True))
    assert pair.promote(15).is_open
    found = pair.run(values(pair.new, "t"))
    assert found == pair.run(values(pair.old, "t")) and len(found) == 12


def test_a_cycle_that_a_promotion_overtakes_leaves_groups_alone():
    pair = Pair()
    pair.commit(3)
    pair.run(pair.write("t", b"e"))
    process = pair.process()

    async def take_over():
        await offsets.commit(pair.old, "g", {PLACE: 5})
        assert (await Promotion(*pair.clients(), everything).run(0)).is_open

    process.before["FETCH"] = take_over
    pair.run(Mirror(process.client(pair.source), process.client(pair.target)).cycle())
    assert pair.is_open() and pair.run(committed(pair.new, "g")) == {PLACE: 5}


def test_a_stop_outlasts_the_process_and_ends_with_the_copy():
    pair = Pair()
    pair.run(pair.write("t", b"e", b"f"))
    pair.run(pair.old.delete_records("t", 0, 5))
    for mirror in (pair.mirror, pair.new_mirror()):
        assert "deleted offset 4 before" in str(pair.run(mirror.cycle()).faults[0])
    assert "offset 4" in pair.run(copy_states.mirrored(pair.new))["t"].stopped
    assert pair.status()[0].state == "stopped"
    assert pair.promote(600).is_stopped and not pair.is_open()
    pair.run(topics.delete(pair.new, "t"))
    assert pair.run(pair.mirror.cycle()).faults == []
    assert pair.run(values(pair.new, "t")) == [b"f"]


def test_a_source_that_was_made_anew_is_only_left_by_force():
    pair = Pair()
    pair.run(topics.delete(pair.old, "t"))
    assert "no longer has this topic" in pair.status()[0].reason
    pair.run(pair.mirror.cycle())
    assert pair.mirror.progress.stopped_topics == 1
    pair.run(pair.topic("t"))
    pair.run(pair.write("t", b"w", b"x", b"y", b"z"))
    assert "made anew" in pair.promote(600).obstacles[0] and not pair.is_open()
    assert pair.promote(force=True).is_open
    assert pair.run(values(pair.new, "t")) == [b"b", b"c", b"d"]


def test_a_dead_source_is_only_left_by_force_which_names_the_offsets():
    pair = Pair()
    for broker in pair.source.running():
        broker.kill()
    with pytest.raises(ClientError):
        pair.promote()
    assert not pair.is_open()
    assert "t-0: offsets from 4 on may be missing" in pair.promote(force=True).obstacles
    assert pair.is_open() and pair.run(committed(pair.new, "g")) == {PLACE: 2}


@pytest.mark.parametrize("dry_run", [False, True])
def test_equal_ends_with_other_records_are_not_promoted(dry_run, monkeypatch):
    async def not_noticed_by_a_cycle(self, leader, place, position, read_back, in_depth):
        return position

    monkeypatch.setattr(ClusterSource, "_compared", not_noticed_by_a_cycle)
    pair = Pair()
    pair.run(pair.write("t", b"e"))
    other = build_batch([Record(value=b"other")], base_timestamp=pair.now_ms(), base_offset=4)
    pair.run(imports.append(pair.new, {PLACE: imports.ImportPiece(4, other, 5)}))
    (obstacle,) = pair.promote(dry_run=dry_run).obstacles
    assert obstacle.startswith("t-0: the source was truncated: it has lost offset 4,")
    mutate(monkeypatch, Promotion._tail, "return cause and", "return None and")
    assert pair.promote(dry_run=dry_run).obstacles == []


def test_a_promoted_topic_is_no_fault_and_a_foreign_one_is():
    pair = Pair()
    for name in ("empty", "other"):
        pair.run(pair.topic(name))
    pair.run(pair.mirror.cycle())
    assert pair.run(Promotion(*pair.clients(), "t".__eq__).run(0)).is_open
    pair.run(pair.write("t", b"new", client=pair.new))
    for mirror in (pair.mirror, pair.new_mirror()):
        done = pair.run(mirror.cycle())
        assert (done.faults, mirror.progress.stopped_topics) == ([], 0)
        assert mirror.progress.current_ms == done.description.taken_ms
    assert pair.run(Promotion(*pair.clients(), "empty".__eq__).run(0)).is_open
    assert pair.run(pair.mirror.cycle()).faults == []
    pair.run(topics.delete(pair.new, "t"))
    pair.run(pair.topic("t", client=pair.new))
    pair.run(pair.write("t", b"w", b"x", b"y", b"z", client=pair.new))
    assert [each.topic for each in pair.run(pair.mirror.cycle()).faults] == ["t"]
    assert pair.mirror.progress.stopped_topics == 1


def test_a_cluster_is_not_mirrored_onto_itself():
    site = Site()
    with pytest.raises(CopyRefused, match="onto itself"):
        site.run(Mirror(site.old, site.source.client()).cycle())
