"""How fast histories are read and checked, in operations per second of processor time.

An operation is two lines. Checks include those that all workloads share. Operations differ in
size, so the speed is also given in values: numbers and texts in their results.
"""

import json
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from pathlib import Path
from random import Random
from typing import Any, Final

from bench.checkers.long_runs import OPERATIONS, ROUND, SHIFTED, Part, measure
from bench.table import say
from jepsen.histories import edn, files
from jepsen.histories.operation import INVOKE, OK, Op
from jepsen.workloads import WORKLOADS, judging
from tests.jepsen.checkers.transactions.store import Store
from tests.jepsen.damage.simulated import history_of

CLIENTS: Final = 10
LOGS: Final = 8
LOGS_A_CLIENT: Final = 3
RECORDS_A_POLL: Final = 500
MEASURED_S: Final = 0.2


def bench_histories(operations: int | None = None) -> None:
    """Each workload's simulated run, each format, and a long run. With a size, only the last."""
    if operations is None:
        for workload in WORKLOADS:
            _check(workload, history_of(workload))
        _read()
    measure("queue", _Queue().parts(-(-(operations or OPERATIONS) // ROUND)))


def _check(workload: str, history: list[Op]) -> None:
    seconds = _best(lambda: judging.judge(history, WORKLOADS[workload]()))
    count = sum(op.type == INVOKE for op in history)
    values = sum(_size(op.value) for op in history if op.type != INVOKE)
    speeds = {"per_second": round(count / seconds), "values_per_second": round(values / seconds)}
    say(f"check {workload}", operations=count, **speeds)


def _size(value: Any) -> int:
    if isinstance(value, list | dict):
        return sum(map(_size, value.values() if isinstance(value, dict) else value))
    return 1


def _read() -> None:
    """Transactions on lists, in our format and in Jepsen's."""
    history = Store(1).run(ROUND)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        paths = [Path(directory, name) for name in ("ours.jsonl", "jepsen.jsonl", "jepsen.edn")]
        with files.Recorder(paths[0]) as recorder:
            deque(map(recorder.append, history), maxlen=0)
        lines = (json.dumps(op._asdict() | {"index": n}) + "\n" for n, op in enumerate(history))
        paths[1].write_text("".join(lines), encoding="utf-8")
        edn.write(paths[2], history)
        for path in paths:
            seconds = _best(partial(lambda path: deque(files.read(path), maxlen=0), path))
            say(f"read {path.name}", per_second=round(ROUND / seconds))


def _best(action: Callable[[], object]) -> float:
    taken: list[float] = []
    while len(taken) < 3 or sum(taken) < MEASURED_S:
        began = time.process_time()
        action()
        taken.append(time.process_time() - began)
    return min(taken)


class _Queue:
    """Ten clients send to eight logs; each polls three of them. In the end one reads everything."""

    def __init__(self) -> None:
        self._ends = [SHIFTED] * LOGS
        self._places: dict[tuple[int, int], int] = {}

    def parts(self, rounds: int) -> Iterator[Part]:
        random, everything = Random(1), list(range(LOGS))
        logs = [[(n + each) % LOGS for each in range(LOGS_A_CLIENT)] for n in range(CLIENTS)]
        yield [op for n in range(CLIENTS) for op in _both(n, "assign", logs[n], logs[n])], 1
        work = [
            self._send(n % CLIENTS, random.randrange(LOGS))
            if n < ROUND - CLIENTS and random.random() < 0.5
            else self._poll(n % CLIENTS, logs[n % CLIENTS])
            for n in range(ROUND)
        ]
        yield list(chain.from_iterable(work)), rounds
        yield _both(CLIENTS, "assign", everything, everything), 1
        polls = (max(self._ends) - SHIFTED) // RECORDS_A_POLL + 1
        yield [op for _ in range(polls) for op in self._poll(CLIENTS, everything)], rounds

    def _send(self, client: int, log: int) -> tuple[Op, Op]:
        offset = self._ends[log]
        self._ends[log] += 1
        return _both(client, "send", [["send", log, offset]], [["send", log, [offset, offset]]])

    def _poll(self, client: int, logs: list[int]) -> tuple[Op, Op]:
        found = {}
        for log in logs:
            start = self._places.get((client, log), SHIFTED)
            end = self._places[client, log] = min(self._ends[log], start + RECORDS_A_POLL)
            if start < end:
                found[str(log)] = [[offset, offset] for offset in range(start, end)]
        return _both(client, "poll", [["poll"]], [["poll", found]])


def _both(client: int, f: str, asked: Any, answered: Any) -> tuple[Op, Op]:
    return Op(INVOKE, client, f, asked), Op(OK, client, f, answered)
