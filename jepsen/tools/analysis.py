"""Checks a history file, which another program may have written, and stores a report on it."""

import json
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from jepsen.checkers import linearizability, models, sets
from jepsen.checkers.foreign import knossos
from jepsen.checkers.transactions.isolation import MODELS, STRICT
from jepsen.checkers.verdict import Verdict
from jepsen.histories.foreign import Completed
from jepsen.histories.operation import INVOKE, NEMESIS, Op
from jepsen.plugins.table import PluginTable
from jepsen.reports import run_directories
from jepsen.reports.report import report
from jepsen.workloads import WORKLOADS, judging, odd_values
from jepsen.workloads.results import RESULTS, ResultShape, results_of
from jepsen.workloads.shapes import many, optional, plain

SYSTEM: Final = "analyzed"
"""When a history file is checked by `quorate jepsen analyze`, the stored results give this word as
the name of the system under test, which is not known."""


class AnalysisOptions(NamedTuple):
    """The options of `quorate jepsen analyze`: what a check must know besides the history."""

    workload: str
    model: str | None = None
    """The consistency model, if it is not strict serializability."""
    initial: Any = None
    """The value of a register before its first write."""


class Checker(NamedTuple):
    """A checker for a workload that this suite cannot run, but whose histories it can analyze."""

    checks: str
    judge: Callable[[Iterable[Op], AnalysisOptions], Verdict]


def _is_keyed(history: Iterable[Op]) -> bool:
    """Return whether every client invocation in the history has a value of the form `[key, value]`,
    as in histories from Jepsen's `jepsen.independent`. Each key can then be checked alone."""
    return all(
        isinstance(op.value, list)
        and len(op.value) == 2
        and (op.f != "cas" or isinstance(op.value[1], list))
        for op in history
        if op.type == INVOKE and op.process != NEMESIS
    )


def _register(history: Iterable[Op], options: AnalysisOptions) -> Verdict:
    model = replace(models.REGISTER, initial=options.initial)
    return linearizability.judge(history, model, keyed=_is_keyed(history))


def _mutex(history: Iterable[Op], options: AnalysisOptions) -> Verdict:
    return linearizability.judge(history, knossos.MUTEX, keyed=_is_keyed(history))


def _set(history: Iterable[Op], options: AnalysisOptions) -> Verdict:
    """Check the history of a set. Lists and maps among its elements are compared as JSON text."""

    def element(value: Any) -> Any:
        return json.dumps(value) if isinstance(value, list | dict) else value

    def with_texts(op: Op) -> Op:
        is_read = op.f == "read" and isinstance(op.value, list)
        return op._replace(value=list(map(element, op.value)) if is_read else element(op.value))

    return sets.judge(list(map(with_texts, history)))


_REGISTER: Final = Checker("each key is linearizable", _register)
CHECKERS: Final = {
    "cas-register": _REGISTER,
    "multi-register": Checker(
        "transactions are linearizable",
        lambda history, options: linearizability.judge(
            history, knossos.multi_register(options.initial)
        ),
    ),
    "mutex": Checker("the lock is linearizable", _mutex),
    "set-full": Checker("no element is lost", _set),
}
"""Checkers that only analyze history files, under the names that Jepsen, Knossos and elle-cli
use."""
ALIASES: Final = {"list-append": "append"}
NAMES: Final[dict[str, Any]] = PluginTable({**WORKLOADS, **ALIASES, **CHECKERS})
WITH_INITIAL: Final = ("register", "cas-register", "multi-register")
_OF_ONE_REGISTER: Final = {
    "read": ResultShape(None, 3, optional(plain)),
    "write": ResultShape(3, 3, plain),
}
_OF_JEPSENS_SET: Final = {
    **RESULTS["set"],
    "read": ResultShape(None, [3, 7], optional(many(plain))),
}
"""In Jepsen, a read of nil has found no element."""


