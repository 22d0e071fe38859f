import json

import pytest

from jepsen.checkers.copies import judge
from tests.jepsen.checkers.histories import history


def send(value: int) -> str:
    """Send a value to log 0, whose copy is log 2."""
    asked, answered = [["send", 0, value]], [["send", 0, [value - 1, value]]]
    return f"1 invoke send {json.dumps(asked)}; 1 ok send {json.dumps(answered)}"


def copy(start: int, *values: int, to: int = 0, process: int = 2, moved: bool = False) -> str:
    """Copy values of log 0 from an offset `to` an offset."""
    polled = ["poll", {"0": [[start + place, value] for place, value in enumerate(values)]}]
    sends = [["send", 2, [offset, value]] for offset, value in enumerate(values, to)]
    parts = [["rebalance", [0]], polled, *sends] if moved else [polled, *sends]
    return f"{process} ok copy {json.dumps(parts)}"


def final(*target: int, source: tuple[int, ...] = (1, 2, 3)) -> str:
    """A final read of log 2 and log 0 with these values; 0 is an offset without a record."""
    logs = {"0": source, "2": target}
    found = {key: [each for each in enumerate(log) if each[1]] for key, log in logs.items()}
    return f'9 ok assign [0,2]; 9 ok poll [["poll",{json.dumps(found)}]]; 9 ok poll [["poll",{{}}]]'


SENT = "; ".join(map(send, (1, 2, 3)))
ALL = copy(0, 1, 2, 3)
UNSURE = "2 info copy"
MAYBE = '1 info send [["send",0,4]]'


@pytest.mark.parametrize(
    ("name", "bad", "good"),
    [
        ("lost-copy", [ALL, final(1, 0, 3)], [ALL, final(1, 2, 3)]),
        ("lost-copy", [ALL, final(1, 2)], [UNSURE, final(1, 2, 3)]),
        ("copy-order", [UNSURE, final(1, 3, 2)], [UNSURE, final(1, 2, 3)]),
        (
            "inconsistent-offsets",
            [ALL, final(1, 2, 3), copy(0, 1, to=2, process=3)],
            [ALL, final(1, 2, 3)],
        ),
        ("duplicate", [ALL, final(1, 2, 3, source=(1, 2, 3, 3))], [ALL, final(1, 2, 3)]),
        ("G1a", ["2 fail copy", final(1, 2, 3)], [UNSURE, final(1, 2, 3)]),
        (
            "unexpected",
            [ALL, final(1, 2, 3, source=(1, 2, 3, 4))],
            [MAYBE, ALL, final(1, 2, 3, source=(1, 2, 3, 4))],
        ),
        ("duplicate-copy", [ALL, final(1, 2, 3, 3)], [UNSURE, ALL, final(1, 2, 3, 3)]),
        (
            "repeated-copy",
            [copy(0, 1, 2), copy(1, 2, 3, to=2), final(1, 2, 2, 3)],
            [copy(0, 1, 2), copy(1, 2, 3, to=2, moved=True), final(1, 2, 2, 3)],
        ),
        (
            "repeated-copy",
            [copy(0, 1, 2), copy(1, 2, 3, to=2), final(1, 2, 2, 3)],
            [copy(0, 1, 2), copy(1, 2, 3, to=2, process=3), final(1, 2, 2, 3)],
        ),
        ("unexpected", [ALL, final(1, 2, 3, 4)], [MAYBE, ALL, final(1, 2, 3)]),
        ("lost-write", [send(4), ALL, final(1, 2, 3)], [MAYBE, ALL, final(1, 2, 3)]),
    ],
)
def test_an_anomaly_is_told_from_what_looks_like_it(
    name: str, bad: list[str], good: list[str]
) -> None:
    wrong, right = (judge(history("; ".join([SENT, *each])), 2) for each in (bad, good))
    assert (wrong.valid, set(wrong.anomalies)) == (False, {name})
    assert (right.valid, right.anomalies) == (True, {})


def test_with_transactions_nothing_is_there_twice() -> None:
    steps = history("; ".join([SENT, UNSURE, ALL, final(1, 2, 3, 3)]))
    assert judge(steps, 2).valid
    assert judge(steps, 2, once=True).anomalies.keys() == {"duplicate-copy"}


@pytest.mark.parametrize("steps", [[], [ALL], [copy(0, 1, 2), final(1, 2)]])
def test_what_was_not_copied_or_read_to_its_end_proves_nothing(steps: list[str]) -> None:
    assert judge(history("; ".join([SENT, *steps])), 2).valid is None


@pytest.mark.parametrize("key", [0, 2])
def test_neither_a_record_nor_its_copy_can_be_polled_before_it_is_sent(key: int) -> None:
    def verdict(*steps: str):
        lines = history("; ".join([*steps, final(1, 2, 3)]))
        return judge([op._replace(time=time) for time, op in enumerate(lines)], 2, once=True)

    poll = f'8 ok poll [["poll",{{"{key}":[[0,1]]}}]]'
    assert verdict(SENT, ALL, poll).valid
    assert verdict(poll, SENT, ALL).anomalies.keys() == {"future-read"}


@pytest.mark.parametrize(
    ("last", "counts"),
    [
        (final(1, 2, 3, 3), (3, 3, 1)),
        (final(1), (3, 1, 0)),
        (final(1, 2, 3, source=(1,)), (3, 3, 0)),
    ],
)
def test_the_figures_are_true_when_records_are_lost(last, counts):
    figures = judge(history(f"{SENT}; {ALL}; {last}"), 2).figures
    assert (figures["sent"], figures["copied"], figures["copied again"]) == counts
