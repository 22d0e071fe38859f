"""Describes anomalies of transactions, as text and as data for drawings."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from jepsen.checkers.transactions.cycles import Cycle
from jepsen.checkers.transactions.dependencies import PROCESS, RW, WR, WW, Edge, HistoryTransactions
from jepsen.checkers.transactions.differences import label, parts
from jepsen.checkers.verdict import EXAMPLES_MAX
from jepsen.histories.operation import FAIL, INFO, OK, HistoryCall

_OUTCOMES: Final = {OK: "committed", FAIL: "failed", INFO: "has an unknown outcome"}


class AnomalyFinding(NamedTuple):
    """An anomaly of transactions that is not a cycle, such as an aborted read."""

    name: str
    text: str
    """A description that calls the `transactions` T1, T2 and so on."""
    transactions: tuple[int, ...]
    key: Any = None


def examples(
    found: Iterable[AnomalyFinding | Cycle], txns: HistoryTransactions
) -> tuple[dict[str, list[Any]], dict[str, int]]:
    """Describe some examples of each anomaly, and count all of them."""
    shown, numbers = list[AnomalyFinding | Cycle](), set[int]()
    count: Counter[str] = Counter()
    for each in found:
        count[each.name] += 1
        if count[each.name] <= EXAMPLES_MAX:
            shown.append(each)
            if isinstance(each, AnomalyFinding):
                numbers.update(each.transactions)
            else:
                numbers.update(edge.before for edge in each.edges)
    calls = txns.calls(numbers)
    explained: defaultdict[str, list[Any]] = defaultdict(list)
    for each in shown:
        explained[each.name].append(explain(each, calls))
    return dict(explained), dict(count)


def explain(anomaly: AnomalyFinding | Cycle, calls: Mapping[int, HistoryCall]) -> dict[str, Any]:
    """Return a dict that explains an anomaly of transactions, with these items:

    - `text` is the explanation in prose, which calls the transactions T1, T2 and so on.
    - `transactions` maps each of those names to the transaction's data.
    - `keys` lists the keys involved.
    - `edges`, only for a cycle, gives for each dependency the reason why the transaction `before`
      must precede the transaction `after`.
    """
    if isinstance(anomaly, AnomalyFinding):
        involved, keys = _named(anomaly.transactions, calls), [anomaly.key]
        text = _text(involved, keys, [anomaly.text])
        return {"text": text, "transactions": involved, "keys": keys}
    numbers = list(dict.fromkeys(edge.before for edge in anomaly.edges))
    names = {number: f"T{position}" for position, number in enumerate(numbers, 1)}
    edges = [
        {
            "before": names[edge.before],
            "after": names[edge.after],
            "kind": edge.kind,
            "reason": _reason(edge, names, calls),
        }
        for edge in anomaly.edges
    ]
    story = [f"{edge['before']} comes before {edge['after']}: {edge['reason']}" for edge in edges]
    involved = _named(numbers, calls)
    keys = list(dict.fromkeys(edge.key for edge in anomaly.edges if edge.key is not None))
    text = _text(involved, keys, [*story, "So T1 comes before itself: a contradiction"])
    return {"text": text, "transactions": involved, "keys": keys, "edges": edges}


def _named(numbers: Iterable[int], calls: Mapping[int, HistoryCall]) -> dict[str, Any]:
    return {f"T{position}": _data(calls[number]) for position, number in enumerate(numbers, 1)}


def _text(involved: Mapping[str, Any], keys: Sequence[Any], story: Iterable[str]) -> str:
    did = parts(involved, keys)
    who = (
        f"{name} of process {txn['process']} at {txn['began'] / 1e9:.6f} s "
        f"{_OUTCOMES[txn['type']]}: {'; '.join(map(''.join, did[name]))}"
        for name, txn in involved.items()
    )
    return "\n".join(f"{line}." for line in (*who, *story))


def _data(call: HistoryCall) -> dict[str, Any]:
    invoke, end = call
    return {
        "type": end.type if end else INFO,
        "process": invoke.process,
        "value": end.value if end and end.type == OK else invoke.value,
        "began": invoke.time,
        "ended": end.time if end else None,
    }


def _reason(edge: Edge, names: Mapping[int, str], calls: Mapping[int, HistoryCall]) -> str:
    before, after = names[edge.before], names[edge.after]
    if edge.kind == WW:
        return f"{after} wrote {edge.new!r} to {label(edge.key)} after the {edge.old!r} of {before}"
    if edge.kind == WR:
        return f"{after} read the {edge.old!r} that {before} wrote to {label(edge.key)}"
    if edge.kind == RW:
        return f"{before} read {label(edge.key)} without the {edge.new!r} that {after} wrote"
    if edge.kind == PROCESS:
        return f"process {calls[edge.before].invoke.process} executed {before} before {after}"
    end = calls[edge.before].end
    gap = calls[edge.after].invoke.time - end.time if end else 0
    return f"{before} completed{f' {gap / 1e6:.3f} ms' if gap > 0 else ''} before {after} began"
