"""What is read from transcripts and reports, and what may vary."""

import pytest

from tests.interop.etcd import etcdctl, suites
from tests.interop.results import FAILED, PASSED, SKIPPED

TRANSCRIPT = """Introduction

$ etcdctl put a '$ 1'
OK

$ etcdctl get a
a

$ etcdctl alarm list
"""
REPORT = """<testsuites><testsuite>
<testcase name="works"/>
<testcase name="differs"><failure message="1 != 2">where</failure></testcase>
<testcase name="breaks"><error message="refused">where</error></testcase>
<testcase name="lacks"><skipped message="needs more">where</skipped></testcase>
</testsuite></testsuites>"""


def test_calls_with_their_outputs() -> None:
    calls = {"etcdctl put a '$ 1'": "OK", "etcdctl get a": "a", "etcdctl alarm list": ""}
    assert etcdctl.read(TRANSCRIPT) == calls


@pytest.mark.parametrize(
    "printed, normal",
    [
        ('{"level":"warn","ts":1}\nError: gone\n', "Error: gone"),
        (
            '{"member_id":12,"revision":5,"raft_term":3}',
            '{"member_id":ID,"revision":5,"raft_term":N}',
        ),
        ('"MemberID" : 12\n"Lease" : 0', '"MemberID" : ID\n"Lease" : 0'),
        ("stove/694d8a2f1e3c5b07", "stove/ID"),
        ("127.0.0.1:2379, be4c50e71cef0166, 3.5.1, 152 kB", "HOST:PORT, ID, 3.5.N, SIZE"),
        ("took = 15.8ms", "took = TIME"),
    ],
)
def test_ids_sizes_and_times_vary(printed: str, normal: str) -> None:
    assert etcdctl.normalize(printed) == normal


def test_results_of_a_report() -> None:
    results = suites.parse(REPORT)
    states = {"works": PASSED, "differs": FAILED, "breaks": FAILED, "lacks": SKIPPED}
    assert {name: result.state for name, result in results.items()} == states
    assert results["differs"].output == "where"
    assert results["lacks"].output == "needs more"
