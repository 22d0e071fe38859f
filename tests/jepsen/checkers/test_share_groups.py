import json
from typing import Any

import pytest

from jepsen.checkers.deliveries import IDLE_POLLS, IDLE_READS
from jepsen.checkers.share_groups import judge
from tests.jepsen.checkers.histories import history

LIMIT = 3
SENT = '9 ok send [["send",0,[0,1]]]; 9 ok send [["send",0,[1,2]]]'
"""Offsets 0 and 1."""
ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4


def poll(process: int, *deliveries: tuple[int, int], node: int = 1) -> str:
    """A poll that returns these offsets with their numbers of deliveries."""
    records = [[offset, offset + 1, count] for offset, count in deliveries]
    return f"{process} ok poll {text(records=records, node=node, refused=False)}"


def ack(process: int, kind: int, *offsets: int, outcome: str = "ok") -> str:
    """An acknowledgement."""
    return f"{process} {outcome} acknowledge {text(done=[[n, kind] for n in offsets])}"


def text(**value: Any) -> str:
    return json.dumps({"key": 0, "count": 5, "done": [], **value}, separators=(",", ":"))


def told(*steps: str) -> str:
    return "; ".join(steps)


BOTH = told(SENT, poll(1, (0, 1), (1, 1)))
"""Process 1 has both records."""
FIRST, LATER = (told(poll(2, (n, 2)), ack(2, ACCEPT, n)) for n in (0, 1))
"""Process 2 gets and accepts one of them."""
DONE = told(BOTH, ack(1, ACCEPT, 0, 1))
MAYBE, THIRD = '8 info send [["send",0,3]]', told(poll(2, (2, 1)), ack(2, ACCEPT, 2))
"""A send without a response, and its record's delivery."""
LOST = f"5 info poll {text()}"
"""A poll without a response."""
END = told(*[poll(7)] * IDLE_POLLS, *["7 ok letters []"] * IDLE_READS)
"""Nothing is left."""


