"""Workloads that send to and poll from logs like Kafka's. At the end, all processes read all logs.

Processes choose the logs to read. With `Subscribe`, some are members of a consumer group that
assigns the logs.

A write can cure a broker that hides records, or has left a transaction open. So in live runs, two
logs get no more records once a fault has begun, and the final reads find them as it left them.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from random import Random
from typing import Any, ClassVar, Final

from jepsen.checkers import queue
from jepsen.checkers.expectations import Expects, keys_of_parts
from jepsen.checkers.logs import polled
from jepsen.checkers.transactions import logs
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import INFO, OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = tuple(range(6))
QUIET_AFTER_FAULT: Final = 5
QUIET_AFTER_KILL: Final = 3
"""These keys get no more records from the first fault on, and from the first `kill` on. They are in
different topics, so that every subscription still gets records."""
ASSIGNED_ANEW: Final = 0.03
"""The probability that a process's next operation changes which partitions it reads, in workloads
without a consumer group."""
MOVED: Final = 0.004
"""The probability that a process's next operation changes which partitions it reads, in workloads
with a consumer group. It is lower than `ASSIGNED_ANEW`, because rebalances take time."""
BURST_MAX: Final = 4
"""One `send` operation produces at most this many records, to one or two partitions."""
PARTS_MAX: Final = 4
"""A random transaction begins with one poll or one group of sends. Fewer than this many single
sends and polls are added to that."""
LONG_TRANSACTIONS: Final = 2
LONG_POLLS: Final = 15
"""Before each fault of a live run, `LONG_TRANSACTIONS` send to all partitions that are in use, and
then poll this often. Their own records hold back the last stable offset, so the polls wait, and the
transactions are still open when the fault begins."""
IDLE_POLLS_MAX: Final = queue.IDLE_POLLS_MAX
"""The final reads give up after this many empty polls in a row. Records that have not arrived by
then are lost."""


class QueueWorkload:
    """A workload that produces to partitions, which it calls keys, and polls them. The values sent
    to each partition are 1, 2, 3 and so on."""

    client: ClassVar[str] = "queue"
    checks: ClassVar[str] = "records are not lost, duplicated or reordered"
    keys: ClassVar[Sequence[int]] = KEYS
    ways: ClassVar[Sequence[str]] = ("assign",)
    """The names of the operations with which a process may choose the partitions that it reads:
    `assign`, and in some workloads `subscribe`."""
    moved: ClassVar[float] = ASSIGNED_ANEW
    """The probability that a process's next operation changes its assignment."""

    @property
    def expects(self) -> Expects:
        return Expects(writes=["send"], reads=["poll"], keys=self.keys, keys_of=keys_of_parts)

    def __init__(self) -> None:
        self._sent = Counter[int]()
        self._ends: defaultdict[int, int] = defaultdict(int)
        """The highest end offset of each partition that any send or poll has shown."""
        self._starts = dict.fromkeys(self.keys, 0)
        """The log start offset of each partition. It advances when the operation `trim` deletes the
        partition's oldest records."""
        self._assigned: set[int] = set()
        """The processes that have already been told which partitions to read, by an `assign` or a
        `subscribe` operation."""
        self._read: dict[int, dict[int, int]] = {}
        """For each process, the offset that it has reached in each partition during the final
        reads, which follow the last heal."""
        self._idle_polls = Counter[int | str]()
        """For each process, the number of its consecutive successful operations that returned no
        record."""
        self.quiet_keys: set[int] = set()
        """The partitions that get no more records."""
        self._quiet_from_next_fault = {QUIET_AFTER_FAULT}

    def expect_fault(self, kinds: Collection[str], is_at_target: Callable[[int], bool]) -> None:
        if "kill" in kinds:
            self._quiet_from_next_fault.add(QUIET_AFTER_KILL)

    def fault_begins(self) -> None:
        """A partition that has no record yet stays in use until a later fault."""
        self.quiet_keys.update(key for key in self._quiet_from_next_fault if key in self._ends)

    def fault_ended(self, time_ns: int) -> None:
        """Do nothing: quiet partitions stay quiet."""

    def _busy_keys(self) -> list[int]:
        return [key for key in KEYS if key not in self.quiet_keys]

    def next(self, process: int, random: Random) -> Invocation:
        if process not in self._assigned or random.random() < self.moved:
            self._assigned.add(process)
            how = random.choice(self.ways)
            return how, sorted(random.sample(KEYS, random.randint(1, len(KEYS))))
        if random.random() < 0.5:
            return "poll", [["poll"]]
        keys = random.choices(self._busy_keys(), k=2)
        sent = random.choices(keys, k=random.randint(1, BURST_MAX))
        return "send", [["send", key, self._new_value(key)] for key in sent]

    def _new_value(self, key: int) -> int:
        self._sent[key] += 1
        return self._sent[key]

    def last(self, process: int) -> Invocation | None:
        read = self._read.get(process)
        if read is None:
            self._read[process] = dict(self._starts)
            self._idle_polls[process] = 0
            return "assign", list(self.keys)
        is_behind = any(read[key] < end for key, end in self._ends.items())
        if self._idle_polls[process] < IDLE_POLLS_MAX and (is_behind or self._awaits_more()):
            return "poll", [["poll"]]
        return None

    def _awaits_more(self) -> bool:
        """Return whether the final reads must continue beyond the highest known offsets, because
        more records are expected. They never must here; subclasses override this."""
        return False

    def ended(self, op: Op) -> None:
        if op.f == "trim":
            self._starts.update(op.value)
        if op.type != OK or op.f not in ("send", "poll", "txn", "copy"):
            return
        seen = _seen(op.value)
        self._idle_polls[op.process] = 0 if seen else self._idle_polls[op.process] + 1
        for key, offset in seen:
            self._ends[key] = max(self._ends[key], offset + 1)
            if op.process in self._read and op.f == "poll":
                self._read[op.process][key] = offset + 1

    def judge(self, history: Iterable[Op]) -> Verdict:
        return queue.judge(history)


