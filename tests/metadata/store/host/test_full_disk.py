"""A member opens again after a write without space, and after nothing else."""

import errno
import gc
import itertools
import math
import os
import shutil
import threading
import urllib.request
from contextlib import suppress

import pytest
from structlog.testing import capture_logs

from metadata import StoreLimits, blocking
from metadata.store.errors import Closed, LeaseLost, NoSpace, OutcomeUnknown, Unavailable
from metadata.store.host import full_disk
from metadata.store.state.keyspace import Keyspace
from raftlog import free_ports, system
from raftlog.backoff import Backoff
from raftlog.disk import fs
from raftlog.errors import Misconfigured
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60


class Disk:
    """Fails all writes after the next `writes_left`, as a quota does that `statvfs` hides."""

    def __init__(self):
        self.writes_left = math.inf
        self.code = errno.ENOSPC
        self.failures = 0
        self.uncounted_thread = ""

    def fail(self, *arguments, **options):
        self.failures += 1
        raise OSError(self.code, os.strerror(self.code))

    def write(self, *arguments):
        if threading.current_thread().name != self.uncounted_thread:
            self.writes_left -= 1
        if self.writes_left < 0:
            self.fail()
        return system.write_at(*arguments)


@pytest.fixture
def disk(monkeypatch):
    disk = Disk()
    monkeypatch.setattr(fs, "write_at", disk.write)
    monkeypatch.setattr(full_disk, "CHECK_S", 0.01)
    monkeypatch.setattr(full_disk, "PAUSE_MAX_S", 0.02)
    return disk


@pytest.fixture
def address():
    return f"127.0.0.1:{free_ports.pick(1)[0]}"


@pytest.fixture
def failures():
    return []


@pytest.fixture
def store(tmp_path, address, disk, failures):
    with blocking.open(tmp_path / "data", address, on_failure=failures.append) as opened:
        opened.put("first", "1")
        yield opened


def fill(store, disk):
    disk.writes_left = 0
    with pytest.raises((OutcomeUnknown, Unavailable), match="disk is full"):
        store.put("refused", "1")


def free(store, disk):
    def serves():
        with suppress(Unavailable):
            return store.get("first")

    disk.writes_left = math.inf
    wait_for(serves, PATIENCE_S, "the member to open again")


def test_callers_learn_the_reason_and_the_directory_stays_locked(store, disk, address, tmp_path):
    disk.code = errno.EDQUOT
    with blocking.connect(address, timeout=0.5) as client:

        def client_is_told():
            with pytest.raises(Unavailable) as raised:
                client.get("first")
            return "raise the quota" in str(raised.value)

        fill(store, disk)
        stale_read = lambda: store.get("first", max_age=math.inf)  # noqa: E731
        for call in (store.status, stale_read, lambda: store.put("a", "1")):
            with pytest.raises(Unavailable, match="raise the quota"):
                call()
        wait_for(client_is_told, PATIENCE_S, "the reason")
        with pytest.raises(Misconfigured, match="in use by process"):
            blocking.open(tmp_path / "data", address)
        free(client, disk)


def test_whichever_write_fails_the_answers_are_true_and_a_watch_has_no_gap(store, disk, failures):
    keys, stored, refused = (b"k%04d" % number for number in itertools.count()), set(), set()
    disk.uncounted_thread = "storage-background"  # Its spare WAL segment takes many writes.
    with store.watch(prefix="k", timeout=PATIENCE_S) as events, store.view("k") as view:
        for attempt in range(70):
            if attempt >= 7 and len(store.range(prefix="k")) > len(stored):
                break  # Until then, only writes to the WAL may have failed.
            disk.writes_left = attempt % 7
            try:
                while True:
                    store.put(key := next(keys), "1")
                    stored.add(key)
            except Unavailable:
                refused.add(key)
            except OutcomeUnknown:
                pass
            free(store, disk)
        store.put("k last", "1")
        found = sorted(store.range(prefix="k"), key=lambda each: each.key == b"k last")
        names = [each.key for each in found]
        assert [next(events).key for _ in names] == names
        wait_for(lambda: set(view) == set(names), PATIENCE_S, "the view")
    assert stored <= set(names) and not refused & set(names)
    assert len(names) > len(stored) + 1, "some writes were stored without an answer"
    assert not failures


def test_recoveries_without_space_leave_neither_files_nor_keys_behind(store, disk, tmp_path):
    def copies():
        everything = gc.get_objects()
        return sum(type(x) is Keyspace and bool(x.get(bytes(tmp_path))) for x in everything)

    store.put(bytes(tmp_path), "1")
    before = len(os.listdir("/dev/fd"))
    fill(store, disk)
    for disk.writes_left in range(8):
        wait_for(lambda: disk.writes_left < 0, PATIENCE_S, "another recovery")
    free(store, disk)
    assert len(os.listdir("/dev/fd")) < before + 5
    assert copies() == 1


