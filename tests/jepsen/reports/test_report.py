import json
from collections.abc import Iterable
from dataclasses import asdict
from html.parser import HTMLParser
from typing import Any

import pytest

from jepsen.checkers import linearizability, queue, sets
from jepsen.checkers.models import REGISTER
from jepsen.checkers.transactions import list_append
from jepsen.checkers.verdict import LOSSES_MAX, Verdict
from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from jepsen.reports import cycles
from jepsen.reports.anomalies import told
from jepsen.reports.glossary import MEANINGS
from jepsen.reports.performance import Performance
from jepsen.reports.report import report
from tests.jepsen.checkers.histories import history
from tests.jepsen.checkers.transactions.store import written


class Page(HTMLParser):
    """Parse a page like a browser."""

    def __init__(self, document: bytes) -> None:
        super().__init__()
        self.tags: set[str] = set()
        self.text = ""
        self.links: list[str] = []
        self.targets: list[str] = []
        self.feed(document.decode())

    def handle_starttag(self, tag: str, attributes: Any) -> None:
        self.links += [value[1:] for name, value in attributes if name == "href"]
        self.targets += [value for name, value in attributes if name == "id"]
        self.tags.add(tag)

    def handle_data(self, data: str) -> None:
        self.text += data


def page(workload: str, ops: Iterable[Op], verdict: Verdict | None, **others: Any) -> Page:
    results = {
        "system": "store",
        "workload": workload,
        "nodes": 5,
        "links": "proxies",
        "each_s": None,
        "faults": ["kill"],
        "time_limit_s": 10.0,
        "seed": 7,
        "clients": 5,
        "rate": 200.0,
        "ended": verdict is not None,
        "verdict": verdict and asdict(verdict),
        **others,
    }
    return Page(report(json.loads(json.dumps(results)), list(ops)))


WRITE_SKEW = written("rx ry ax1 | rx ry ay1", "rx1 ry1")
DUPLICATE = history(
    '0 ok send [["send", 5, [0, 1]]]; 1 ok assign [5]; '
    '1 ok poll [["poll", {"5": [[0, 1], [1, 1]]}]]'
)
STALE = history("0 ok write [8, 2]; 1 ok read [8, 3]")


@pytest.mark.parametrize(
    ("workload", "ops", "verdict"),
    [
        ("append", WRITE_SKEW, list_append.judge(WRITE_SKEW)),
        ("queue", DUPLICATE, queue.judge(DUPLICATE)),
        ("register", STALE, linearizability.judge(STALE, REGISTER, keyed=True)),
    ],
)
def test_each_anomaly_is_named_and_explained(
    workload: str, ops: list[Op], verdict: Verdict
) -> None:
    text = page(workload, ops, verdict).text
    assert "INVALID" in text
    assert verdict.anomalies
    for name, examples in verdict.anomalies.items():
        assert name in text
        for example in examples:
            assert (example["text"] if isinstance(example, dict) else example) in text


def test_a_stale_read_is_shown_with_the_last_acknowledged_write_of_its_key() -> None:
    down = "1 fail write [8, 3]; " * 50
    lines = history(f"0 ok write [8, 2]; 0 ok write [9, 4]; {down} 1 ok read [8, null]")
    ops = [op._replace(time=1000 * number) for number, op in enumerate(lines)]
    found = page("register", ops, linearizability.judge(ops, REGISTER, keyed=True))
    assert "key 8, 0.000000 s to " in found.text


def test_it_says_how_to_repeat_the_run() -> None:
    text = page("set", [], None, faults=[], pace=0.5).text
    assert "unfinished" in text
    assert (
        "quorate jepsen run --system store --workload set --nodes 5 --nemesis none "
        "--links proxies --time-limit 10 --pace 0.5 --seed 7 --clients 5 --rate 200"
    ) in text


@pytest.mark.parametrize(
    ("unread", "said"), [([], "none"), ([1272], "element 1272"), ([*range(11)], "11 elements")]
)
def test_an_unread_element_does_not_look_like_a_count(unread, said) -> None:
    verdict = Verdict(True, figures={"never-read": unread})
    assert f"never-read{said}" in page("set", [], verdict).text


