"""Services in memory for the other workloads: groups, watches, and topics.

Each has a correct version, and faulty ones.
"""

from collections import defaultdict
from itertools import count
from threading import Lock
from typing import Any, ClassVar

from jepsen.checkers.deliveries import ACCEPT, REJECT, RELEASE
from jepsen.clients.client import Client, Failed
from jepsen.workloads.queue import KEYS
from jepsen.workloads.share import DELIVERIES_MAX
from tests.kits.memory_system import SELDOM


class Group:
    """A group coordinator. Members that rejoin keep their keys."""

    def __init__(self) -> None:
        self.generation = 0
        self.members: list[str] = []
        self.offsets: dict[int, int] = {}
        self.names = map("member {}".format, count())
        self._lock = Lock()

    def join(self, member: str) -> dict[str, Any]:
        with self._lock:
            if member not in self.members:
                self.members.append(member)
                self.generation += 1
            keys = list(KEYS)[self.members.index(member) :: len(self.members)]
            return {"generation": self.generation, "member": member, "keys": keys}

    def commit(self, generation: int, key: int, offset: int) -> None:
        with self._lock:
            if generation != self.generation:
                raise Failed("an old generation")
            self.offsets[key] = offset

    def client(self) -> Client:
        return GroupClient(self)


class Careless(Group):
    """Loses a commit."""

    def commit(self, generation: int, key: int, offset: int) -> None:
        before = self.offsets.get(key, -1)
        super().commit(generation, key, offset)
        if offset % SELDOM == 0:
            self.offsets[key] = before


class Unfenced(Group):
    """Accepts commits of former members."""

    def commit(self, generation: int, key: int, offset: int) -> None:
        super().commit(self.generation, key, offset)


class GroupClient:
    """A client of a coordinator."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._name = next(group.names)
        self._lives = [0, 0]

    def invoke(self, f: str, value: Any) -> Any:
        if f == "fetch":
            return {key: self._group.offsets.get(key, -1) for key in value}
        if f == "join":
            joined = self._group.join(self._name)
            self._lives = [self._lives[1], joined["generation"]]
            return joined
        if f != "leave":
            self._group.commit(self._lives[f == "commit"], *value)
        return value

    def close(self) -> None:
        """Nothing to close."""


class Changes:
    """A store with the values written at each revision."""

    def __init__(self) -> None:
        self.revisions: list[dict[str, int]] = []
        self._lock = Lock()

    def change(self, values: dict[str, int]) -> int:
        with self._lock:
            self.revisions.append(values)
            return len(self.revisions)

    def heard(self, revision: int) -> list[tuple[int, str, int]]:
        return [(revision, key, value) for key, value in self.revisions[revision - 1].items()]

    def client(self) -> Client:
        return ChangesClient(self)


class Deaf(Changes):
    """Omits a revision from its events."""

    def heard(self, revision: int) -> list[tuple[int, str, int]]:
        return super().heard(revision) if revision % SELDOM else []


class Partial(Changes):
    """Splits transactions into single events."""

    def heard(self, revision: int) -> list[tuple[int, str, int]]:
        return super().heard(revision)[: None if revision % SELDOM else 1]


class ChangesClient:
    """A client of a store with watches."""

    def __init__(self, changes: Changes) -> None:
        self._changes = changes

    def invoke(self, f: str, value: Any) -> Any:
        if f == "change":
            return {"revision": self._changes.change(value)}
        newest = len(self._changes.revisions)
        news = range(value + 1, newest + 1)
        events = [event for revision in news for event in self._changes.heard(revision)]
        return {"revision": newest, "events": events}

    def close(self) -> None:
        """Nothing to close."""


class Topics:
    """The topics by name."""

    def __init__(self) -> None:
        self.states: dict[str, Any] = {}

    def change(self, name: str, state: Any) -> None:
        self.states[name] = state

    def client(self) -> Client:
        return TopicsClient(self)


class Lazy(Topics):
    """Acknowledges a change without making it."""

    def __init__(self) -> None:
        super().__init__()
        self._changes = 0

    def change(self, name: str, state: Any) -> None:
        self._changes += 1
        if self._changes % SELDOM:
            super().change(name, state)


class TopicsClient:
    """A client of a broker's administration."""

    def __init__(self, topics: Topics) -> None:
        self._topics = topics

    def invoke(self, f: str, value: Any) -> Any:
        if f == "look":
            return {name: state for name, state in self._topics.states.items() if state}
        self._topics.change(*value)
        return value

    def close(self) -> None:
        """Nothing to close."""


