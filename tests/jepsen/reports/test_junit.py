from xml.etree.ElementTree import fromstring

from jepsen.checkers.verdict import Verdict
from jepsen.faults import evidence
from jepsen.faults.evidence import Evidence
from jepsen.reports.junit import JunitResult, document


def parsed(*outcomes):
    return fromstring(
        document([JunitResult("shop", "set", {"seed": 1}, 2.5, it) for it in outcomes])
    )


def test_only_a_valid_run_passes():
    unknown = Verdict(True)
    unknown.doubt("no read succeeded")
    root = parsed(Verdict(True), Verdict(False, {"lost": ["7 is gone"]}), unknown, "no disk")
    assert [root.get(name) for name in ("tests", "failures", "errors")] == ["4", "1", "2"]
    problems = [case.find("*[@message]") for case in root.iter("testcase")]
    assert problems[0] is None
    assert [(each.tag, each.get("message")) for each in problems[1:]] == [
        ("failure", "1 lost"),
        ("error", "unknown: no read succeeded"),
        ("error", "no disk"),
    ]
    assert "7 is gone" in problems[1].text


def test_faults_that_never_had_an_effect_are_skipped():
    seen = [("kill", False), ("kill", True), ("kill", False), ("pause", False)]
    rows = [evidence.row(name, [1], 0, Evidence(had, "so")) for name, had in seen]
    figures = evidence.figures(rows) | {"not injectable": {"loss": "no root"}}
    cases = parsed(Verdict(True, {}, figures)).iter("testcase")
    assert {it.get("name"): [x.get("message") for x in it.iter("skipped")] for it in cases} == {
        "set": [],
        "fault loss": ["not injectable: no root"],
        "fault kill": [],
        "fault pause": ["no effect: so"],
    }


def test_any_text_gives_well_formed_xml():
    text = "<a>&]]>\0\x1b\ud800\udc80\ufffe\uffff é"
    root = parsed(Verdict(False, {text: [text]}, {text: text}), text)
    assert "<a>&]]>" in root.find(".//failure").text
