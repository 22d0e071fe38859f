"""Every recovery can be interrupted and repeated."""

from functools import partial
from random import Random

import pytest

from jepsen.mutants import MUTANTS
from metadata.store.host import snapshots
from metadata.store.state.machine import StoreMachine
from partitions.broker import recover
from partitions.broker.recover import forcing
from partitions.broker.recover.object_store import NO_BUCKET
from partitions.broker.recover.store import saved_parts
from partitions.testing import Violation
from partitions.testing.logs import quiet_logs
from raftlog.disk.properties import FILE_NAME, replace_properties
from raftlog.errors import Misconfigured, OfflineCause, cause_of
from raftlog.testing.disk import VirtualDisk
from tests.kits.broker.recovery import (
    DIGITS,
    WAL_SEGMENT_BYTES,
    force,
    look,
    named,
    plan_of,
    read_from,
)
from tests.kits.interruptions import Recovery, interrupt_everywhere
from tests.kits.soak import guards
from tests.partitions.broker.recover.stopped import COUNT, PATH, served, start, stopped, write
from tests.partitions.broker.replicas.returning import earlier_release
from tests.releases import RELEASES, unpack


@pytest.fixture(autouse=True)
def quiet():
    with quiet_logs():
        yield


def a_start(**log):
    return Recovery(stopped(**log), start, served)


def a_return(**log):
    return Recovery(stopped(offline=True, **log), start, served)


def a_migration(references, recycled):
    """Of a replica that an earlier release has marked."""
    with earlier_release():
        disk = write(references, recycled, True, 1)
    return Recovery(disk.copy(Random(1)), start, served)


def a_salvage(**log):
    def run(disk):
        here = recover.examine(disk, WAL_SEGMENT_BYTES, [1])
        copies = named(here, "t:0")
        if salvages := recover.plan_salvages(disk, copies, NO_BUCKET, WAL_SEGMENT_BYTES):
            plan = partial(recover.plan, accept_worse=False, digits=DIGITS, salvages=salvages)
            force(disk, plan(here.properties, copies, ()))

    disk = stopped(offline=True, **log)
    disk.flip_bit(f"{PATH}/{0:020d}.log", 500)
    return Recovery(disk, run, served)


def a_forced_recovery(**log):
    def run(disk):
        here = look(disk)
        if not all(copy.alone(here.properties.replica) for copy in here.copies):
            plan = recover.plan(here.properties, here.copies, (), accept_worse=False, digits=DIGITS)
            force(disk, plan)

    return Recovery(stopped(nodes=2, **log), run, served)


def a_following(**log):
    """The retired replica keeps its records: it would serve them if it were allowed to return."""

    def run(disk):
        plan = recover.plan_follow(look(disk), report)
        recover.follow(
            disk, plan, report, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(disk.calls)
        )

    def records(disk):
        here = look(disk)
        assert here.properties.recovery == report.properties.recovery
        assert [cause_of(copy.offline) for copy in here.copies] == [OfflineCause.RETIRED]
        assert not disk.exists("metadata")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("raftlog.engine.returning.is_final", lambda reason: False)
            return served(disk)

    disk = stopped(nodes=2, **log)
    here = look(disk)
    (other,) = set(here.properties.founders) - {here.properties.replica}
    theirs = here.properties._replace(node_id=other.node, directory_id=other.directory)
    kept = [here.properties.replica]
    forced = recover.plan(theirs, here.copies, kept, accept_worse=False, digits=DIGITS)
    groups = tuple(copy.group for copy in forced.copies)
    report = recover.RecoveryReport(forced.properties, here.copies, groups)
    return Recovery(disk, run, records)


def a_restore():
    def run(disk):
        if not disk.exists(FILE_NAME):
            snapshots.restore_into(disk, "volume", state, "127.0.0.1:1", part_bytes=4096)

    def records(disk):
        with saved_parts(disk) as parts:
            assert state in b"".join(parts)
        return {state}

    state = b"".join(StoreMachine().snapshot())
    return Recovery(VirtualDisk(Random(1)), run, records)


AGAIN = [pytest.param(0.25, marks=pytest.mark.guard), pytest.param(5, marks=pytest.mark.soak)]


@pytest.mark.parametrize("again", AGAIN)
@pytest.mark.parametrize("recycled", [False, True], ids=["fresh", "recycled"])
@pytest.mark.parametrize("references", [False, True], ids=["entries", "references"])
@pytest.mark.parametrize(
    "kind", [a_start, a_return, a_migration, a_salvage, a_forced_recovery, a_following]
)
def test_no_record_is_lost(kind, references, recycled, again):
    records = interrupt_everywhere(kind(references=references, recycled=recycled), again)
    assert len(records) == COUNT - (kind is a_salvage)


@pytest.mark.parametrize(
    "release", guards(2, [RELEASES[-1], *RELEASES[:-1]]), ids=lambda release: release.commit
)
def test_the_first_start_on_a_directory_of_a_release(release, tmp_path, monkeypatch):
    monkeypatch.setattr("partitions.testing.broker.node_of", lambda host: 1)
    unpack(release.commit, tmp_path)
    interrupt_everywhere(Recovery(read_from(tmp_path / "broker"), start, served), 0.25)


@pytest.mark.parametrize("again", guards(1, [5, None]))
def test_a_restore_of_the_store(again):
    interrupt_everywhere(a_restore(), again)


def test_a_restore_that_takes_its_own_files_for_data_is_caught(monkeypatch):
    monkeypatch.setattr(snapshots, "_leftovers", lambda fs: [])
    with pytest.raises(Misconfigured, match="exists, and has"):
        interrupt_everywhere(a_restore(), 0)


@pytest.mark.guard
@pytest.mark.parametrize("kind", [a_return, a_salvage])
def test_saved_entries_that_are_replaced_are_caught(kind, monkeypatch):
    recovery = kind()
    MUTANTS["keep-entries-again"].patch(monkeypatch)
    with pytest.raises(Violation, match="records after"):
        interrupt_everywhere(recovery, 0)


def test_a_repetition_with_too_low_a_term_is_caught_and_cured_by_another(monkeypatch):
    """Earlier releases have left such directories."""
    disk = stopped(nodes=2)
    replace_properties(disk, plan_of(disk).properties)
    with monkeypatch.context() as patch:
        patch.setattr(forcing, "lowest_term", lambda recovery: 0)
        force(disk, plan_of(disk))
    with pytest.raises(Misconfigured, match="repeat the same"):
        start(disk)
    force(disk, plan_of(disk, "metadata"))
    assert len(served(disk)) == COUNT