class Table:
    """A compacted topic: the last record of each key. It is its only client, too."""

    def __init__(self) -> None:
        self.records: dict[int, list[Any]] = {}
        """[offset, key, value] by key."""
        self._written = 0

    def client(self) -> Client:
        return self

    def invoke(self, f: str, value: Any) -> Any:
        if f == "read":
            return sorted(self.records.values())
        key, value = value
        self._written += 1
        self.compact(key, [self._written, key, value])
        return [key, [self._written, value]]

    def compact(self, key: int, record: list[Any]) -> None:
        """Replace the key's last record."""
        self.records[key] = record

    def close(self) -> None:
        """Nothing to close."""


class Leaky(Table):
    """Sometimes keeps the older record of a key."""

    def compact(self, key: int, record: list[Any]) -> None:
        if record[0] % SELDOM:
            super().compact(key, record)


class Hasty(Table):
    """Removes deletions at once."""

    def compact(self, key: int, record: list[Any]) -> None:
        super().compact(key, record)
        if record[2] is None:
            del self.records[key]


class DelayTopic:
    """A delay topic and its target. Each operation takes 20 ms of its clock."""

    line_ns = 10_000_000
    """So the history's time passes as fast."""

    def __init__(self) -> None:
        self._now = self._end = 0
        self._waiting: dict[int, tuple[int, int, int, int]] = {}
        """Time, offset, key and value, by offset."""
        self._target: dict[int, list[Any]] = {}

    def client(self) -> Client:
        return self

    def invoke(self, f: str, value: Any) -> Any:
        self._now += 20
        for due, offset, key, number in sorted(self._waiting.values()):
            if due <= self._now:
                log = self._target.setdefault(key, [])
                log.append([len(log), number, self._now, True])
                del self._waiting[offset]
        key, argument, *_ = value
        if f == "write":
            return [*value, self._write(*value), self._now, self._now]
        if f == "cancel":
            return [*value, [offset for offset in argument if self._waiting.pop(offset, None)]]
        return [*value, self._now, self._target.get(key, [])[argument:]] if f == "read" else value

    def _write(self, key: int, producer: str, records: list[Any]) -> int:
        if producer == "abort":
            raise Failed("on purpose")
        for offset, (number, _, ms) in enumerate(records, self._end):
            self._waiting[offset] = self._now + ms, offset, key, number
        self._end += len(records)
        return self._end - len(records)

    def close(self) -> None:
        """Nothing to close."""


class Job:
    """A record of a share group."""

    def __init__(self, value: int, place: list[int]) -> None:
        self.value = value
        self.place = place
        """Its key and offset."""
        self.deliveries = 0
        self.holder: JobsClient | None = None
        self.until = 0
        """The end of the lock."""
        self.is_done = False


class Jobs:
    """A share group. A lock lasts for some polls."""

    lock: ClassVar[int] = 40

    def __init__(self) -> None:
        self.records: defaultdict[int, list[Job]] = defaultdict(list)
        self.dead_letters: list[list[int]] = []
        self.polls = 0

    def client(self) -> Client:
        return JobsClient(self)

    def is_available(self, job: Job) -> bool:
        """Ends the lock if its time is over."""
        if job.holder is not None and job.until <= self.polls:
            self.release(job)
        return job.holder is None and not job.is_done

    def is_held(self, job: Job, worker: JobsClient) -> bool:
        return job.holder is worker

    def release(self, job: Job) -> None:
        job.holder = None
        if job.deliveries == DELIVERIES_MAX:
            self.fail(job)

    def fail(self, job: Job) -> None:
        job.holder, job.is_done = None, True
        self.dead_letters.append(job.place)

    def accept(self, job: Job) -> None:
        job.holder, job.is_done = None, True


class Repeating(Jobs):
    """Forgets that a record was accepted."""

    def accept(self, job: Job) -> None:
        super().accept(job)
        job.is_done = job.value % SELDOM > 0