class Subscribe(QueueWorkload):
    """A workload that produces and polls, while processes join and leave a consumer group."""

    client = "group"
    ways = ("assign", "subscribe", "subscribe")
    moved = MOVED

    def __init__(self) -> None:
        super().__init__()
        self._members: set[int | str] = set()

    def next(self, process: int, random: Random) -> Invocation:
        """Return a process's next operation. The consumer group's last member is never told to
        leave, because a run without members would be inconclusive."""
        f, value = super().next(process, random)
        if f == "assign" and self._members - {process}:
            self._members.discard(process)
        elif f in self.ways:
            self._members.add(process)
            f = "subscribe"
        return f, value

    def ended(self, op: Op) -> None:
        super().ended(op)
        if op.type != OK:  # Its client may be replaced.
            self._members.discard(op.process)

    @property
    def expects(self) -> Expects:
        is_member: dict[int | str, bool] = {}

        def member_polls(op: Op) -> bool:
            return op.f in ("poll", "txn") and is_member.get(op.process, False)

        def member_got_a_record(op: Op) -> bool:
            if op.f in ("assign", "subscribe"):
                is_member[op.process] = op.f == "subscribe"
            return member_polls(op) and any(polled(op.value))

        need = "no member of the group got a record"
        return replace(
            super().expects,
            needs={need: member_got_a_record},
            attempts={need: lambda op: op.f == "subscribe" or member_polls(op)},
        )

    def judge(self, history: Iterable[Op]) -> Verdict:
        return queue.judge(history, subscribed=True)


class TransactionsWorkload(QueueWorkload):
    """A workload whose operations are Kafka transactions of several sends and polls."""

    client = "txn"
    checks = "records are not lost, duplicated or reordered; transactions are atomic, without G1"

    def __init__(self) -> None:
        super().__init__()
        self._polled: set[tuple[int, int]] = set()
        """The partition's number and the value of every record that has been polled."""
        self._doubtful: list[set[tuple[int, int]]] = []
        """For each transaction with an unknown outcome, the records that it sent, as pairs of a
        partition's number and a value."""
        self._long_transactions_due = 0

    def expect_fault(self, kinds: Collection[str], is_at_target: Callable[[int], bool]) -> None:
        super().expect_fault(kinds, is_at_target)
        self._long_transactions_due = LONG_TRANSACTIONS

    def ended(self, op: Op) -> None:
        super().ended(op)
        if op.type == INFO and op.f == "txn":
            self._doubtful.append({(part[1], part[2]) for part in op.value if part[0] == "send"})
        elif op.type == OK and op.f in ("txn", "poll"):
            for key, records in polled(op.value):
                self._polled.update((key, value) for _, value in records)

    def _awaits_more(self) -> bool:
        """Return whether the final reads must continue because consumers have seen only part of a
        transaction whose outcome is unknown. Once any log's start has been deleted, the rest may be
        gone, so the answer is False."""
        is_torn = any(0 < len(sent & self._polled) < len(sent) for sent in self._doubtful)
        return is_torn and not any(self._starts.values())

    def next(self, process: int, random: Random) -> Invocation:
        if self._long_transactions_due and process in self._assigned:
            self._long_transactions_due -= 1
            sends = [["send", key, self._new_value(key)] for key in self._busy_keys()]
            return "txn", [*sends, *(["poll"] for _ in range(LONG_POLLS))]
        f, value = super().next(process, random)
        if f == "assign":
            return f, value
        return "txn", value + [self._part(random) for _ in range(random.randrange(PARTS_MAX))]

    def _part(self, random: Random) -> list[Any]:
        if random.random() < 0.5:
            return ["poll"]
        key = random.choice(self._busy_keys())
        return ["send", key, self._new_value(key)]

    def judge(self, history: Iterable[Op]) -> Verdict:
        return logs.judge(history)


def _seen(value: Any) -> list[tuple[int, int]]:
    found = []
    for what, *rest in value:
        if what == "send":
            found.append((rest[0], rest[1][0]))
        elif what == "poll":
            found += [(key, pairs[-1][0]) for key, pairs in rest[0].items() if pairs]
    return found
