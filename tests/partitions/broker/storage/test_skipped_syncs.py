"""The first sync job after a start leaves out what the checkpoint proves durable, and no more."""

from contextlib import suppress
from dataclasses import replace
from random import Random

import pytest

from partitions.broker.storage import recovery
from raftlog.errors import CorruptLog
from raftlog.testing.disk import PowerCut, VirtualDisk
from raftlog.types import EntryKind
from tests.kits.broker.storage import PATH, TINY, Modelled, append_some, random_step
from tests.kits.soak import first

ROOMY = replace(TINY, segment_bytes=5000, producers_save_bytes=10**9)


def checkpointed(seed, config=ROOMY):
    model = Modelled(VirtualDisk(Random(seed), page_bytes=512), config, has_catalog=True)
    model.append(model.make(size=100))
    model.save()
    return model


def elect(model):
    model.term += 1
    model.append(model.make(EntryKind.NOOP))


def synced_by_save(model):
    """The suffixes of the log's files that a checkpoint syncs, and "." for its directory."""
    disk, synced = model.disk, []
    sync_directory = disk.sync_directory
    disk.on_sync = lambda path: synced.append(path[path.rindex(".") :])
    disk.sync_directory = lambda path: (path == PATH and synced.append("."), sync_directory(path))
    model.save()
    disk.on_sync = len
    del disk.sync_directory
    return sorted(synced)


@pytest.mark.parametrize("batches", [0, 40])
@pytest.mark.parametrize("is_trimmed", [False, True])
def test_an_idle_log_syncs_only_its_sidecar(batches, is_trimmed):
    model = checkpointed(0, TINY)
    append_some(model, Random(0), batches)
    if is_trimmed:
        model.log.apply_trim(model.last.offset // 2, model.last.index)
    model.save()
    for _ in range(3):
        elect(model)
        model.crash(kill=True)
        assert synced_by_save(model) == [".raft"]
    model.crash(kill=True)
    assert synced_by_save(model) == []
    model.crash()
    model.check()


def test_replayed_batches_are_synced_but_not_their_directory():
    model = checkpointed(0)
    elect(model)
    model.append(model.make())
    model.crash(kill=True)
    assert synced_by_save(model) == [".log", ".raft"]


def test_a_truncated_no_op_leaves_the_checkpoints_proof_intact():
    model = checkpointed(0)
    elect(model)
    model.save()
    model.truncate(model.last.index)
    elect(model)
    model.crash(kill=True)
    assert synced_by_save(model) == [".raft"]
    model.crash()
    model.check()


def test_a_truncated_batch_ends_the_checkpoints_proof():
    model = checkpointed(0)
    model.append(model.make())
    model.save()
    model.truncate(model.last.index)
    model.crash(kill=True)
    assert synced_by_save(model) == [".", ".log", ".raft"]


def kill_in(model, step, has_begun):
    """Kill the process at the first disk call of `step` before which `has_begun()` is true."""

    def kill():
        if has_begun():
            raise PowerCut

    model.disk.on_call = kill
    with pytest.raises(PowerCut):
        step()
    model.disk.on_call = None
    model.disk.kill()


def files_without_a_checkpoint(seed):
    """A killed process has written files that no sync has covered, and a start keeps them."""
    model = checkpointed(seed, TINY)
    append_some(model, Random(seed), 8)
    model.disk.kill()
    model.log = model.log.open(model.disk, PATH, TINY, model.checkpoint, None)
    return model


def sidecar_is_rewritten(seed):
    model = checkpointed(seed)
    elect(model)
    model.truncate(model.last.index)
    model.crash(kill=True)
    return model


def removed_segment_comes_back(seed):
    """The start that removes a segment is killed, and so leaves no trace of it for the next."""
    model = checkpointed(seed)
    model.has_catalog = False
    model.crash(kill=True)
    model.log.roll()
    model.log.sync_job()()
    model.disk.kill()
    sidecar = model.disk.open(model.log.segments[0].raft_path)
    sidecar.truncate(recovery.decode_detail(model.checkpoint.detail).side_size)
    sidecar.sync()  # as if the power had failed before the seal was written
    model.crash()
    model.crash(kill=True)
    elect(model)
    return model


def old_catalog_comes_back(seed):
    """One process is killed when it has replaced the catalog, and the next one when it has cut off
    the records that the old catalog summarizes."""
    model = checkpointed(seed)
    disk, sidecar = model.disk, model.log.segments[0].raft_path
    durable = disk.size(sidecar)
    elect(model)
    model.log.roll()
    model.log.sync_job()()
    model.entries.pop()
    model.crash(kill=True)
    catalog = f"{PATH}/log.catalog"
    kill_in(model, model.save, lambda: not disk.size(catalog))
    kill_in(model, model.reopen, lambda: disk.size(sidecar) == durable)
    model.crash(kill=True)
    for _ in range(4):
        elect(model)
    return model


HISTORIES = (
    files_without_a_checkpoint,
    sidecar_is_rewritten,
    removed_segment_comes_back,
    old_catalog_comes_back,
)


def survives_power_cuts(history):
    for seed in range(20):
        model = history(seed)
        model.save()
        model.crash()
        model.check()


@pytest.mark.parametrize("history", HISTORIES)
def test_the_next_checkpoint_survives_a_power_cut(history):
    survives_power_cuts(history)


def claims(field):
    def mutant(patch):
        load = recovery._load_files

        def loading(*arguments):
            loaded = load(*arguments)
            setattr(loaded, field, True)
            return loaded

        patch.setattr(recovery, "_load_files", loading)

    return mutant


def trusts_the_sidecar(patch):
    load = recovery._load_files
    patch.setattr(recovery, "_load_files", lambda *each: replace(load(*each), unsynced=[]))


def takes_later_segments(patch):
    chain = recovery._chain
    patch.setattr(recovery, "_chain", lambda *arguments: chain(*arguments[:-1], None))


def overlooks_reopened_segments(patch):
    replay = recovery.replay
    patch.setattr(recovery, "replay", lambda *each: replay(*each)._replace(reopened_at=0))


@pytest.mark.parametrize(
    ("mutant", "history"),
    [
        (claims("has_durable_batches"), files_without_a_checkpoint),
        (claims("has_durable_names"), files_without_a_checkpoint),
        (trusts_the_sidecar, sidecar_is_rewritten),
        (takes_later_segments, removed_segment_comes_back),
        (overlooks_reopened_segments, old_catalog_comes_back),
    ],
)
def test_a_mutant_that_skips_too_much_is_caught(mutant, history, monkeypatch):
    mutant(monkeypatch)
    with pytest.raises(CorruptLog):
        survives_power_cuts(history)


@pytest.mark.parametrize("seed", first(8, range(1000)))
def test_kills_at_any_disk_call_and_then_a_power_cut(seed):
    random = Random(seed)
    model = checkpointed(seed, random.choice((TINY, ROOMY)))
    for _ in range(10):
        for _ in range(random.randrange(4)):
            random_step(model, random)
        if random.random() < 0.3:
            elect(model)
            model.save()
            model.truncate(model.last.index)
        if random.random() < 0.3:
            model.log.roll()
        for step in random.choices((model.save, model.reopen), k=3):
            if step == model.reopen:
                model.disk.kill()
            model.disk.cut_at_call = model.disk.calls + random.randint(1, 10)
            with suppress(PowerCut):
                step()
            model.crash(kill=True)
        elect(model)
        model.save()
        model.crash()
        model.check()
