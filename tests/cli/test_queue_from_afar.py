"""The worker of `quorate queue work` on simulated brokers that are 150 ms away."""

from collections import Counter
from types import SimpleNamespace

from cli.commands.queue.locks import MessageLocks
from cli.commands.queue.worker import QueueWorker
from cli.supervision.user_command import TERMINATE_AT
from partitions.clients.kafka import ClientError, TopicPartition, configs, records, topics
from partitions.clients.kafka.groups.share_consumer import (
    ACCEPT,
    RELEASE,
    RENEW,
    ClientShareSession,
    DueAcknowledgement,
    ShareConsumer,
)
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.command import SimCommand

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
JOBS = 150


class Jobs:
    """A queue, and its worker's pool and clock. The commands take virtual time."""

    def __init__(self, partitions, monkeypatch):
        self.cluster = cluster = SimCluster(1, settings=SETTINGS, whole_trace=False)
        cluster.start()
        self.network = SimCommand(cluster)
        client = self.network.client(cluster)
        cluster.run(self._fill(client, partitions))
        cluster.move_away(self.network, 0.15)
        self.member = ShareConsumer(client, "crew", "one", "jobs", lambda error: None)
        self.locks, self.running, self.killed = MessageLocks(), [], []
        self.job_s = 0
        self._least_left = {}
        clock = SimpleNamespace(monotonic=self.network.now_s)
        monkeypatch.setattr("cli.commands.queue.locks.time", clock)
        monkeypatch.setattr("cli.commands.queue.worker.time", clock)
        monkeypatch.setattr("cli.commands.queue.worker.complete", self._complete)
        monkeypatch.setattr("cli.commands.queue.worker.wait", self._wait)
        prove = self.locks.prove

        def watched(message, *times):
            if id(message) in self._least_left:
                left = self.locks.left(message)
                self._least_left[id(message)] = min(self._least_left[id(message)], left)
            else:
                self._least_left[id(message)] = 1
                self.acquired.append(message)
            prove(message, *times)

        self.locks.prove, self.acquired = watched, []

    async def _fill(self, client, partitions):
        await self.cluster.all_alive()
        await topics.create(client, "jobs", partitions, 1)
        earliest = {"crew": {"share.auto.offset.reset": "earliest"}}
        await configs.alter(client, configs.ConfigOwnerType.GROUP, earliest)
        batch = build_batch([Record(value=b"job")] * (JOBS // partitions), base_timestamp=1)
        for number in range(partitions):
            await records.produce(
                client, TopicPartition("jobs", number), bytes(batch), idempotent=True
            )

    def submit(self, run):
        self.running.append((self.network.now_s() + self.job_s, run))

    def _complete(self, work):
        result = self.cluster.run(work)
        while self.running and self.running[0][0] <= self.network.now_s():
            self.running.pop(0)[1]()
        return result

    def _wait(self, futures, limit_s, when):
        self._complete(self.network.sleep(limit_s))

    def _outcome(self, message):
        if min(self._least_left[id(message)], self.locks.left(message)) > TERMINATE_AT:
            return ACCEPT
        self.killed.append(message.record.offset)
        return RELEASE

    def start(self, job_s):
        """Return a worker that runs all jobs, and has not yet renewed a lock."""
        self.job_s = job_s
        worker = QueueWorker(self.member, self._outcome, self, JOBS, self.locks)
        while len(self.acquired) < JOBS:
            worker._step()
        return worker


def test_long_jobs_keep_their_locks_with_one_request_for_each_broker(monkeypatch):
    jobs = Jobs(6, monkeypatch)
    worker = jobs.start(job_s=35)
    before = jobs.network.round_trips
    worker.work(lambda: False)
    assert (jobs.killed, worker.finished) == ([], Counter({ACCEPT: JOBS}))
    assert jobs.network.round_trips - before < 25


def test_a_lost_lock_costs_no_other_job_its_lock(monkeypatch):
    jobs = Jobs(1, monkeypatch)
    worker = jobs.start(job_s=35)
    for offset in (7, 140):
        assert jobs.cluster.run(jobs.member.acknowledge(jobs.acquired[offset], RELEASE)) is None
    before = jobs.network.round_trips
    worker.work(lambda: False)
    assert (jobs.killed, worker.finished) == ([7, 140], Counter({ACCEPT: JOBS - 2}))
    assert jobs.network.round_trips - before < JOBS / 2


def test_a_lost_lock_fails_no_other_acknowledgement(monkeypatch):
    jobs = Jobs(1, monkeypatch)
    worker = jobs.start(job_s=2)
    assert jobs.cluster.run(jobs.member.acknowledge(jobs.acquired[70], RELEASE)) is None
    worker.work(lambda: False)
    assert worker.finished == {ACCEPT: JOBS - 1}


def test_a_failure_to_store_an_acknowledgement_fails_no_renewal(monkeypatch):
    async def fails_to_store(session, done):
        return {at: error if ACCEPT in dict(own).values() else None for at, own in done.items()}

    jobs, error = Jobs(1, monkeypatch), ClientError.of(ErrorCode.REQUEST_TIMED_OUT)
    jobs.start(job_s=35)
    monkeypatch.setattr(ClientShareSession, "_acknowledge", fails_to_store)
    due = list(map(DueAcknowledgement, jobs.acquired, [ACCEPT, RENEW, ACCEPT], strict=False))
    assert jobs.cluster.run(jobs.member.acknowledge_due(due)) == {0: error, 2: error}
    assert jobs.cluster.run(jobs.member.acknowledge_due(due[:2])) == {1: None}
