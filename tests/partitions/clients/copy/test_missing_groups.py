"""A failed coordinator costs a backup or a mirror only its own groups."""

from contextlib import contextmanager
from functools import partial
from unittest.mock import AsyncMock

import pytest

from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.runtime import coordinators
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.clients.copy.backup import points, verification
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.findings import FindingKind
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import CopyFaultKind, missing_groups_fault
from partitions.clients.copy.phases import for_each
from partitions.clients.kafka import ClientError, TopicPartition, offsets
from partitions.clients.kafka.groups import descriptions
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from tests.kits.clients.copies import SECOND_US, committed, mutate, pause, values
from tests.partitions.clients.copy.pair import PLACE, Pair, everything

FAULT = missing_groups_fault(["g"])
UNNAMED = missing_groups_fault([])


def two_coordinators():
    """Partition 1 coordinates `g`, and partition 0 coordinates `b` and `d`. Only `g` exists."""
    return Pair({"offsets.topic.num.partitions": "2"})


@contextmanager
def failing(pair, cluster):
    """The coordinator of `g` cannot read its log."""
    (replica,) = cluster.replicas(CONSUMER_OFFSETS, 1).values()
    restore = GroupCoordinator._restore_all

    def cannot_read(coordinator):
        if coordinator._replica is replica:
            raise BadRecord("a record of a later release")
        yield from restore(coordinator)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(coordinators, "RELOAD_MAX_US", 4 * SECOND_US)
        patch.setattr(GroupCoordinator, "_restore_all", cannot_read)
        replica.group_handle.renew_term(cluster.reactor.now_us())
        pair.run(pause(pair.old, 1))
        yield
        replica = None
        pair.run(pause(pair.old, 5))


def saved_offsets(pair):
    repository = pair.process().repository
    point = pair.run(repository.point(pair.run(repository.newest_points(1))[-1]))
    return {
        group.name: [each.offset for each in group.offsets] for group in point.description.groups
    }


def not_saved(restore):
    findings = restore.reported
    return [
        f.facts["what"] for f in findings if f.kind is FindingKind.NOT_SAVED and f.is_difference
    ]


def test_a_backup_keeps_the_earlier_offsets_and_saves_the_rest():
    pair = two_coordinators()
    pair.run(offsets.commit(pair.old, "d", {PLACE: 1}))
    pair.run(pair.backup())
    pair.commit(3)
    pair.run(pair.write("t", b"e"))
    pair.run(offsets.commit(pair.old, "b", {PLACE: 4}))
    pair.run(descriptions.delete(pair.old, ["d"]))
    with failing(pair, pair.source):
        for is_full in (False, True):
            assert pair.run(pair.backup(is_full=is_full)).faults == [FAULT]
            assert saved_offsets(pair) == {"b": [4], "g": [2]}
    for name, choice in ("t", {}), ("again", {"topics": {"t": "again"}}):
        target = pair.source.neighbour(
            [21 + len(choice)], {"offsets.topic.replication.factor": "1"}
        )
        target.start()
        pair.run(target.all_alive())
        assert not_saved(pair.run(pair.restore(into=target, **choice))) == [str(FAULT)]
        assert pair.run(values(target.client(), name))[-1] == b"e"
        assert pair.run(committed(target.client(), "g")) == {TopicPartition(name, 0): 2}
    assert pair.run(pair.backup()).faults == []
    assert saved_offsets(pair) == {"b": [4], "g": [3]}


def test_a_topic_that_is_backed_up_again_gets_its_earlier_offsets():
    pair = two_coordinators()
    pair.run(pair.backup())
    pair.run(pair.backup(excluded=["t"]))
    with failing(pair, pair.source):
        assert pair.run(pair.backup()).faults == [UNNAMED]
    assert saved_offsets(pair) == {"g": [2]}


