"""Histories of transactions on lists: short ones as text, and long ones of simulated stores."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from random import Random
from typing import Any

from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op

ENDS = {"!": FAIL, "?": INFO}


def written(*rounds: str) -> list[Op]:
    """A history of several rounds. Transactions separated by bars are concurrent.

    `ax1 ry23` appends 1 to x and reads [2, 3] from y. A prefix `@0` names the process; otherwise
    each transaction has its own. The suffix `!` means that it fails, `?` that its outcome is
    unknown, and `~` that it completes after the last round.
    """
    history: list[Op] = []
    late: list[Op] = []
    for number, round_ in enumerate(rounds):
        ends: list[Op] = []
        for place, text in enumerate(round_.split("|")):
            words = text.split()
            process = words.pop(0) if words[0][0] == "@" else f"{number}.{place}"
            mark = words.pop() if words[-1] in "!?~" else ""
            value = [_operation(word) for word in words]
            asked = [[f, key, None if f == "r" else end] for f, key, end in value]
            history.append(Op(INVOKE, process, "txn", asked))
            type_ = ENDS.get(mark, OK)
            end = Op(type_, process, "txn", value if type_ == OK else asked)
            (late if mark == "~" else ends).append(end)
        history += ends
    return history + late


def _operation(word: str) -> list[Any]:
    values = [int(digit) for digit in word[2:]]
    return ["append", word[1], values[0]] if word[0] == "a" else ["r", word[1], values]


class Store:
    """A store with lists, whose processes take turns, one step at a time.

    Transactions are atomic. With `snapshots`, they read the state at their beginning instead, and
    fail if one of their lists has changed since. A few have an unknown outcome.
    """

    def __init__(self, seed: int, *, snapshots: bool = False, keys: int = 3, appends: int = 32):
        self.history: list[Op] = []
        self._random = Random(seed)
        self._snapshots = snapshots
        self._lists: defaultdict[int, list[int]] = defaultdict(list)
        self._keys = list(range(keys))
        self._appends = appends
        """The number of appends to each list before a new one replaces it."""
        self._asked: defaultdict[int, int] = defaultdict(int)

    def run(self, transactions: int, processes: int = 10) -> list[Op]:
        """The history of this many transactions."""
        todo = iter(range(transactions))
        running = [self._process(process, processes, todo) for process in range(processes)]
        while running:
            process = self._random.choice(running)
            if next(process, None) is None:
                running.remove(process)
        return self.history

    def _process(self, process: int, processes: int, todo: Iterable[int]) -> Iterator[bool]:
        for _ in todo:
            txn = [self._operation() for _ in range(self._random.randint(1, 4))]
            self._say(INVOKE, process, txn)
            yield True
            before = {key: len(self._lists[key]) for _, key, _ in txn}
            if self._snapshots:
                yield True
            cut = self._random.random()
            done = None if cut < 0.01 else self._commit(txn, before)
            yield True
            if cut < 0.02:
                self._say(INFO, process, txn)
                process += processes
            else:
                self._say(OK if done else FAIL, process, done or txn)

    def _say(self, type_: str, process: int, value: Any) -> None:
        self.history.append(Op(type_, process, "txn", value, 1000 * len(self.history)))

    def _operation(self) -> list[Any]:
        place = self._random.randrange(len(self._keys))
        key = self._keys[place]
        if self._random.random() < 0.5:
            return ["r", key, None]
        self._asked[key] += 1
        if self._asked[key] == self._appends:
            self._keys[place] = max(self._keys) + 1
        return ["append", key, self._asked[key]]

    def _commit(self, txn: list[list[Any]], before: dict[int, int]) -> list[list[Any]] | None:
        if any(f == "append" and len(self._lists[key]) > before[key] for f, key, _ in txn):
            return None
        seen = {key: self._lists[key][:length] for key, length in before.items()}
        done = []
        for f, key, value in txn:
            if f == "append":
                self._lists[key].append(value)
                seen[key].append(value)
            done.append([f, key, value if f == "append" else seen[key].copy()])
        return done