def check_model(workload: str, model: str | None) -> None:
    """Raise ValueError if the workload's checker requires stronger guarantees than the consistency
    model `model` gives, and so would report allowed behaviour as an anomaly."""
    if model is None or MODELS[model] == MODELS[STRICT]:
        return
    name = ALIASES.get(workload, workload)
    if name in WORKLOADS and hasattr(WORKLOADS[name], "consistency_model"):
        return
    if name != "bank" or "G-single" not in MODELS[model]:
        raise ValueError(
            f"the workload {workload} checks more than {model} promises: "
            "use a workload of transactions, such as append"
        )


def judge(found: Completed, options: AnalysisOptions) -> Verdict:
    """Check a history that was read from a file. Raise ValueError if it does not fit the workload.

    A result of the wrong shape says nothing about the system. So an anomaly counts only if it stays
    when the outcomes of such operations are unknown.
    """
    verdict = _judge(found, options)
    if verdict.valid is not False:
        return verdict
    readable = odd_values.without_odd_results(found.history, _results(found, options))
    if readable is None:
        return verdict
    history, reason = readable
    verdict = _judge(found._replace(history=history), options)
    if reason is not None:
        verdict.doubt(reason)
    return verdict


def _results(found: Completed, options: AnalysisOptions) -> Mapping[str, ResultShape]:
    name = ALIASES.get(options.workload, options.workload)
    if name in ("register", "cas-register"):
        return RESULTS["register"] if _is_keyed(found.history) else _OF_ONE_REGISTER
    if name == "set-full":
        return _OF_JEPSENS_SET
    return {} if name in CHECKERS else results_of(WORKLOADS[name]())


def _judge(found: Completed, options: AnalysisOptions) -> Verdict:
    history, name = found.judged(), ALIASES.get(options.workload, options.workload)
    checker = CHECKERS.get(name)
    if name == "register" and (options.initial is not None or not _is_keyed(history)):
        checker = _REGISTER
    elif name == "cas-register":
        history = knossos.without_empty_reads(history, keyed=_is_keyed(history))
    check = partial(judging.judge, history, other_faults=found.other_faults())
    if checker is not None:
        return check(_Judged(checker, options), recovers=False)
    return check(WORKLOADS[name](), options.model, recovers=found.is_ours)


class _Judged:
    """Binds a history checker to the options of `quorate jepsen analyze`. The result has a
    workload's method `judge(history)`, so it can be passed where a workload is expected."""

    def __init__(self, checker: Checker, options: AnalysisOptions) -> None:
        self.checks = checker.checks
        self._checker, self._options = checker, options

    def judge(self, history: Iterable[Op]) -> Verdict:
        return self._checker.judge(history, self._options)


def save(
    store: Path, path: Path, found: Completed, options: AnalysisOptions, verdict: Verdict
) -> Path:
    """Save the verdict on a history file and an HTML report in a new directory under `store`, as
    for a test run, and return the report's path.

    The history file at `path` is not copied, and the link `store/latest` still points to the latest
    real run.
    """
    results = {
        "system": SYSTEM,
        "workload": options.workload,
        "file": str(path.absolute()),
        "has_times": found.has_times,
        "again": _command(path, options),
        "faults": [],
        "seed": None,
        "ended": True,
        "verdict": asdict(verdict),
    }
    page = report(results, found.history)
    directory = run_directories.directory_in(store, f"{SYSTEM}-{options.workload}", is_latest=False)
    (directory / run_directories.RESULTS).write_text(json.dumps(results, indent=1) + "\n")
    (directory / run_directories.REPORT).write_bytes(page)
    return directory / run_directories.REPORT


def _command(path: Path, options: AnalysisOptions) -> str:
    words = ["quorate", "jepsen", "analyze", str(path), "--workload", options.workload]
    if options.model is not None:
        words += "--consistency-model", options.model
    if options.initial is not None:
        words += "--initial-value", json.dumps(options.initial)
    return shlex.join(words)