def test_a_mirror_goes_on_and_is_only_promoted_by_force():
    pair = two_coordinators()
    pair.commit(3)
    pair.run(pair.write("t", b"e"))
    pair.run(offsets.commit(pair.old, "b", {PLACE: 4}))
    current_ms = pair.mirror.progress.current_ms
    with failing(pair, pair.source):
        assert pair.run(pair.mirror.cycle()).faults == [FAULT]
        began_ms = pair.now_ms()
        assert pair.run(pair.mirror.cycle()).faults == [FAULT]
        assert pair.now_ms() - began_ms < 2000, "simulated time: it waits only once"
        assert pair.mirror.progress.current_ms == current_ms
        assert pair.run(pair.new_mirror().cycle()).faults == [UNNAMED]
        assert pair.run(values(pair.new, "t"))[-1] == b"e"
        assert [pair.run(committed(pair.new, group))[PLACE] for group in "bg"] == [4, 2]
        with pytest.raises(ClientError, match="a coordinator has failed"):
            pair.promote()
        assert not pair.is_open()
        pair.run(pair.write("t", b"f"))
        pair.run(offsets.commit(pair.old, "b", {PLACE: 5}))
        began_ms = pair.now_ms()
        assert pair.promote(force=True).obstacles == [str(UNNAMED)] and pair.is_open()
        assert pair.now_ms() - began_ms < 11_000, "simulated time: one timeout of 6 s, and QUIET_S"
        assert pair.run(values(pair.new, "t"))[-1] == b"f"
        assert pair.run(committed(pair.new, "b")) == {PLACE: 5}


@pytest.mark.parametrize("others", ["", "b"])
def test_a_source_without_a_controller_to_ask_is_doubted_if_no_coordinator_answers(
    others, monkeypatch
):
    pair = two_coordinators()
    for group in others:
        pair.run(offsets.commit(pair.old, group, {PLACE: 1}))
    lacking = ClientError.of(ErrorCode.UNSUPPORTED_VERSION)
    monkeypatch.setattr(
        "partitions.clients.kafka.cluster.describe_quorum", AsyncMock(side_effect=lacking)
    )
    assert pair.run(pair.backup()).faults == []
    with failing(pair, pair.source):
        assert pair.run(pair.backup()).description.is_doubted == (not others)


def test_a_promotion_waits_for_a_coordinator():
    pair = two_coordinators()
    with failing(pair, pair.source):
        promotion = pair.source.spawn(Promotion(*pair.clients(), everything).run(60))
        pair.run(pause(pair.old, 8))
    pair.run(pause(pair.old, 10))
    assert promotion.value.is_open and promotion.value.obstacles == []


def test_a_purge_during_the_outage_is_judged_after_it():
    pair = two_coordinators()
    pair.run(pair.backup())
    pair.run(pair.write("t", b"e", b"f"))
    pair.commit(5)
    pair.run(pair.old.delete_records("t", 0, 5))
    with failing(pair, pair.source):
        for done in pair.run(pair.mirror.cycle()), pair.run(pair.backup()):
            assert [each.kind for each in done.faults] == [CopyFaultKind.UNAVAILABLE] * 2
    for done in pair.run(pair.mirror.cycle()), pair.run(pair.backup()):
        assert done.faults == [] and "purged offset 4" in done.notices[0]
    assert pair.run(values(pair.new, "t")) == [b"f"]
    assert pair.run(verification.verify(pair.process().repository)).faults == []


def test_a_source_that_is_down_is_waited_for_once():
    pair = two_coordinators()
    pair.run(pair.source.brokers[1].stop())
    (source, _), began_ms = pair.clients(), pair.now_ms()
    with pytest.raises(ClientError):
        pair.run(describing.group_positions(source))
    assert pair.now_ms() - began_ms < 1500 * source.retry.timeout_s, "simulated time"


def test_a_failed_coordinator_of_the_target_holds_back_no_other_group(monkeypatch):
    pair = two_coordinators()
    monkeypatch.setattr(
        "partitions.clients.copy.cluster.groups.for_each", partial(for_each, at_once=1)
    )
    pair.commit(3)
    pair.run(offsets.commit(pair.old, "h", {PLACE: 4}))
    with failing(pair, pair.target):
        with pytest.raises(ClientError):
            pair.run(pair.mirror.cycle())
        assert pair.run(committed(pair.new, "h")) == {PLACE: 4}
    assert pair.run(pair.mirror.cycle()).faults == []
    assert pair.run(committed(pair.new, "g")) == {PLACE: 3}


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, test",
    [
        (points._with_missing_groups, "in missing]", "in ()]", "test_a_backup"),
        (ClusterSource.describe, "if name in missing", "if False", "test_a_mirror"),
        (describing.group_positions, "if is_complete:", "if not missing:", "test_a_topic"),
    ],
)
def test_mutant_is_caught(function, right, wrong, test, monkeypatch):
    (run,) = [each for name, each in globals().items() if name.startswith(test)]
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        run()
