"""Checks of snapshots, which the code must pass and its mutants must fail."""

from partitions.broker.storage import PartitionLog
from partitions.broker.storage.compaction.job import CompactionResult
from partitions.broker.storage.compaction.names import generation_of
from raftlog.errors import PeerFault
from raftlog.testing.disk import PowerCut
from tests.kits.broker.storage import PATH, TINY
from tests.partitions.broker.storage.compaction.compacting_log import (
    CompactingLog,
    consume,
    receive,
    stream,
)


def compacted(seed: int = 1) -> CompactingLog:
    """A log with compacted files and a few entries above them."""
    model = CompactingLog(seed)
    model.produce(30)
    model.term += 1
    model.produce(10)
    model.compact()
    model.produce(5)
    model.save()
    return model


def follower() -> CompactingLog:
    """A log with other entries, and compacted files of its own."""
    model = compacted(9)
    model.term += 1
    return model


def reopened(model: CompactingLog) -> PartitionLog:
    """The log after a restart."""
    return PartitionLog.open(model.disk, PATH, TINY, model.checkpoint, model.trusted)


def compacted_files(model: CompactingLog) -> set[str]:
    """Names of all compacted files and indexes on disk."""
    return {name for name in model.disk.listdir(PATH) if generation_of(name) is not None}


def a_snapshot_does_not_change_while_it_is_sent() -> None:
    source = compacted()
    whole, position = stream(source.log), source.log.snapshot().position
    log = source.log
    log.apply_trim(position.offset - 1, source.last.index)
    assert len(log.compacted.files) == 1
    source.save()
    assert stream(log) == whole, "the files that a trim has removed from the log are still there"
    job = source.begin(roll=False)
    assert job is not None
    result = source.finish(job)
    assert isinstance(result, CompactionResult)
    assert not log.adopt(job, result.segments)
    assert stream(log) == whole
    log.snapshot_sent()
    source.save()
    assert len(compacted_files(source)) == 2, "one file and its index"
    assert stream(log) != whole


def a_changed_stream_is_the_peers_fault() -> None:
    source = compacted()
    good, whole = consume(source.log)[:-5], b"".join(stream(source.log))
    found = {False: 0, True: 0}
    for position in range(0, len(whole), 17):
        damaged = bytearray(whole)
        damaged[position] ^= 1
        target = follower()
        before = consume(target.log)
        try:
            receive(target.log, source.log, [bytes(damaged)])
        except PeerFault:
            found[True] += 1
            assert consume(target.log) == before
        else:
            found[False] += 1
            records = consume(target.log)
            assert [(r.key, r.value) for r in records] == [(r.key, r.value) for r in good][
                : len(records)
            ]
    assert found[True] > 20 * found[False], "only a flipped offset inside a gap is possible"


def a_crash_while_receiving_leaves_the_old_log_or_the_new() -> None:
    source = compacted()
    chunks, new = stream(source.log), None
    seen = set()
    for call in range(1, 500, 3):
        target = follower()
        old = consume(target.log)
        target.disk.cut_at_call = target.disk.calls + call
        finished = True
        try:
            receive(target.log, source.log, chunks)
        except PowerCut:
            finished = False
        new = consume(target.log) if finished else new
        target.disk.crash()
        log = reopened(target)
        seen.add(log.superseded)
        assert log.superseded or not finished, "an installed snapshot is durable"
        assert consume(log) == old or log.superseded
        if finished:
            assert consume(log) == new
            break
    assert finished
    assert seen == {False, True}
