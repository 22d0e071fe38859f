"""`quorate jepsen simulate`: what is printed, and what is kept."""

import json
import re
import shlex
from pathlib import Path
from typing import NoReturn

import pytest

from jepsen.checkers.coverage import Coverage
from partitions.broker.storage import OutOfOrderSequence
from partitions.broker.storage.states.producers import ProducerTable
from tests.kits.cli.runner import Runner


@pytest.fixture(autouse=True)
def elsewhere(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The store is made there."""
    monkeypatch.chdir(tmp_path)


def refuse(*_: object) -> NoReturn:
    raise OutOfOrderSequence("no")


def test_a_failure_is_kept_and_its_command_repeats_it(
    quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ProducerTable, "check", refuse)
    result = quorate("jepsen", "simulate", "--scenario", "storm", "--seed", "1", "-o", "json")
    (row,) = json.loads(result.out)
    assert (result.code, row["failed"]) == (1, [1])
    kept = quorate("jepsen", "list", "-o", "json")
    assert {run["seed"] for run in json.loads(kept.out)} == {1}
    _, shortest = re.findall("again: quorate (.*)", result.err)
    assert "--only none" in shortest
    again = quorate(*shlex.split(shortest))
    assert (again.code, "ClientError" in again.err) == (1, True)


def test_a_single_run_is_kept(quorate: Runner) -> None:
    result = quorate("jepsen", "simulate", "--nemesis", "none", "--seed", "3")
    assert (result.code, result.out.splitlines()[1].split()[:4]) == (0, ["queue", "none", "1", "0"])
    names = {path.name for path in Path("store/latest").iterdir()}
    assert names == {"history.jsonl", "results.json", "report.html", "trace.txt"}


@pytest.mark.parametrize(
    "arguments",
    [["--scenario", "rain"], ["--nemesis", "kill,rain"], ["--only", "1,x"], ["--seeds", "0"]],
)
def test_bad_arguments(quorate: Runner, arguments: list[str]) -> None:
    result = quorate("jepsen", "simulate", *arguments)
    assert (result.code, arguments[-1].split(",")[-1] in result.err) == (254, True)


def test_an_unknown_run_says_what_is_missing(
    quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Coverage, "gaps", lambda *_, **__: ["no read succeeded"])
    result = quorate("jepsen", "simulate", "--nemesis", "none", "--seed", "3")
    assert (result.code, "unknown: no read succeeded" in result.err) == (2, True)
    assert "faults are enough" not in result.err
