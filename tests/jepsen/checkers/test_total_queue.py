import pytest

from jepsen.checkers.total_queue import IDLE_DEQUEUES, judge
from jepsen.histories.operation import OK, Op
from jepsen.workloads.total_queue import PATIENCE_NS, TotalQueue
from tests.jepsen.checkers.histories import history

EMPTY = "; ".join(["3 ok dequeue"] * IDLE_DEQUEUES)
BOTH = "1 ok enqueue 1; 1 ok enqueue 2"


@pytest.mark.parametrize(
    ("text", "valid", "anomalies"),
    [
        (f"{BOTH}; 2 ok dequeue 2; 2 ok dequeue 1; {EMPTY}", True, set()),
        (f"{BOTH}; 2 ok dequeue 2; {EMPTY}", False, {"lost"}),
        (f"{BOTH}; 2 ok drain [2]", False, {"lost"}),
        (f"{BOTH}; 2 ok drain [2, 1]", True, set()),
        (f"{BOTH}; 2 ok dequeue 2; 3 ok dequeue", None, set()),
        (f"1 ok enqueue 1; 2 ok dequeue 1; {EMPTY}; 1 ok enqueue 2", None, set()),
        (f"{BOTH}; 2 ok dequeue 2; 4 info dequeue 1; {EMPTY}", True, set()),
        (f"{BOTH}; 2 ok dequeue 2; 4 info dequeue; {EMPTY}", None, set()),
        (f"{BOTH}; 4 info dequeue; {EMPTY}", False, {"lost"}),
        (f"{BOTH}; 2 ok dequeue 2; 4 fail dequeue; {EMPTY}", False, {"lost"}),
        ("1 ok enqueue 1; 2 ok dequeue 1; 2 ok dequeue 7", False, {"unexpected"}),
        (f"{BOTH}; 2 ok dequeue 2; 4 ok abandon 1; {EMPTY}", False, {"lost"}),
        (f"{BOTH}; 2 ok dequeue 2; 4 info abandon; {EMPTY}", False, {"lost"}),
        (f"{BOTH}; 2 ok abandon 1; 2 ok drain [2, 1]", True, set()),
        ("1 fail enqueue 1; 2 ok dequeue 1", False, {"G1a"}),
        (f"1 info enqueue 1; 4 info enqueue 2; 2 ok dequeue 1; {EMPTY}", True, set()),
    ],
)
def test_what_goes_in_comes_out(text, valid, anomalies) -> None:
    verdict = judge(history(text))
    assert (verdict.valid, set(verdict.anomalies)) == (valid, anomalies)


def test_duplicates_are_counted_and_allowed() -> None:
    verdict = judge(history("1 ok enqueue 1; 2 ok dequeue 1; 3 ok dequeue 1"))
    assert (verdict.valid, verdict.figures["allowed"]) == (True, {"duplicated": 1})


def test_the_last_reads_wait_for_a_missing_message_but_not_for_ever() -> None:
    queue, time = TotalQueue(), 0
    queue.ended(Op(OK, 1, "enqueue", 1))
    while queue.last(2):
        time += PATIENCE_NS // 100
        queue.ended(Op(OK, 2, "dequeue", None, time))
    assert PATIENCE_NS <= time < 2 * PATIENCE_NS
