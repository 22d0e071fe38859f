"""Base classes that several workloads share."""

from collections import Counter
from copy import deepcopy
from itertools import batched
from random import Random
from typing import ClassVar, Final

from jepsen.checkers.transactions.isolation import STRICT
from jepsen.histories.operation import INFO, OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 4
"""Transactions choose among this many keys at any time."""
PARTS_MAX: Final = 4
READ: Final = 50
"""A final read of transactions has this many keys."""
REPEATED_READS: Final = 100
"""Every process repeats this many of the final reads, because its node may answer differently."""


class OneLastRead:
    """The base of workloads in which each process finishes with one `read` that returns
    everything."""

    reads_last: ClassVar[bool] = True

    def __init__(self) -> None:
        self._read: set[int | str] = set()
        """The processes that have completed a successful `read`, and so need no further final
        read."""

    def last(self, process: int) -> Invocation | None:
        return None if process in self._read else ("read", None)

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "read":
            self._read.add(op.process)


class ReadsAll:
    """The base of workloads that know which reads cover all that they wrote.

    The processes share these reads, so that a long run ends soon. The newest data comes first, so
    that the first examples of a loss are close to its cause.
    """

    def __init__(self) -> None:
        self._unread: list[Invocation] | None = None
        self._newest: list[Invocation] = []
        self._taken: dict[int | str, Invocation] = {}
        """The read of `_unread` that each process is trying."""
        self._to_repeat: dict[int | str, list[Invocation]] = {}
        self._inherited: list[list[Invocation]] = []
        """What replaced processes had left to repeat. Their successors go on with that."""

    def final_reads(self) -> list[Invocation]:
        """List the reads that cover all that was written, the oldest data first."""
        raise NotImplementedError

    def last(self, process: int) -> Invocation | None:
        if self._unread is None:
            self._unread = self.final_reads()
            self._newest = self._unread[-REPEATED_READS:]
        if process not in self._to_repeat:
            self._to_repeat[process] = self._inherited.pop() if self._inherited else [*self._newest]
        if process not in self._taken and self._unread:
            self._taken[process] = self._unread.pop()
        read = self._taken.get(process) or next(reversed(self._to_repeat[process]), None)
        return deepcopy(read)  # A client may fill its result in.

    def ended(self, op: Op) -> None:
        if self._unread is None or op.process not in self._to_repeat:
            return
        taken = self._taken.pop(op.process, None)
        if taken is None and op.type == OK:
            self._to_repeat[op.process].pop()
        elif taken is not None and op.type != OK:
            self._unread.append(taken)
        if op.type == INFO:
            self._inherited.append(self._to_repeat.pop(op.process))


class KeyTransactions(ReadsAll):
    """The base class of workloads whose transactions each read and write a few keys."""

    write: ClassVar[str]
    """The name of a write within a transaction, such as `append` or `w`."""
    writes: ClassVar[int]
    """After this many writes to a key, the workload stops using that key and moves on to a new
    one."""
    consistency_model = STRICT

    def __init__(self) -> None:
        super().__init__()
        self._keys = list(range(KEYS))
        self._written = Counter[int]()

    def next(self, process: int, random: Random) -> Invocation:
        return "txn", [self._part(random) for _ in range(random.randint(1, PARTS_MAX))]

    def next_read(self, process: int, random: Random) -> Invocation:
        keys = random.sample(self._keys, random.randint(1, KEYS))
        return "txn", [["r", key, None] for key in keys]

    def _part(self, random: Random) -> list[object]:
        position = random.randrange(KEYS)
        key = self._keys[position]
        if random.random() < 0.5:
            return ["r", key, None]
        self._written[key] += 1
        if self._written[key] == self.writes:
            self._keys[position] = max(self._keys) + 1
        return [self.write, key, self._written[key]]

    def final_reads(self) -> list[Invocation]:
        batches = batched(sorted(self._written), READ, strict=False)
        return [("txn", [["r", key, None] for key in keys]) for keys in batches]
