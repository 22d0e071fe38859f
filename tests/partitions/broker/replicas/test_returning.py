"""Which offline replicas return at a start: the rules of `raftlog.engine.returning`."""

import errno
from functools import partial
from random import Random

import pytest

from partitions.broker.replicas.reopening import RECOVERY_LOG, PartitionReopener
from partitions.broker.storage import PartitionLog
from raftlog.core.log import RaftLog, check_offset
from raftlog.engine import returning
from raftlog.errors import CorruptLog, Inaccessible
from raftlog.testing.disk import PowerCut
from raftlog.types import HardState
from raftlog.wal import Wal, offline_reasons
from tests.kits.broker.recovery import content
from tests.kits.soak import first
from tests.partitions.broker.replicas.returning import (
    PATH,
    Node,
    cut,
    denied,
    marked_earlier,
    written,
)
from tests.partitions.broker.storage.references.follower import LARGE, LEADER, SMALL


@pytest.mark.parametrize("code", [errno.EACCES, errno.EROFS])
def test_a_start_without_access_names_the_cure_and_loses_nothing(code):
    node = written()
    with denied(PATH, code):
        for _ in range(2):
            node.restart()
            assert PATH in node.one.reason
            assert ("chown" if code == errno.EACCES else "for writing") in node.one.reason
            node.recycle()
    node.restart()
    assert node.is_whole()
    assert not node.disk.listdir("wal/offline")
    node.write(SMALL)
    node.recycle()
    node.restart()
    assert node.is_whole()
    assert node.one.promised == 18


@pytest.mark.parametrize("size", [300, LARGE])
def test_access_that_is_lost_while_running_loses_nothing(size):
    node = written(size=size)
    with denied(PATH):
        while not node.one.reason:
            node.write(size)
        assert "chown" in node.one.reason
        node.recycle()
    node.restart()
    assert node.is_whole()


def test_a_payload_without_access_is_not_taken_for_lost():
    node = written(size=LARGE * 3)
    assert node.wal.has_references(1)
    with denied(PATH):
        node.restart()
    assert "chown" in node.one.reason
    node.restart()
    assert node.is_whole()


@pytest.mark.parametrize("size", [300, LARGE * 3])
def test_a_missing_mount_loses_nothing(size):
    node = written(size=size)
    node.disk.crash()
    node.disk.rename("partitions", "elsewhere")
    node.disk.mkdir("partitions")
    node.start().run()
    assert "mounted" in node.one.reason
    assert not node.disk.listdir("partitions")
    node.disk.rename("elsewhere", "partitions")
    node.disk.sync_directory("")
    node.restart()
    assert node.is_whole()


def test_it_returns_with_its_vote():
    node = written()
    vote = HardState(7, LEADER)
    node.wal.stage_hard_state(1, vote)
    node.one.group.take_offline("test")
    node.recycle()
    for _ in range(2):
        node.restart()
        assert node.is_whole()
        assert (node.one.group.node.term, node.one.group.node.vote) == (7, LEADER)


def test_replaced_entries_do_not_return():
    node = written()
    node.one.overwrite(12, 300, 300)
    node.run()
    node.one.group.take_offline("test")
    node.recycle()
    node.restart()
    assert node.is_whole()
    assert node.one.log.last() == node.one.last


def test_without_its_last_entries_it_stays_offline():
    node = written()
    with denied(PATH):
        node.restart("kill")
        node.recycle()
    node.disk.rmtree("wal/offline")
    for path in node.files()[-1], node.files(".raft")[-1]:
        node.disk.unlink(path)
    before = content(node.disk, PATH)
    node.restart("kill")
    assert "must not vote" in node.one.reason
    assert 1 not in node.engine.groups
    assert content(node.disk, PATH) == before


@pytest.mark.parametrize("recycled", [False, True])
def test_one_that_an_earlier_release_marked_returns_with_all_its_entries(recycled):
    node = marked_earlier(recycled=recycled)
    for _ in range(2):
        node.restart()
        assert node.is_whole()


def test_one_that_an_earlier_release_marked_stays_offline_with_a_torn_end():
    node = marked_earlier()
    cut(node, node.files()[-1], -5)
    node.restart()
    assert "must not vote" in node.one.reason


def test_one_that_an_earlier_release_marked_stays_offline_below_its_checkpoint():
    node = marked_earlier()
    for path in [*node.files()[1:], *node.files(".raft")[1:], *node.files(".producers")]:
        node.disk.unlink(path)
    sidecar = node.files(".raft")[0]
    cut(node, sidecar, -37)  # the seal
    node.restart("kill")
    assert "must not vote" in node.one.reason


def test_one_whose_replay_an_earlier_release_gave_up_needs_the_write_ahead_log():
    reason = "the log has a control entry this release does not know: upgrade this broker"
    node = marked_earlier(reason, recycled=False)
    node.restart()
    assert node.is_whole()
    node = marked_earlier(reason)
    node.restart()
    assert "must not vote" in node.one.reason


def test_files_of_a_later_term_than_the_vote_stay_offline():
    node = marked_earlier()
    later = Node(part_bytes=20_000).warm_up()
    later.one.overwrite(0, *[300] * 20)
    later.run()
    node.disk.rmtree(PATH)
    node.disk.mkdir(PATH)
    for path, data in content(later.disk, PATH).items():
        node.disk.open(path, create=True).pwrite([data], 0)
    node.restart("kill")
    assert "after that of its vote" in node.one.reason