@pytest.mark.parametrize(
    ("name", "bad", "good"),
    [
        (  # by the same node
            "redelivered",
            told(BOTH, ack(1, ACCEPT, 0, 1), poll(2, (0, 2))),
            told(BOTH, ack(1, ACCEPT, 0, 1), poll(2, (0, 2), node=2)),
        ),
        (  # another node may not know that it was replaced, but then it cannot store anything
            "redelivered",
            told(BOTH, ack(1, ACCEPT, 0, 1), poll(2, (0, 2), node=2), ack(2, RELEASE, 0)),
            told(
                BOTH,
                ack(1, ACCEPT, 0, 1),
                poll(2, (0, 2), node=2),
                ack(2, RELEASE, 0, outcome="fail"),
            ),
        ),
        (
            "redelivered",
            told(BOTH, ack(1, ACCEPT, 1), ack(1, REJECT, 0), FIRST),
            told(BOTH, ack(1, ACCEPT, 1), ack(1, REJECT, 0, outcome="info"), FIRST),
        ),
        (  # two acknowledgements of one record, while both had it
            "redelivered",
            told(
                BOTH,
                f"2 invoke poll {text()}",
                ack(1, ACCEPT, 0, 1),
                poll(2, (0, 1)),
                ack(2, ACCEPT, 0),
            ),
            told(
                BOTH,
                f"2 invoke poll {text()}",
                ack(1, ACCEPT, 0, 1),
                poll(2, (0, 1)),
                ack(2, ACCEPT, 0, outcome="fail"),
            ),
        ),
        (
            "two-holders",
            told(BOTH, poll(2, (0, 2)), ack(1, ACCEPT, 0, 1)),
            told(
                BOTH, poll(2, (0, 2)), ack(1, ACCEPT, 0, outcome="fail"), ack(2, ACCEPT, 0), LATER
            ),
        ),
        (  # a renewal proves nothing: it is not stored
            "two-holders",
            told(BOTH, poll(2, (0, 2), node=2), ack(2, RELEASE, 0), ack(1, ACCEPT, 0, 1)),
            told(BOTH, poll(2, (0, 2), node=2), ack(2, RENEW, 0), ack(1, ACCEPT, 0, 1)),
        ),
        (
            "forgotten-deliveries",
            told(BOTH, ack(1, RELEASE, 0, 1), poll(2, (0, 1), (1, 2)), ack(2, ACCEPT, 0, 1)),
            told(BOTH, ack(1, RELEASE, 0, 1), poll(2, (0, 2), (1, 3)), ack(2, ACCEPT, 0, 1)),
        ),
        (  # a delivery that nobody ended may be forgotten
            "forgotten-deliveries",
            told(BOTH, ack(1, RELEASE, 0, 1), poll(2, (0, 1), node=2), ack(2, ACCEPT, 0), LATER),
            told(BOTH, poll(2, (0, 1), (1, 1), node=2), ack(2, ACCEPT, 0, 1)),
        ),
        (
            "too-many-deliveries",
            told(BOTH, ack(1, ACCEPT, 0), poll(2, (1, LIMIT + 1)), ack(2, ACCEPT, 1)),
            told(BOTH, ack(1, ACCEPT, 0), poll(2, (1, LIMIT)), ack(2, ACCEPT, 1)),
        ),
        (
            "overtaken",
            told(BOTH, ack(1, RELEASE, 0), LATER, FIRST),
            told(BOTH, ack(1, RELEASE, 0), FIRST, LATER),
        ),
        (  # somebody may have had the first one
            "overtaken",
            told(BOTH, ack(1, RELEASE, 0), LATER, LOST, FIRST),
            told(BOTH, ack(1, RELEASE, 0), LOST, LATER, FIRST),
        ),
        (
            "lost-write",
            told(BOTH, ack(1, ACCEPT, 0)),
            told(BOTH, ack(1, ACCEPT, 0), ack(1, ACCEPT, 1, outcome="info")),
        ),
        (  # a rejected record needs a dead letter
            "lost-write",
            told(BOTH, ack(1, ACCEPT, 0), ack(1, REJECT, 1)),
            told(BOTH, ack(1, ACCEPT, 0), ack(1, REJECT, 1), "7 ok letters [[0,1]]"),
        ),
        (
            "unexpected",
            told(BOTH, ack(1, ACCEPT, 0, 1), "7 ok letters [[0,1]]"),
            told(
                BOTH, ack(1, ACCEPT, 0), ack(1, ACCEPT, 1, outcome="info"), "7 ok letters [[0,1]]"
            ),
        ),
        (
            "inconsistent-offsets",
            told('9 ok send [["send",0,[1,3]]]', BOTH, ack(1, ACCEPT, 0, 1)),
            told('9 info send [["send",0,3]]', BOTH, ack(1, ACCEPT, 0, 1)),
        ),
        ("unexpected", told(DONE, THIRD), told(DONE, MAYBE, THIRD)),
        (
            "unexpected",
            told(DONE, ack(2, ACCEPT, 0)),
            told(DONE, ack(2, ACCEPT, 0, outcome="fail")),
        ),
        ("G1a", told(DONE, MAYBE.replace("info", "fail"), THIRD), told(DONE, MAYBE, THIRD)),
        ("future-read", told(DONE, THIRD, MAYBE), told(DONE, MAYBE, THIRD)),
        ("duplicate", told(DONE, THIRD.replace("[2,3,1]", "[2,2,1]")), told(DONE, MAYBE, THIRD)),
        ("int-nonmonotonic-poll", told(SENT, poll(1, (1, 1), (0, 1)), ack(1, ACCEPT, 0, 1)), DONE),
    ],
)
def test_an_anomaly_is_told_from_what_looks_like_it(name: str, bad: str, good: str) -> None:
    wrong, right = (judge(history(f"{each}; {END}"), LIMIT) for each in (bad, good))
    assert (wrong.valid, set(wrong.anomalies)) == (False, {name})
    assert (right.valid, right.anomalies) == (True, {})


def test_a_run_that_is_not_over_is_neither_valid_nor_has_lost_records() -> None:
    verdict = judge(history(told(BOTH, ack(1, ACCEPT, 0))), LIMIT)
    assert (verdict.valid, verdict.anomalies) == (None, {})


def test_a_sentence_names_the_operations() -> None:
    ops = history(told(BOTH, ack(1, ACCEPT, 0, 1), poll(2, (0, 2))))
    timed = [op._replace(time=second * 10**9) for second, op in enumerate(ops)]
    assert judge(timed, LIMIT).anomalies["redelivered"] == [
        "offset 0 of key 0 had process 1's poll of node 1 at 5.000000 s, number 1, accepted, and "
        "process 2's poll of node 1 at 9.000000 s, number 2"
    ]
