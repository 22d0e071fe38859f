"""Computes the verdict on a whole history, in the same way for live runs, simulations and files."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Final, Protocol

from jepsen.checkers import answers, availability, crashes
from jepsen.checkers.coverage import Coverage
from jepsen.checkers.expectations import expects_of
from jepsen.checkers.refusals import Refusals
from jepsen.checkers.send_order import SendOrder
from jepsen.checkers.service import ServedOperations
from jepsen.checkers.verdict import Verdict, merged
from jepsen.clients.client import Unsuitable
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import Op
from jepsen.workloads import odd_values
from jepsen.workloads.bases import ReadsAll
from jepsen.workloads.results import results_of

UNDECIDED: Final = "the workload's checker cannot decide: see its figures"
LINES_AT_ONCE: Final = 1000


class Judge(Protocol):
    """The part of a `Workload` that checks a history."""

    def judge(self, history: Iterable[Op]) -> Verdict: ...


@gc_disabled()
def judge(
    history: Iterable[Op],
    workload: Judge,
    model: str | None = None,
    *,
    recovers: bool = True,
    other_faults: Sequence[Op] = (),
) -> Verdict:
    """Check a history, and return a verdict that also says what was checked, and how much.

    The checks cover the workload's guarantees, that results answer their requests, the recovery
    after the heal, and crashes of nodes. If a built-in checker cannot read some values, the verdict
    is unknown.

    `model` replaces the workload's `consistency_model`. If `recovers` is false, the history may end
    during a fault, as those of other programs do. `other_faults` are the lines of such a program's
    nemesis, which only tell where the setup ends.
    """
    try:
        return _judge(history, workload, model, other_faults, recovers=recovers)
    except odd_values.ERRORS as error:
        reason = odd_values.explanation(history, results_of(workload), error)
        if reason is None:
            raise
    verdict = Verdict(None)
    verdict.doubt(reason)
    return verdict


def _judge(
    history: Iterable[Op],
    workload: Judge,
    model: str | None,
    other_faults: Sequence[Op],
    *,
    recovers: bool,
) -> Verdict:
    if model is not None and hasattr(workload, "consistency_model"):
        workload.consistency_model = model
    expects = expects_of(workload)
    coverage, recovery, refusals = (
        Coverage(expects),
        availability.Recovery(expects),
        Refusals(expects),
    )
    results = results_of(workload).items()
    requests = answers.Requests({f: each.answers for f, each in results if each.answers})
    of_recovery = [recovery.read, refusals.read] * recovers
    sends = SendOrder()
    of_sends = [sends.read] * ("send" in results_of(workload))
    service = ServedOperations(expects, other_faults)
    readers = [coverage.read, service.read, requests.read, *of_recovery, *of_sends]
    shared = _Shared(history, readers)
    try:
        promises = workload.judge(history if isinstance(history, Sequence) else shared)
    except ValueError:  # a checker may take a wrong answer for a history of another workload
        shared.finish()
        if not requests.count:
            raise
        promises = Verdict(None)
    if not hasattr(promises, "valid"):
        raise Unsuitable(f"the workload's judge() returned {promises!r:.80}, not a Verdict")
    shared.finish()
    verdict = merged([promises, recovery.verdict(), crashes.judge(coverage.faults)])
    requests.add_to(verdict)
    sends.add_to(verdict)
    refusals.add_to(verdict)
    if recovers and (stuck := list(coverage.stuck())):
        verdict.valid = False
        verdict.anomalies.setdefault("stuck", stuck)
    checks = getattr(workload, "checks", None)
    said = {"checked": checks or f"the rules of {type(workload).__name__}"}
    verdict.figures = said | {"succeeded": coverage.figures()} | verdict.figures
    reads_last = getattr(workload, "reads_last", False)
    gaps = list(coverage.gaps(needs_both=checks is not None, reads_last=reads_last))
    if isinstance(workload, ReadsAll):
        gaps = gaps or list(coverage.abandoned_reads())
    for gap in gaps or service.gaps():
        verdict.doubt(gap)
    if verdict.valid is None and not verdict.doubts():
        verdict.doubt(UNDECIDED)
    return verdict


class _Shared:
    """Wraps a history so that several checkers can share one pass over it, since decoding it is
    slow. During the first iteration, each chunk of operations is also passed to the callbacks in
    `readers`."""

    def __init__(
        self, history: Iterable[Op], readers: Sequence[Callable[[list[Op]], None]]
    ) -> None:
        self._history, self._readers = history, readers
        self._parts, self._has_begun = self._first_loop(), False

    def __iter__(self) -> Iterator[Op]:
        is_first, self._has_begun = not self._has_begun, True
        return chain.from_iterable(self._parts) if is_first else iter(self._history)

    def finish(self) -> None:
        """Pass the remaining operations to the `readers` callbacks, in case the first iteration
        over the history stopped early or never happened."""
        deque(self._parts, maxlen=0)

    def _first_loop(self) -> Iterator[list[Op]]:
        lines = iter(self._history)
        while part := list(islice(lines, LINES_AT_ONCE)):
            for read in self._readers:
                read(part)
            yield part