def test_one_that_diverged_never_returns():
    for diverge in (
        lambda one: one.log.append([one.entries()[-1]._replace(index=18)]),
        lambda one: check_offset(RaftLog(one.log), one.entries()[-1]._replace(index=18)),
    ):
        node = written()
        with pytest.raises(CorruptLog) as raised:
            diverge(node.one)
        node.one.group.take_offline(str(raised.value))
        node.run()
        node.restart()
        assert node.one.reason == str(raised.value)


def test_one_that_was_retired_never_returns():
    node = written()
    node.one.group.take_offline("test")
    node.wal.stage_offline(1, returning.retired_by("node 2"), replace=True)
    node.recycle()
    node.restart()
    assert returning.RETIRED in node.one.reason


def test_one_that_an_earlier_release_retired_while_it_was_offline_never_returns():
    node = marked_earlier(recycled=False)
    node.disk.open(RECOVERY_LOG, create=True).pwrite([b'{"a": 1}\n{"retired": ["words:0"]}\n{'], 0)
    for _ in range(2):
        node.restart("kill")
        assert returning.RETIRED in node.one.reason


def test_rot_keeps_it_offline_until_the_file_is_restored():
    node = written()
    node.checkpoint()
    path = node.files()[1]
    node.disk.flip_bit(path, 500)
    node.one.group.take_offline("found by a read")
    node.run()
    for _ in range(2):
        node.restart()
        assert path in node.one.reason
    node.disk.flip_bit(path, 500)
    node.restart("kill")
    assert node.is_whole()


def test_one_file_without_access_keeps_it_offline():
    node = written()
    node.checkpoint()
    node.one.group.take_offline(str(Inaccessible("x cannot be opened")))
    node.run()
    with denied(path := node.files(".producers")[0]):
        node.restart()
    assert path in node.one.reason


def test_a_power_loss_at_any_step_of_the_return_loses_nothing():
    node = written()
    with denied(PATH):
        node.restart()
        node.recycle()
    node.disk.crash()
    for step in range(1, 1000):
        other = node.copy()
        other.disk.cut_at_call = other.disk.calls + step
        try:
            other.start()
        except PowerCut:
            other.restart()
            assert other.is_whole()
        else:
            other.restart()
            assert other.is_whole()
            break
    assert 10 < step < 999


@pytest.mark.parametrize("seed", first(8, range(200)))
def test_whatever_happened_before_and_after_the_mark(seed):
    node, random = Node(seed).warm_up(), Random(seed)
    for _ in range(3):
        for _ in range(random.randrange(12)):
            sizes = random.choices([SMALL, 300, LARGE], k=random.randint(1, 3))
            random.choice(
                [partial(node.one.append, *sizes)] * 4
                + [partial(node.one.overwrite, 3, *sizes), node.one.send_snapshot]
                + [partial(node.one.append, *sizes, trim=node.one.last.offset)]
            )()
            node.run()
        with denied(PATH):
            node.one.append(300, 300, 300)
            node.run()
            node.one.group.take_offline("test")
            node.run()
            if random.random() < 0.7:
                node.recycle()
        node.restart(random.choice(["crash", "kill"]))
        assert node.is_whole(), node.one.reason
        node.one.last = node.one.log.last()
        node.one.overwrite(0, SMALL)
        node.run()


def nothing(*args):
    return None


def forget_the_vote(patch):
    right = Wal.stage_return
    patch.setattr(
        Wal, "stage_return", lambda s, g, c, state: right(s, g, c, state._replace(vote=None))
    )


def take_what_there_is(patch):
    patch.setattr(returning, "_complete", nothing)


def without(owner, name, value=nothing):
    return lambda patch: patch.setattr(owner, name, value)


def skip_the_syncs(patch):
    patch.setattr(returning, "_sync", nothing)
    right = returning._restore

    def restore(*args):
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(PartitionLog, "sync_job", lambda self: nothing)
            return right(*args)

    patch.setattr(returning, "_restore", restore)


@pytest.mark.parametrize(
    ("mutant", "test"),
    [
        (forget_the_vote, test_it_returns_with_its_vote),
        (without(returning, "_check_term"), test_files_of_a_later_term_than_the_vote_stay_offline),
        (take_what_there_is, test_without_its_last_entries_it_stays_offline),
        (
            take_what_there_is,
            test_one_that_an_earlier_release_marked_stays_offline_below_its_checkpoint,
        ),
        (
            without(Wal, "keep_job"),
            partial(test_access_that_is_lost_while_running_loses_nothing, 300),
        ),
        (
            without(returning, "_check_uncut"),
            test_one_that_an_earlier_release_marked_stays_offline_with_a_torn_end,
        ),
        (
            without(offline_reasons, "_FORMER_TEXTS", {}),
            test_one_whose_replay_an_earlier_release_gave_up_needs_the_write_ahead_log,
        ),
        (without(returning, "is_final"), test_one_that_diverged_never_returns),
        (without(returning, "is_final"), test_one_that_was_retired_never_returns),
        (
            without(PartitionReopener, "_retired", ()),
            test_one_that_an_earlier_release_retired_while_it_was_offline_never_returns,
        ),
        (
            without(PartitionReopener, "verify"),
            test_rot_keeps_it_offline_until_the_file_is_restored,
        ),
        (
            without(returning, "_files", lambda fs, path: ()),
            test_one_file_without_access_keeps_it_offline,
        ),
        (skip_the_syncs, test_a_power_loss_at_any_step_of_the_return_loses_nothing),
    ],
)
def test_mutants(mutant, test, monkeypatch):
    mutant(monkeypatch)
    with pytest.raises((AssertionError, CorruptLog, pytest.fail.Exception)):
        test()
