"""A backlog that is too large for one compaction is compacted by several, to the same result."""

from random import Random

import pytest

from partitions.broker.storage.compaction import bounds, transactions
from partitions.broker.storage.compaction.messages import decode_job, encode_job
from partitions.clients.kafka import configs
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from partitions.testing import SimCluster
from partitions.testing.broker import SimCompactor
from partitions.testing.logs import quiet_logs
from partitions.testing.transactions import TransactionalProducer
from raftlog.framing import PREFIX_BYTES

SETTINGS = {
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "log.cleaner.backoff.ms": "100",
}
PRODUCERS = 3


async def write(cluster, random):
    """Write overlapping transactions, and return each key's last committed offset."""
    producers = [TransactionalProducer(cluster.network(), [1], f"{n}") for n in range(PRODUCERS)]
    for producer in producers:
        await producer.start()
    latest, written = {}, {producer: [] for producer in producers}

    async def end(producer):
        commits = random.random() < 0.4
        await producer.end(commits=commits)
        for key, offset in written[producer] if commits else ():
            latest[key] = max(offset, latest.get(key, 0))
        written[producer].clear()

    for _ in range(120):
        producer, key = random.choice(producers), b"%d" % random.randrange(30)
        batch = build_batch(
            [Record(key=key, value=bytes(100))],
            base_timestamp=cluster.reactor.wall_ms(),
            producer_id=producer.identity.producer_id,
            producer_epoch=producer.identity.epoch,
            base_sequence=len(written[producer]),
            transactional=True,
        )
        await producer.add([("t", 0)])
        written[producer].append((key, await producer.produce("t", 0, bytes(batch))))
        if random.random() < 0.5:
            await end(producer)
    for producer in producers:
        await end(producer)
    await cluster.sleep(100_000)
    return latest


def compacted(seed, segment_bytes, monkeypatch):
    """Return the jobs that have compacted a backlog, after checking the result."""
    jobs, start = [], SimCompactor.start

    def noted(self, job, done):
        if "-t-" in job.directory:
            jobs.append(job)
        start(self, decode_job(encode_job(job)[PREFIX_BYTES:]), done)

    monkeypatch.setattr(SimCompactor, "start", noted)
    cluster = SimCluster(seed, 1, settings=SETTINGS, whole_trace=False)
    with quiet_logs():
        cluster.start()
        cluster.run(cluster.client().create_topic("t", 1, 1, {"segment.bytes": segment_bytes}))
        latest = cluster.run(write(cluster, Random(seed)))
        replica = cluster.replicas("t", 0)[1]
        replica.log.roll()
        # Soon the rest of the backlog is less than this share of the log.
        changes = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.9"}
        cluster.run(configs.alter(cluster.client(), configs.ConfigOwnerType.TOPIC, {"t": changes}))
        cluster.reactor.run_until(cluster.reactor.now_us() + 5_000_000)
    assert replica.log.compacted.end == replica.log.end
    kept, offset = [], 0
    while offset < replica.log.end:
        for header, batch in split_batches(replica.read(offset, 1 << 20, at_least_one=True)):
            kept += [] if header.control else [(x.key, x.offset) for x in iter_records(batch)]
            offset = header.next_offset
    assert sorted(kept) == sorted(latest.items()), "not the latest committed records"
    return jobs


@pytest.mark.parametrize(("seed", "segment_bytes"), [(1, "1024"), (2, "2000"), (3, "8000")])
def test_many_aborted_transactions_also_in_one_segment(seed, segment_bytes, monkeypatch):
    monkeypatch.setattr(bounds, "ABORTED_PER_JOB", 5)
    jobs = compacted(seed, segment_bytes, monkeypatch)
    assert len(jobs) > 2 and max(len(job.aborted) for job in jobs) < 5
    assert any(job.reads_markers and job.aborted for job in jobs)


def test_many_files_of_which_most_stay(monkeypatch):
    monkeypatch.setattr(bounds, "FILES_MAX", 8)
    jobs = compacted(4, "1024", monkeypatch)
    assert len(jobs) > 2 and max(len(job.sources) for job in jobs) == 8


def test_without_the_markers_aborted_records_would_stay(monkeypatch):
    monkeypatch.setattr(bounds, "ABORTED_PER_JOB", 5)
    monkeypatch.setattr(transactions.AbortedTransactions, "read_markers", lambda *_: None)
    with pytest.raises(AssertionError, match="not the latest committed records"):
        compacted(3, "8000", monkeypatch)
