"""Drawn histories of appends, and a search for their serial order."""

from collections.abc import Iterable
from itertools import combinations, permutations
from random import Random

from jepsen.histories.operation import OK, HistoryCall, Op, calls
from tests.jepsen.checkers.transactions.store import written


def _guessed(random: Random) -> list[Op]:
    """Two rounds of transactions, executed in a different order; some reads miss the last value."""
    lists = {"x": "", "y": ""}
    txns = []
    for mark in random.choice((["", "", "", ""], ["", "?", "", ""])):
        words = []
        for key in random.choices("xy", k=2):
            if random.random() < 0.5:
                lists[key] += str(len(lists[key]) + 1)
                words.append(f"a{key}{lists[key][-1]}")
            else:
                words.append(f"r{key}{lists[key][: -1 if random.random() < 0.2 else None]}")
        txns.append(" ".join([*words, mark]))
    random.shuffle(txns)
    return written(" | ".join(txns[:2]), " | ".join(txns[2:]))


def _serial(history: list[Op], *, times: bool) -> bool:
    """Transactions that never happened may as well have happened last."""
    return any(
        _replays(order)
        for order in permutations(calls(history))
        if not times
        or not any(
            later.end.type == OK and history.index(later.end) < history.index(earlier.invoke)
            for earlier, later in combinations(order, 2)
            if later.end
        )
    )


def _replays(order: Iterable[HistoryCall]) -> bool:
    lists: dict[str, list[int]] = {"x": [], "y": []}
    for _, end in order:
        if end:
            for f, key, value in end.value:
                if f == "append":
                    lists[key].append(value)
                elif end and end.type == OK and value != lists[key]:
                    return False
    return True
