"""The tests of clients for etcd that are written in Python."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from xml.etree import ElementTree

from tests.interop.etcd.environment import AETCD, DIRECTORY, PYTHON
from tests.interop.etcd.servers import Servers, tools
from tests.interop.results import FAILED, PASSED, SKIPPED, Result

PYTEST = (
    *("-m", "pytest", "-q", "-c", "pyproject.toml", "-o", "addopts=", "-p", "no:cacheprovider"),
    *("--timeout", "90"),
)
SUITE_S = 1200.0
ENDS = {"failure": FAILED, "error": FAILED, "skipped": SKIPPED}


class Suite(NamedTuple):
    """Words in `settings` may contain `ENDPOINT` and `PORT`."""

    name: str
    tests: Sequence[str]
    settings: Mapping[str, str]


SUITES = (
    # One of them insists on port 2379.
    Suite("aetcd", ["tests/integration"], {"TEST_ETCD_HTTP_URL": "http://ENDPOINT"}),
    Suite(
        "etcd3gw",
        ["--pyargs", "etcd3gw.tests.test_etcd3gw"],
        {"TOOZ_TEST_HTTP_URL": "http://ENDPOINT/version", "TOOZ_TEST_ETCD_PORT": "PORT"},
    ),
    Suite(
        "tooz",
        [
            *("--pyargs", "tooz.tests.test_coordination"),
            "tooz.tests.test_partitioner::TestPartitioner",
        ],
        {"TOOZ_TEST_URL": "etcd3+http://ENDPOINT?api_version=v3"},
    ),
)


def run(suite: Suite, servers: Servers) -> dict[str, Result]:
    """What became of each test."""
    endpoint = servers.endpoints[0]
    port = endpoint.rpartition(":")[2]
    settings = {
        name: value.replace("ENDPOINT", endpoint).replace("PORT", port)
        for name, value in suite.settings.items()
    }
    report = servers.directory / f"{suite.name}.xml"
    try:
        done = subprocess.run(
            [PYTHON, *PYTEST, f"--junitxml={report}", *suite.tests],
            cwd=DIRECTORY / AETCD,
            env={**os.environ, **settings, "PATH": f"{tools()}:{os.environ['PATH']}"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=SUITE_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return {suite.name: Result(FAILED, f"did not end in {SUITE_S:g} s")}
    if not report.exists():
        return {suite.name: Result(FAILED, done.stdout)}
    return parse(report.read_text())


def parse(report: str) -> dict[str, Result]:
    """Results from pytest's XML."""
    results = {}
    for test in ElementTree.fromstring(report).iter("testcase"):
        result = Result(PASSED, "")
        for each in test:
            if each.tag in ENDS:
                reason = each.get("message") if each.tag == "skipped" else each.text
                result = Result(ENDS[each.tag], reason or "")
        results[test.get("name", "")] = result
    return results
