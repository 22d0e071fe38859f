"""Cycles. Other anomalies that `queue` finds in transactions are tested there."""

import pytest

from jepsen.checkers.transactions.logs import judge
from tests.jepsen.checkers.histories import history

FINAL = '9 ok assign ["x","y"]; 9 ok poll [["poll",{"x":[[0,1],[1,3]],"y":[[0,2],[1,4]]}]]'
REST = '7 ok txn [["send","x",[1,3]]]; 8 ok txn [["send","y",[1,4]]]'
BOTH = "1 invoke txn []; 2 invoke txn []"
WRITES = '1 ok txn [["send","x",[0,1]],["poll",{}]]'
READS = '2 ok txn [["send","y",[0,2]],["poll",{"x":[[0,1]]}]]'


@pytest.mark.parametrize(
    ("name", "valid", "steps"),
    [
        (None, True, f"{WRITES}; {READS}; {REST}"),
        (  # each transaction polled a record of the other
            "G1c",
            False,
            f'{BOTH}; 1 ok txn [["send","x",[0,1]],["poll",{{"y":[[0,2]]}}]]; {READS}; {REST}',
        ),
        (  # polled before it was sent
            "G1c-realtime",
            False,
            f"{READS}; {WRITES}; {REST}",
        ),
        (  # each log has another order
            "G0",
            True,
            f"""{BOTH}; 1 ok txn [["send","x",[0,1]],["send","y",[1,4]]];
            2 ok txn [["send","y",[0,2]],["send","x",[1,3]]]""",
        ),
    ],
)
def test_cycles(name: str | None, valid: bool, steps: str) -> None:
    verdict = judge(history(f"{steps}; {FINAL}"))
    found = verdict.figures["allowed"] if valid and name else verdict.anomalies
    assert (verdict.valid, set(found)) == (valid, {name} if name else set())
    if name and not valid:
        assert "T1 comes before T2" in verdict.anomalies[name][0]["text"]


def test_a_cycle_is_found_through_what_completes_between_a_poll_and_its_send() -> None:
    """1 -> 2 by a poll, 2 -> 3 in real time, 3 -> 4 and 4 -> 1 by polls."""
    steps = f"""6 ok txn [["send","z",[0,9]]]; 1 invoke txn []; {READS}; 4 invoke txn [];
        3 ok txn [["send","x",[1,3]]]; 4 ok txn [["send","y",[1,4]],["poll",{{"x":[[1,3]]}}]];
        1 ok txn [["send","x",[0,1]],["poll",%s]]"""
    assert set(judge(history(steps % '{"y":[[1,4]]}')).anomalies) == {"G1c-realtime"}
    assert judge(history(steps % "{}")).anomalies == {}
