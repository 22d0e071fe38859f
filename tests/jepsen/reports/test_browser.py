"""Reports in a real browser."""

import re
from random import Random

import pytest

from jepsen.histories.foreign import completed
from jepsen.histories.operation import HEAL, INFO, INVOKE, NEMESIS, OK, Op
from jepsen.reports.glossary import MEANINGS
from jepsen.tools import analysis
from jepsen.workloads import WORKLOADS
from tests.jepsen.checkers.transactions.store import Store
from tests.jepsen.workloads import services
from tests.jepsen.workloads.loop import Loop
from tests.kits import memory_system
from tests.kits.browser import chromium

pytestmark = pytest.mark.soak


@pytest.fixture
def browser(tmp_path):
    with chromium(tmp_path / "profile") as running:
        yield running


def late_anomalies():
    """After a long and correct history: a fork far inside a list, and a read that lacks its end."""
    history = Store(1).run(600, processes=4)
    values = list(range(1000, 1060))
    for process, parts in [
        *((900, [["append", key, value]]) for key in "xy" for value in values),
        (901, [["r", "x", values]]),
        (902, [["r", "x", [*values[:40], 1041, 1040, *values[42:]]]]),
        (903, [*(["r", f"other {n}", []] for n in range(20)), ["r", "y", values]]),
        (904, [["r", "y", values[:-1]]]),
    ]:
        history += (Op(type_, process, "txn", parts, 1000 * len(history)) for type_ in (INVOKE, OK))
    return completed(history)


MARKS = """return [...document.querySelectorAll('.differs')].filter(mark => {
    const box = mark.closest('g').querySelector('rect').getBoundingClientRect();
    const line = mark.parentNode.getBoundingClientRect();
    return mark.getBoundingClientRect().width > 0 && line.right <= box.right;
}).map(mark => mark.textContent)"""
TARGET = """const target = document.querySelector(':target'), at = target.getBoundingClientRect();
const seen = y => document.elementFromPoint(at.left + 20, y);
const title = [...target.parentNode.querySelectorAll('g')].filter(box =>
    box.querySelector('rect').getAttribute('stroke-width') == 3
    && box.querySelector('rect').getAttribute('y') - target.getAttribute('y') == 1);
return [seen(at.top + 8).textContent, title.map(box => box.querySelector('title').textContent)]"""


@pytest.mark.guard
def test_an_anomaly_is_explained_drawn_and_linked(browser, tmp_path):
    def script(text):
        return browser("execute/sync", script=text, args=[])

    found, options = late_anomalies(), analysis.AnalysisOptions("append")
    verdict = analysis.judge(found, options)
    assert set(verdict.anomalies) == {"incompatible-order", "G-single-realtime"}
    page = analysis.save(tmp_path, tmp_path / "history.edn", found, options, verdict)
    browser("url", url=page.as_uri())
    text = script("return document.body.innerText").lower()
    assert all(MEANINGS[name].lower() in text for name in verdict.anomalies)
    assert {"1040", "1041"} <= set(script(MARKS))

    links = browser("elements", using="css selector", value=".moments a")
    labels = script("return [...document.querySelectorAll('.moments a')].map(a => a.textContent)")
    assert len(links) >= 4
    for link, label in zip(links, labels, strict=True):
        browser(f"element/{next(iter(link.values()))}/click")
        time, (title,) = script(TARGET)
        assert label == f"process {title.split()[1]} at {time} s"


BROKEN = {
    "queue": memory_system.Truncated,
    "copy": memory_system.Skipping,
    "register": memory_system.Stale,
    "bank": memory_system.Torn,
    "lock": memory_system.Forgotten,
    "offsets": services.Careless,
    "share": services.Losing,
    "table": services.Leaky,
    "watch": services.Partial,
}
FOLLOW = """return [...document.querySelectorAll('.example')].map(example => {
    const link = example.querySelector('.moments a');
    link.click();
    const at = document.querySelector(':target').getBoundingClientRect();
    return [link.textContent, document.elementFromPoint(at.left + 20, at.top + 8).textContent];
})"""


def test_every_example_of_a_sentence_leads_to_its_moment(browser, tmp_path):
    for workload, state in BROKEN.items():
        history = Loop(WORKLOADS[workload](), state()).run(Random(1))
        history.append(Op(INFO, NEMESIS, HEAL, None, 1000 * len(history), [[2, "ended"]]))
        found, options = completed(history), analysis.AnalysisOptions(workload)
        verdict = analysis.judge(found, options)
        assert {"ended"} < verdict.anomalies.keys()
        browser(
            "url", url=analysis.save(tmp_path, tmp_path / "h", found, options, verdict).as_uri()
        )
        text = browser("execute/sync", script="return document.body.innerText", args=[]).lower()
        assert all(MEANINGS[name].lower() in text for name in verdict.anomalies)
        followed = browser("execute/sync", script=FOLLOW, args=[])
        assert len(followed) == sum(map(len, verdict.anomalies.values()))
        for label, time in followed:
            assert re.fullmatch(rf"(process \d+|the nemesis) at {time} s", label)
