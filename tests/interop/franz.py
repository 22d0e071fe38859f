"""The integration tests of franz-go, a client library in Go, of the version in `go.mod`."""

import json
import os
import re
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from jepsen.systems import kafka_jars as jars
from tests.interop.results import ERRORS, FAILED, PASSED, SKIPPED, Result, failed

MODULE = Path(__file__).parent
PROGRAM = Path(__file__).parents[2] / "build" / "franz-go" / "kgo.test"
PACKAGE = "github.com/twmb/franz-go/pkg/kgo"
TEST_S = 120
RECORDS = 5_000
"""What a chain of consumer groups passes on; franz-go's own default is 500,000."""
ENDS = {"pass": PASSED, "skip": SKIPPED}
STACKS = "\ngoroutine "
"""Where every goroutine was when the time was over begins so."""
REASON = re.compile(r"_test\.go:\d+: (.*)")

TESTS = (
    "TestPing",
    "TestUnknownGroupOffsetFetchPinned",
    "TestIssue1034",
    # producing
    "TestClient_Produce",
    "TestIssue769",
    "TestIssue831",
    "TestIssueProduceBrokerTooOldFailsRecords",
    "TestIssueProduceSyncManualPartitionNegativeDoesNotPanic",
    # consuming
    "TestAddRemovePartitions",
    "TestConsumeMaxDecompressBatchBytes",
    "TestConsumeRegex",
    "TestDirectPartitionPurge",
    "TestHookPollStart",
    "TestIssue325",
    "TestIssue337",
    "TestIssue434",
    "TestIssue648",
    "TestIssue810",
    "TestIssue865",
    "TestIssueFetchLargerThanBrokerMaxReadBytes",
    "TestPauseIssue489",
    "TestPauseIssueOct2023",
    "TestPooling",
    # groups; TestGroupSimple/848 skips itself unless a test before it asked for the API versions
    "TestClient_ProduceLargeMessages|TestGroupSimple",
    "TestIssue523",
    "TestGroupETL",
    "Test848RegexBrokerResolves",
    # share groups
    "TestConsumeRegexShareSkipsInternal",
    "TestShareGroup",
    "TestShareGroupAckOnClose",
    "TestShareGroupETL",
    "TestShareGroupOffsetsAdmin",
    # transactions
    "TestTxnEtl",
)
"""Those that talk to a cluster, but for SASL's; each line is run in a process of its own."""
ATTEMPTS = {"Test848RegexBrokerResolves": 4}
"""Attempts for a test with a race of its own. It stops polling when any two topics have given
records, and fails if `__consumer_offsets`, which it also subscribes to, was one of them."""


def install() -> None:
    """Fetch the module and build the program of its tests. Raises `jars.MissingTool`."""
    if shutil.which("go") is None:
        raise jars.MissingTool("there is no go on this machine")
    command = ["go", "test", "-c", "-o", str(PROGRAM), PACKAGE]
    done = subprocess.run(command, cwd=MODULE, capture_output=True, text=True, check=False)
    if done.returncode:
        raise jars.MissingTool(f"go could not build it: {done.stderr.strip()[:500]}")


def run(tests: str, bootstrap: str) -> dict[str, Result]:
    """Run one of TESTS; results of its subtests too."""
    for _ in range(ATTEMPTS.get(tests, 1)):
        try:
            results = _run_once(tests, bootstrap)
        except ERRORS:
            results = {tests: failed()}
        if all(each.state != FAILED for each in results.values()):
            break
    return results


def _run_once(tests: str, bootstrap: str) -> dict[str, Result]:
    records = str(RECORDS)
    settings = {"KGO_SEEDS": bootstrap, "KGO_TEST_RECORDS": records, "KGO_LOG_LEVEL": "none"}
    limits = ["-test.v=test2json", f"-test.timeout={TEST_S}s", f"-test.run=^({tests})$"]
    done = subprocess.run(
        ["go", "tool", "test2json", str(PROGRAM), *limits],
        env={**os.environ, **settings},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    return parse(tests.split("|"), done.stdout.splitlines())


def parse(tests: Iterable[str], events: Iterable[str]) -> dict[str, Result]:
    """What test2json tells of tests and their subtests; one that did not end has failed."""
    states = dict.fromkeys(tests, FAILED)
    printed: dict[str, list[str]] = defaultdict(list)
    for event in map(json.loads, events):
        if "Test" in event:
            name, action = event["Test"], event["Action"]
            states[name] = ENDS.get(action, states.get(name, FAILED))
            if action == "output":
                printed[name].append(event["Output"])
    return {name: _result(state, "".join(printed[name])) for name, state in states.items()}


def _result(state: str, output: str) -> Result:
    if state == SKIPPED:
        return Result(state, (REASON.findall(output) or [""])[0])
    return Result(state, output.partition(STACKS)[0])