def test_nothing_in_a_history_becomes_markup() -> None:
    evil = "</title></style></svg><script>alert(1)</script>\x00\ud800"
    ops = [
        Op(INFO, NEMESIS, evil),
        Op(INFO, NEMESIS, evil, [evil]),
        *(
            line
            for end in (OK, FAIL, INFO)
            for line in (Op(INVOKE, evil, evil, [evil]), Op(end, evil, evil, [evil], 5000, evil))
        ),
    ]
    txn = {"type": evil, "process": evil, "value": [[evil, evil, evil]], "began": 0}
    edges = [{"before": evil, "after": evil, "kind": "rw", "reason": evil}]
    cycle = {"text": evil, "transactions": {evil: txn}, "edges": edges}
    verdict = Verdict(False, {evil: [evil, cycle]}, {evil: {evil: [evil]}})
    found = page("set", ops, verdict, system=evil, faults=[evil])
    assert "script" not in found.tags
    assert found.text.count("<script>alert(1)</script>") > 10


def test_each_example_has_a_meaning_and_links_to_its_lines() -> None:
    ops = [op._replace(time=7000) for op in STALE]
    found = page("register", ops, linearizability.judge(ops, REGISTER, keyed=True))
    assert MEANINGS["nonlinearizable"][1:] in found.text
    assert "In the timeline: process 1 at 0.000007 s" in found.text
    assert found.links[::-1] == found.targets == ["line-0", "line-2"]


def test_a_drawing_shows_where_long_reads_differ() -> None:
    values = list(range(100))
    reads = {"T1": values, "T2": [*values[:70], 71, 70, *values[72:]], "T3": values[:70]}
    others = [["r", key, []] for key in range(20)]
    txns = {
        name: {"type": OK, "process": 0, "value": [*others, ["r", "x", read]]}
        for name, read in reads.items()
    }
    drawn = cycles.draw({"transactions": txns, "keys": ["x"]})
    assert [mark.text for mark in drawn.iter("tspan")] == ["70", "71", "]"]


def test_a_terminal_gets_sentences() -> None:
    assert list(told(list_append.judge(written("@1 ax1 ! | @2 rx1")).anomalies)) == [
        "G1a (aborted read: a write that had failed was read):",
        "  - T1 of process @2 at 0.000000 s committed: read 'x' as [1].",
        "    T2 of process @1 at 0.000000 s failed: append 1 to 'x'.",
        "    T1 read the 1 that T2 appended to 'x', but T2 failed.",
    ]


def test_a_loss_is_explained() -> None:
    cut = [Op(INFO, NEMESIS, "partition"), Op(INFO, NEMESIS, "partition", ["one", 1, 2, 3])]
    heal = [Op(INFO, NEMESIS, "heal"), Op(INFO, NEMESIS, "heal", "done")]
    reads = history("2 ok read [5]; 2 ok read [5]")
    ops = [*history("0 ok add 4; 0 ok add 5"), *cut, *history("1 ok add 6"), *heal, *reads]
    ops = [op._replace(time=place * 10**9) for place, op in enumerate(ops)]
    shown = page("set", ops, sets.judge(ops), client_nodes=[3, 1, 2])
    read = "process 2's read at 10.000000 s"
    for cells in (
        ["0's add 4", "1.000000 s", "node 3", "none; 3.000 s later node 1 cut off from 2 and 3"],
        ["1's add 6", "7.000000 s", "node 1", "node 1 cut off from 2 and 3"],
    ):
        assert "".join([*cells, read]) in shown.text
    assert "acknowledged, and lost" in shown.text
    assert {"line-1", "line-7", "line-10"} <= set(shown.links) <= set(shown.targets)


def test_a_sample_of_the_losses_has_the_first_and_the_last():
    verdict = Verdict(False)
    verdict.lose(((1, "send", time), None) for time in reversed(range(5000)))
    times = [write[2] for write, _ in verdict.losses]
    assert (len(set(times)), min(times), max(times)) == (LOSSES_MAX, 0, 4999)


def test_the_table_of_latencies_has_the_known_quantiles():
    history = []
    for n in range(1, 101):
        history += (
            Op("invoke", 1, "read", None, n * 10**9),
            Op("ok", 1, "read", 1, n * 1001 * 10**6),
        )
    cells = [each.text for each in Performance(history, []).summary().iter("td")]
    assert cells == ["read", "ok", "100", "50 ms", "95 ms", "99 ms", "100 ms"]
