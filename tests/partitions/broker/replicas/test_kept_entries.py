"""The last entries of an offline replica survive whatever happens around its mark."""

from contextlib import suppress
from functools import partial

import pytest

from jepsen.mutants import MUTANTS
from partitions.broker.replicas.reopening import RECOVERY_LOG
from partitions.broker.storage import PartitionLog
from partitions.testing import Violation
from raftlog.errors import DiskFailed, Diverged, OfflineCause, OfflineReason
from raftlog.wal import offline_reasons, recovered_groups, references
from raftlog.wal.kept_entries import WalTail
from tests.kits.interruptions import Recovery, interrupt_everywhere
from tests.partitions.broker.replicas.returning import (
    PATH,
    THREE_BATCHES,
    Node,
    cut,
    denied,
    marked_earlier,
    written,
)
from tests.partitions.broker.storage.references.follower import LARGE


def require_whole(node):
    if not node.is_whole():
        raise Violation("lost-write", f"the replica is not whole: {node.one.reason}")


def test_a_power_loss_just_after_the_mark_does_not_strand_it():
    for seed in range(40):
        node = Node(seed, segment_bytes=THREE_BATCHES).warm_up()
        node.one.append(LARGE * 3)
        node.run(0)
        node.one.group.take_offline("test")
        node.wal.write_round()
        node.wal._contents.segments[-1].file.sync()  # the kernel writes back what it likes
        node.restart()
        require_whole(node)


@pytest.mark.parametrize("recycled", [False, True])
def test_a_folder_that_is_lost_before_a_new_segment_is_named_does_not_strand_it(recycled):
    for seed in range(6):
        node = Node(seed).warm_up()
        while len(node.files()) < 2:
            node.run()
            node.one.append(LARGE * 3)
            node.run(0)
        with denied(PATH):
            node.run()
            assert "chown" in node.one.reason
            if recycled:
                node.recycle()
        node.restart()
        require_whole(node)


def test_a_torn_batch_does_not_retire_the_successor_of_a_retired_replica():
    node = Node(segment_bytes=THREE_BATCHES).warm_up()
    node.disk.open(RECOVERY_LOG, create=True).pwrite([b'{"retired": ["words:0"]}'], 0)
    size = node.disk.size(path := node.files()[-1])
    node.one.append(LARGE * 3)
    node.run(0)
    assert node.wal.has_references(1)
    cut(node, path, size)
    node.restart("kill")
    require_whole(node)


def test_an_unproven_batch_that_is_out_of_reach_is_not_taken_for_torn():
    node = written(size=LARGE * 3)
    node.disk.unlink("wal/witness")
    node.disk.make_unreadable(path := node.files()[-1])
    for _ in range(2):
        node.restart("kill")
        if path not in node.one.reason:
            raise Violation("lost-write", "it is in service without its last batch")
        node.recycle()
    node.disk._inode(path).unreadable = False
    node.restart()
    require_whole(node)


def test_the_page_cache_is_not_trusted_after_a_failed_sync():
    for seed in range(6):
        node = Node(seed, segment_bytes=THREE_BATCHES).warm_up()
        node.one.append(LARGE * 3)
        node.disk.fail_sync(1 + seed % 2)
        with pytest.raises(DiskFailed):
            node.run()
        with denied(PATH):
            node.restart("kill")
        node.restart("kill")
        node.one.promised = node.one.last.index
        node.restart()
        require_whole(node)


@pytest.mark.guard
def test_entries_of_several_segments_survive_the_recovery_that_joins_these():
    node = Node(part_bytes=4000, segment_bytes=THREE_BATCHES).warm_up()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(node.wal), "surplus_parts", lambda wal: [])
        node.write(LARGE * 3, LARGE * 3, LARGE * 3)
        node.one.overwrite(2, LARGE * 3)
        node.run()
        node.write(LARGE * 3)
        node.one.group.take_offline("test")
        node.run()
    jobs = [node.wal.keep_job(segment.sequence) for segment in node.wal._contents.segments]
    for job in [job for job in jobs if job][:2]:
        job()
    assert len(node.disk.listdir("wal/offline")) == 2

    def start(disk):
        node.disk = disk
        node.start()

    def records(disk):
        start(disk)
        require_whole(node)
        return {entry[:2] for entry in node.one.entries()}

    interrupt_everywhere(Recovery(node.disk, start, records), 1)


def test_the_cause_decides_and_not_the_text():
    for reason, returns in (
        ("/srv/it must be re-replicated/1.log is damaged", True),
        (str(Diverged("in other words")), False),
        (OfflineReason("x" * 5000, OfflineCause.RETIRED), False),
    ):
        node = written()
        node.one.group.take_offline(reason)
        node.recycle()
        node.recycle()
        node.restart()
        if node.is_whole() != returns:
            raise Violation("wrong-return", f"the text has decided: {reason}")


@pytest.mark.parametrize(
    "text",
    [
        "log ends at offset 3: it must be re-replicated",
        "cannot be appended. This replica differs from its leader",
        "node 2 went on without it by a forced recovery",
        "node 2 continued without it after a forced recovery",
        "its forced recovery was interrupted: repeat `quorate cluster recover`",
    ],
)
def test_the_marks_of_earlier_releases_still_hold(text):
    node = marked_earlier(text)
    for _ in range(2):
        node.restart()
        assert node.one.reason == text
        node.recycle()


def take_unreadable_for_absent(patch):
    def read(fs, reference, right=references.read_payload):
        with suppress(OSError):
            return right(fs, reference)

    patch.setattr(references, "read_payload", read)


def return_with_the_files_as_they_seem(patch):
    patch.setattr(WalTail, "continues", lambda self, trusted: False)


def refer_to_a_file_without_a_durable_name(patch):
    def pin_end(log, right=PartitionLog.pin_end):
        return right(log)._replace(first_index=log.segments[-1].first_index)

    patch.setattr(PartitionLog, "pin_end", pin_end)


def decide_by_the_text(patch):
    patch.setattr(
        recovered_groups,
        "offline_reason",
        lambda code, text: offline_reasons.offline_reason(0, text),
    )


@pytest.mark.parametrize(
    ("mutant", "test", "harm"),
    [
        (
            take_unreadable_for_absent,
            test_an_unproven_batch_that_is_out_of_reach_is_not_taken_for_torn,
            "without its last batch",
        ),
        (
            return_with_the_files_as_they_seem,
            test_the_page_cache_is_not_trusted_after_a_failed_sync,
            "not whole",
        ),
        (
            refer_to_a_file_without_a_durable_name,
            partial(
                test_a_folder_that_is_lost_before_a_new_segment_is_named_does_not_strand_it, False
            ),
            "had been durable",
        ),
        (decide_by_the_text, test_the_cause_decides_and_not_the_text, "the text has decided"),
        (
            MUTANTS["skip-references-of-offline-groups"].patch,
            test_a_power_loss_just_after_the_mark_does_not_strand_it,
            "had been durable",
        ),
    ],
)
def test_mutants(mutant, test, harm, monkeypatch):
    mutant(monkeypatch)
    with pytest.raises(Violation, match=harm):
        test()