class Discarding(Jobs):
    """Writes no dead letter for some records."""

    def fail(self, job: Job) -> None:
        super().fail(job)
        if len(self.dead_letters) % SELDOM == 0:
            self.dead_letters[-1] = self.dead_letters[0]


class Losing(Jobs):
    """Never delivers a record."""

    def is_available(self, job: Job) -> bool:
        return job.value % SELDOM > 0 and super().is_available(job)


class Unlocked(Jobs):
    """Locks have no effect."""

    lock = 0

    def is_held(self, job: Job, worker: JobsClient) -> bool:
        return True


class JobsClient:
    """A worker."""

    def __init__(self, jobs: Jobs) -> None:
        self._jobs = jobs
        self._read = 0
        """The number of dead letters that it has read."""

    def invoke(self, f: str, value: Any) -> Any:
        if f == "subscribe":
            return value
        if f == "send":
            return [["send", key, [self._send(key, each), each]] for _, key, each in value]
        if f == "letters":
            start, self._read = self._read, len(self._jobs.dead_letters)
            return self._jobs.dead_letters[start:]
        jobs = self._jobs.records[value["key"]]
        mine = [(jobs[offset], kind) for offset, kind in value["done"]]
        refused = any(not self._jobs.is_held(job, self) for job, _ in mine)
        if not refused:
            for job, kind in mine:
                if kind == RELEASE:
                    self._jobs.release(job)
                elif kind == REJECT:
                    self._jobs.fail(job)
                elif kind == ACCEPT:
                    self._jobs.accept(job)
        if f == "poll":
            records = self._poll(jobs, value["count"])
            return {**value, "refused": refused, "node": 1, "records": records}
        if refused:
            raise Failed("no lock")
        return value

    def _send(self, key: int, value: int) -> int:
        jobs = self._jobs.records[key]
        jobs.append(Job(value, [key, len(jobs)]))
        return len(jobs) - 1

    def _poll(self, jobs: list[Job], count: int) -> list[list[int]]:
        self._jobs.polls += 1
        there = [offset for offset, job in enumerate(jobs) if self._jobs.is_available(job)]
        for job in (jobs[offset] for offset in there[:count]):
            job.holder, job.until = self, self._jobs.polls + self._jobs.lock
            job.deliveries += 1
        return [[offset, jobs[offset].value, jobs[offset].deliveries] for offset in there[:count]]

    def close(self) -> None:
        """Nothing to close."""


class Subjects:
    """A schema registry. It is its only client, too."""

    def __init__(self) -> None:
        self.subjects: defaultdict[str, list[int]] = defaultdict(list)
        self.ids: dict[int, int] = {}
        """By schema."""
        self._given = count(1)

    def client(self) -> Client:
        return self

    def new_id(self) -> int:
        return next(self._given)

    def versions(self, subject: str) -> list[int]:
        return self.subjects[subject]

    def invoke(self, f: str, value: Any) -> Any:
        if f == "delete":
            del self.ids[self.subjects.pop(value)[0]]
            return value
        key, schema = value
        if f == "look":
            return [key, next((each for each in self.ids if self.ids[each] == key), None)]
        if f == "read":
            return [
                key,
                [[n, self.ids[each], each] for n, each in enumerate(self.versions(key), 1)],
            ]
        if schema not in self.ids:
            self.ids[schema] = self.new_id()
        if schema not in self.subjects[key]:
            self.subjects[key].append(schema)
        return [key, schema, self.ids[schema], self.subjects[key].index(schema) + 1]

    def close(self) -> None:
        """Nothing to close."""


class Reusing(Subjects):
    """Forgets the ids of deleted schemas."""

    def new_id(self) -> int:
        return max(self.ids.values(), default=0) + 1


class Behind(Subjects):
    """Reads lack the latest version."""

    def versions(self, subject: str) -> list[int]:
        return self.subjects[subject][:-1]


class Messages:
    """A queue without offsets. It is its only client, too."""

    def __init__(self) -> None:
        self.waiting: list[int] = []

    def client(self) -> Client:
        return self

    def invoke(self, f: str, value: Any) -> Any:
        if f == "enqueue":
            self.waiting.append(value)
            return value
        return self.waiting.pop(0) if self.waiting else None

    def close(self) -> None:
        """Nothing to close."""
