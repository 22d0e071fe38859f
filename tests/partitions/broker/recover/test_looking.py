"""A recovery looks before it changes anything, and takes nothing for lost that is out of reach."""

from contextlib import contextmanager, suppress
from functools import partial
from random import Random

import pytest

from jepsen.mutants import MUTANTS
from partitions.broker.recover import forcing
from partitions.broker.replicas.reopening import PartitionReopener
from partitions.protocol.log_config import LogConfig
from partitions.testing import Violation
from partitions.testing.logs import quiet_logs
from raftlog.engine.returning import bring_back
from raftlog.errors import Misconfigured, RaftError
from raftlog.types import HardState
from raftlog.wal import Wal
from tests.kits.broker.recovery import WAL_SEGMENT_BYTES, content, force, plan_of, read_from
from tests.partitions.broker.recover.stopped import COUNT, PATH, served, start, stopped
from tests.releases import unpack

FIRST, LAST = (f"{PATH}/{base:020d}.log" for base in (0, 5))


@pytest.fixture(autouse=True)
def quiet():
    with quiet_logs():
        yield


@contextmanager
def missing(disk, path):
    disk.rename(path, "away")
    yield
    if disk.exists(path) and not path.endswith(".log"):
        disk.rmtree(path)
    disk.rename("away", path)


@contextmanager
def no_directory(disk, path):
    """As a link to a disk that is not mounted."""
    with missing(disk, path):
        disk.open(path, create=True).close()
        yield
        disk.unlink(path)


@contextmanager
def forbidden(disk, path):
    disk.forbidden.add(path)
    yield
    disk.forbidden.clear()


@contextmanager
def unreadable(disk, path):
    disk.make_unreadable(path)
    yield
    disk._inode(path).unreadable = False


@contextmanager
def flipped(disk, path):
    position = disk.size(path) // 2
    disk.flip_bit(path, position)
    yield
    disk.flip_bit(path, position)


@contextmanager
def unchanged(disk):
    before = disk.calls
    yield
    if disk.calls != before:
        raise Violation("early-write", f"{disk.calls - before} disk calls before the refusal")


def require_all(disk):
    if (count := len(served(disk))) != COUNT:
        raise Violation("lost-write", f"{count} of {COUNT} records are served")


@pytest.mark.parametrize(
    ("fault", "path"),
    [
        *[(x, y) for x in (no_directory, forbidden) for y in ("partitions", "metadata", "wal")],
        (missing, "wal"),
        (missing, "metadata"),
        (flipped, "metadata/snapshot"),
        (unreadable, "metadata/snapshot"),
    ],
)
def test_a_start_that_refuses_has_written_nothing(fault, path):
    disk = stopped(recycled=True)
    with fault(disk, path), unchanged(disk), pytest.raises((RaftError, OSError)):
        start(disk)
    disk.kill()
    require_all(disk)


@pytest.mark.parametrize("offline", [False, True])
@pytest.mark.parametrize(
    ("fault", "path"),
    [
        *[(x, y) for x in (missing, no_directory, forbidden) for y in ("partitions", PATH)],
        *[(x, y) for x in (missing, forbidden, unreadable, flipped) for y in (FIRST, LAST)],
    ],
)
def test_all_records_are_served_after_the_cure(fault, path, offline):
    disk = stopped(offline=offline)
    before = content(disk, PATH)
    with fault(disk, path):
        for _ in range(2):
            with suppress(RaftError, OSError):
                assert not start(disk).manager.replicas
            disk.kill()
    if content(disk, PATH) != before:
        raise Violation("early-write", "the files of an offline replica have changed")
    require_all(disk)


@pytest.mark.parametrize("recycled", [False, True])
@pytest.mark.parametrize(("fault", "path"), [(forbidden, PATH), (missing, PATH), (missing, FIRST)])
def test_a_return_that_is_refused_has_written_nothing(fault, path, recycled):
    disk = stopped(offline=True, recycled=recycled)
    disk.mkdir("partitions/9-another-0")
    with fault(disk, path):
        wal, found = Wal.open(disk, "wal", part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
        known = {1: found.groups[1]}
        reopener = PartitionReopener(disk, known, lambda topic: LogConfig())
        with unchanged(disk):
            assert bring_back(wal, reopener, known)[1].offline
    disk.kill()
    require_all(disk)


def test_a_forced_recovery_that_refuses_has_written_nothing():
    disk = stopped(nodes=2)
    plan = plan_of(disk)
    stale = tuple([copy._replace(hard_state=HardState(0, None)) for copy in plan.copies])
    with unchanged(disk), pytest.raises(Misconfigured, match="has changed"):
        force(disk, plan._replace(copies=stale))


def test_what_a_refused_start_of_level_8_has_flagged_as_lost_is_served(tmp_path, monkeypatch):
    assert unpack("refused-start", tmp_path, "cases") == {"records": COUNT}
    left = tmp_path / "left"
    require_all(read_from(left))
    MUTANTS["take-unreachable-for-lost"].patch(monkeypatch)
    with pytest.raises(Violation, match=f"0 of {COUNT}"):
        require_all(read_from(left))


@pytest.mark.parametrize(
    ("mutant", "test", "harm"),
    [
        (
            MUTANTS["write-before-looking"].patch,
            partial(test_a_start_that_refuses_has_written_nothing, no_directory, "partitions"),
            "before the refusal",
        ),
        (
            MUTANTS["take-unreachable-for-lost"].patch,
            partial(test_all_records_are_served_after_the_cure, no_directory, "partitions", False),
            f"0 of {COUNT}",
        ),
        (
            MUTANTS["cut-before-looking"].patch,
            partial(test_all_records_are_served_after_the_cure, missing, LAST, False),
            "have changed",
        ),
        (
            lambda patch: patch.setattr(Wal, "preview_tail", Wal.tail),
            partial(test_a_return_that_is_refused_has_written_nothing, forbidden, PATH, False),
            "before the refusal",
        ),
        (
            lambda patch: patch.setattr(forcing, "OverlayFileSystem", lambda fs: fs),
            test_a_forced_recovery_that_refuses_has_written_nothing,
            "before the refusal",
        ),
    ],
)
def test_mutants(mutant, test, harm, monkeypatch):
    mutant(monkeypatch)
    with pytest.raises(Violation, match=harm):
        test()
