import json

import pytest

from jepsen.checkers.watches import IDLE_WATCHES, judge
from tests.jepsen.checkers.histories import history


def change(revision: int, **values: int) -> str:
    return f"1 invoke change {json.dumps(values)}; 1 ok change {json.dumps({'revision': revision})}"


def watch(after: int, until: int, *events: tuple[int, str, int]) -> str:
    answer = {"revision": until, "events": events}
    return f"2 invoke watch {after}; 2 ok watch {json.dumps(answer)}"


A, B, C = (1, "x", 1), (2, "x", 2), (2, "y", 2)
D = (3, "x", 4)
Z, AT_3 = '{"z": 3}', 'change {"revision": 3}'
BOTH = f'3 invoke change {Z}; 4 invoke change {{"x": 4}}; 3 ok {AT_3}; 4 ok {AT_3}'
CHANGES = f"{change(1, x=1)}; {change(2, x=2, y=2)}"
ALL = watch(0, 2, A, B, C)
Z_TWICE = watch(2, 4, (3, "z", 3), (4, "z", 4))
SILENT = "; ".join([watch(1, 1)] * IDLE_WATCHES)


@pytest.mark.parametrize(
    ("name", "bad", "good"),
    [
        ("missing-event", watch(0, 2, B, C), watch(0, 2, A, B, C)),
        ("missing-event", f"{watch(0, 1, A)}; {watch(2, 2)}; {watch(1, 2)}", watch(1, 2, B, C)),
        ("torn-transaction", watch(0, 2, A, B), f"{watch(0, 1, A)}; {watch(1, 2, B, C)}"),
        ("progress-order", f"{watch(0, 2, A, B, C)}; {watch(2, 1)}", f"{ALL}; {watch(2, 2)}"),
        ("future-progress", watch(0, 3, A, B, C), f"1 info change {Z}; {watch(0, 3, A, B, C)}"),
        (  # revisions may be times
            "future-progress",
            f"{change(3, z=3)}; {watch(0, 9, A, B, C, (3, 'z', 3))}",
            f"{change(5, z=3)}; {watch(0, 9, A, B, C, (5, 'z', 3))}",
        ),
        (
            "unseen",
            f"{watch(0, 1, A)}; {SILENT}",
            f"{watch(0, 1, A)}; {SILENT}; {watch(1, 2, B, C)}",
        ),
        ("duplicate-event", watch(0, 2, A, A, B, C), watch(0, 2, A, B, C)),
        ("event-order", watch(0, 2, B, C, A), watch(0, 2, A, B, C)),
        ("event-order", watch(1, 2, A, B, C), watch(0, 2, A, B, C)),
        ("unexpected-event", watch(0, 2, A, B, C, (2, "z", 2)), watch(0, 2, A, B, C)),
        ("unexpected-event", f"1 info change {Z}; {watch(0, 3, A, B, C, (3, 'x', 2))}", ALL),
        ("shared-revision", f"{BOTH}; {watch(0, 3, A, B, C, D)}", watch(0, 2, A, B, C)),
        (
            "revision-order",
            f"{change(4, z=4)}; {change(3, z=3)}; {watch(1, 2, B, C)}",
            f"3 invoke change {Z}; {change(4, z=4)}; 3 ok {AT_3}; {Z_TWICE}",
        ),
        (  # a watch returned it
            "missing-event",
            f'1 info change {{"z":3}}; {watch(2, 3, (3, "z", 3))}; {watch(1, 3, B, C)}',
            f'1 info change {{"z":3}}; {watch(1, 3, B, C)}',
        ),
        (
            "unexpected-event",
            f'1 fail change {{"z":3}}; 3 info change {{"y":5}}; {watch(2, 3, (3, "z", 3))}',
            f'1 info change {{"z":3}}; {watch(2, 3, (3, "z", 3))}',
        ),
    ],
)
def test_an_anomaly_is_told_from_what_looks_like_it(name: str, bad: str, good: str) -> None:
    wrong, right = judge(history(f"{CHANGES}; {bad}")), judge(history(f"{CHANGES}; {good}"))
    assert (wrong.valid, set(wrong.anomalies)) == (False, {name})
    assert (right.valid, right.anomalies) == (True, {})


def test_without_an_event_nobody_knows() -> None:
    assert judge(history(f"{CHANGES}; {watch(2, 2)}")).valid is None


def test_until_a_watch_has_the_last_change_nobody_knows() -> None:
    verdict = judge(history(f"{CHANGES}; {watch(0, 1, A)}; {watch(1, 1)}"))
    assert (verdict.valid, verdict.doubts()) == (None, ["no watch has reached the last change"])