def test_a_member_frees_its_own_space_and_opens_whatever_statvfs_says(
    store, disk, tmp_path, monkeypatch
):
    real = os.statvfs(tmp_path)
    monkeypatch.setattr(os, "statvfs", lambda path: os.statvfs_result((*real[:3], 0, 0, *real[5:])))
    draft = tmp_path / "data" / "group-1" / "snapshot.taken"
    draft.write_bytes(b"unfinished")
    with capture_logs() as lines:
        fill(store, disk)
        wait_for(lambda: disk.failures > 5, PATIENCE_S, "several attempts")
        assert not draft.exists()
        assert [line["event"] for line in lines] == ["the member has stopped"]
    free(store, disk)


@pytest.mark.guard
@pytest.mark.parametrize("writes", [2, 6, 10])
def test_failed_attempts_use_up_no_space(store, disk, tmp_path, monkeypatch, writes):
    sizes, pause = [], full_disk.pause

    async def measure_and_pause(*arguments):
        sizes.append(sum(each.stat().st_size for each in tmp_path.rglob("*")))
        disk.writes_left = writes
        await pause(*arguments)

    monkeypatch.setattr(full_disk, "pause", measure_and_pause)
    fill(store, disk)
    wait_for(lambda: len(sizes) > 10, PATIENCE_S, "ten attempts")
    assert sizes[10] <= sizes[3]


def test_a_lock_that_is_released_meanwhile_becomes_free(store, disk):
    with store.lock("cron", ttl=600):
        fill(store, disk)
    free(store, disk)
    wait_for(lambda: store.leader("cron") is None, PATIENCE_S, "the release")


def test_a_holder_loses_its_lock_when_its_lease_runs_out(store, disk):
    with store.lock("long", ttl=600) as long:
        with pytest.raises(LeaseLost), store.lock("short", ttl=2) as short:
            fill(store, disk)
            wait_for(lambda: not short.is_held, PATIENCE_S, "the lease to run out")
            short.check()
        free(store, disk)
        with store.lock("short", wait=PATIENCE_S) as again:
            assert again.token > short.token
        long.check()
        assert store.leader("long").key == long.key


def test_the_ports_come_back(store, disk):
    urls = store.serve_etcd(0), store.serve_metrics("127.0.0.1:0")
    fill(store, disk)
    free(store, disk)
    for url in urls:
        with urllib.request.urlopen(f"{url}/health", timeout=PATIENCE_S) as response:
            assert response.status == 200


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_sync_without_space_ends_the_member(store, disk, failures, monkeypatch, is_mutant):
    monkeypatch.setattr(fs.OpenFiles if is_mutant else system, "sync", disk.fail)
    with pytest.raises((OutcomeUnknown, Unavailable) if is_mutant else Closed, match="No space"):
        store.put("a", "1")
    store.close()
    assert len(failures) == (0 if is_mutant else 1)


def test_another_failed_write_ends_the_member(store, disk):
    disk.code, disk.writes_left = errno.EIO, 0
    with pytest.raises(Closed, match="Input/output error"):
        store.put("a", "1")


def test_a_member_that_waits_can_be_closed_for_good(store, disk, address, tmp_path, failures):
    fill(store, disk)
    store.close()
    disk.writes_left = math.inf
    with blocking.open(tmp_path / "data", address) as successor:
        assert successor.get("first")
    with pytest.raises(Closed):
        store.get("first")
    assert not failures


def test_a_member_that_waits_ends_with_its_directory(store, disk, tmp_path, failures, monkeypatch):
    monkeypatch.setattr(Backoff, "next", lambda self: PATIENCE_S)
    fill(store, disk)
    shutil.rmtree(tmp_path / "data")
    assert "were deleted" in str(wait_for(lambda: failures, PATIENCE_S, "the end")[0])


@pytest.mark.guard
def test_a_small_quota_shrinks_the_logs_of_an_existing_directory(tmp_path, address):
    def wal_sizes():
        with suppress(FileNotFoundError):
            return [each.stat().st_size for each in tmp_path.glob("wal/*.wal")]
        return [math.inf]

    with blocking.open(tmp_path, address) as store:
        wait_for(lambda: 16 << 20 in wal_sizes(), PATIENCE_S, "a spare segment")
    with blocking.open(tmp_path, address) as store:
        store.put("first", "1")
    limits = StoreLimits(quota_bytes=16 << 20)
    with blocking.open(tmp_path, address, limits=limits) as store:
        for number in range(7):
            store.put(str(number), bytes(1_400_000))
        wait_for(lambda: max(wal_sizes()) <= 4 << 20, PATIENCE_S, "smaller segments")
        snapshot = tmp_path / "group-1" / "snapshot"
        wait_for(lambda: snapshot.stat().st_size > 1 << 20, PATIENCE_S, "an early snapshot")
    with blocking.open(tmp_path, address) as store:
        assert store.count() == 8


@pytest.mark.guard
def test_a_lowered_quota_shortens_the_history_without_a_write(tmp_path, address):
    def put():
        with suppress(NoSpace):
            return store.put("b", "1")

    with blocking.open(tmp_path, address) as store:
        for _ in range(10):
            store.put("a", bytes(1_400_000))
    with blocking.open(tmp_path, address, limits=StoreLimits(quota_bytes=2 << 20)) as store:
        wait_for(put, PATIENCE_S, "space for a put")
