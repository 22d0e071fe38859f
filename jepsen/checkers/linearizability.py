"""Checks that each operation took effect at one moment between its invocation and completion.

The order of the lines in the history is the only clock. `linearization_search` has the search, and
`models` the semantics of the objects.
"""

from collections.abc import Iterable
from typing import Final

from jepsen.checkers.linearization_search import (
    STEPS_EACH,
    LinearizationSearch,
    SearchOperation,
    operations_by_key,
)
from jepsen.checkers.models import UNKNOWN, Model
from jepsen.checkers.verdict import Verdict, collected
from jepsen.histories.operation import Op

STEPS_MAX: Final = 5_000_000
"""By default, the search for a linearization gives up after trying this many operations on the
model, which takes half a minute at worst."""
SHOWN: Final = 10
"""An explanation lists at most this many operations or states."""


def judge(
    history: Iterable[Op], model: Model, *, keyed: bool = False, steps_max: int = STEPS_MAX
) -> Verdict:
    """Check that a history is linearizable for the model.

    If `keyed`, values are `[key, value]`, and each key is a separate object. A step is one call of
    the model. Keys that need more than `steps_max` steps, plus `STEPS_EACH` for each operation, are
    `undecided`.
    """
    found = {
        key: LinearizationSearch(some, model)
        for key, some in operations_by_key(history, model, keyed=keyed).items()
    }
    quick = steps_max // 10  # enough for most keys; after an anomaly, skip the hard ones
    _decide(found.values(), quick)
    if all(search.valid is not False for search in found.values()):
        _decide(found.values(), steps_max - quick)
    broken = [key for key, search in found.items() if search.valid is False]
    broken.sort(key=lambda key: found[key].misfits()[0].begun)
    wrong, counts = collected(
        ("nonlinearizable", f"key {key}: " * keyed + explain(found[key])) for key in broken
    )
    undecided = [key for key, search in found.items() if search.valid is None]
    operations = sum(len(search.completed) for search in found.values())
    figures = {
        "operations": operations,
        "keys": len(found),
        "steps": sum(search.steps for search in found.values()),
        "undecided": undecided,
        "anomalies": counts,
    }
    verdict = Verdict(False if wrong else bool(operations) or None, wrong, figures)
    if undecided and not wrong:
        verdict.doubt(f"the search for an order has ended at its limit of {steps_max:,} steps")
    return verdict


def _decide(searches: Iterable[LinearizationSearch], steps: int) -> None:
    """Run the linearizability searches that have no result yet, one per key, sharing a budget of
    `steps` calls of the model. Short histories go first, and leave what they do not use to the
    longer ones."""
    left = [search for search in searches if search.valid is None]
    left.sort(key=lambda search: len(search.completed))
    for number, search in enumerate(left):
        before, share = search.steps, steps // (len(left) - number)
        search.run(share)
        earned = STEPS_EACH * len(search.completed) if search.valid else 0
        steps -= min(max(search.steps - before - earned, 0), share)


def explain(search: LinearizationSearch) -> str:
    """Explain why a history is not linearizable: describe the longest valid order of operations
    that was found, and the operations that cannot come next."""
    order, misfits = search.order(), search.misfits()
    again = ", some of them more than once," if len(set(map(id, order))) < len(order) else ""
    left = [_name(task) for task in misfits]
    time = misfits[0].invoke.time / 1e9
    states = " or ".join(_some(sorted(map(repr, search.states()))))
    ending = ", ".join(_some(list(map(_name, order[: SHOWN + 1])))[::-1])
    ending = f"{ending} at {order[0].invoke.time / 1e9:.6f} s" if order else "none"
    return (
        f"{left[0]} at {time:.6f} s is not linearizable: after the operations completed before it, "
        f"the state is {states}. "
        f"The longest order has {len(order)} operations{again} and results in "
        f"{search.farthest.state!r}. "
        f"It ends with: {ending}. "
        f"It cannot continue with: {', '.join(_some(left))}"
    )


def _some(names: list[str]) -> list[str]:
    return names if len(names) <= SHOWN else [*names[:SHOWN], "..."]


def _name(task: SearchOperation) -> str:
    """Describe an operation, as in `read 5 (process 1)`."""
    unknown = ", outcome unknown" if task.result is UNKNOWN else ""
    return f"{task.f} {task.value!r} (process {task.invoke.process}{unknown})"
