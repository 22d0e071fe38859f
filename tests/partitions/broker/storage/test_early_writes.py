"""What is left to do for a checkpoint."""

from random import Random

import pytest

from partitions.broker.storage.early_writes import INTERVAL_US, PIECE_BYTES
from partitions.broker.storage.file_system import PartitionFile
from partitions.protocol.log_config import LogConfig
from raftlog.disk.fs import OsFileSystem
from raftlog.system import files
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import Entry, EntryKind
from tests.kits.broker.storage import Modelled, batch


def append(log, size):
    payload = batch(log.end, 1, value=bytes(size))
    log.append([Entry(log.last().index + 1, 1, EntryKind.DATA, log.end, 1, payload)])


def synced_log():
    model = Modelled(VirtualDisk(Random(1)), LogConfig(producers_save_bytes=100_000))
    append(model.log, 1)
    model.log.sync_job()()
    return model.disk, model.log


@pytest.mark.parametrize(("sizes", "syncs"), [([], 0), ([10], 1), ([100_000], 2), ([5000] * 70, 3)])
def test_a_checkpoint_syncs_only_what_has_changed(sizes, syncs):
    disk, log = synced_log()
    before = disk.syncs
    for size in sizes:
        append(log, size)
    log.sync_job()()
    assert disk.syncs - before == syncs


@pytest.mark.parametrize("then", ["nothing", "sync", "reference", "close"])
def test_complete_pieces_get_one_hint_unless_a_sync_comes_first(monkeypatch, then):
    hints, reactor = [], VirtualReactor(1)
    monkeypatch.setattr(PartitionFile, "start_write_back", lambda _, end: hints.append(end))
    _, log = synced_log()
    log.files.use_background(reactor.process("broker"))
    for _ in range(5):
        append(log, PIECE_BYTES // 2)
    if then == "sync":
        log.sync_job()()
    elif then == "reference":
        log.pin_end().file.release()
    elif then == "close":
        log.close()
    reactor.run_until(reactor.now_us() + 10 * INTERVAL_US)
    assert hints == ([2 * PIECE_BYTES] if then == "nothing" else [])
    assert bool(log.files.pinned) == (then in ("nothing", "reference")), "the sync is still due"
    log.close()
    assert not log.files.pinned


def test_the_kernel_accepts_the_hint(monkeypatch, tmp_path):
    call, results = files._sync_file_range(), []
    if call is None:
        pytest.skip("only Linux has sync_file_range")
    monkeypatch.setattr(files, "_sync_file_range", lambda: lambda *a: results.append(call(*a)))
    file = PartitionFile(OsFileSystem(tmp_path).open("segment", create=True), "segment")
    file.pwrite([bytes(PIECE_BYTES)], 0)
    file.start_write_back(PIECE_BYTES)
    file.close()
    assert results == [0]
