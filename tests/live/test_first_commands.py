"""Units, ranges of records, several topics and groups, and Kafka's files, against real brokers."""

import json
from pathlib import Path

import pytest

from cli.exits import ExitCode
from tests.kits.live.waiting import wait_for
from tests.live.group_commands import Here, here, lines

__all__ = ["here"]
pytestmark = pytest.mark.live

NOON_MS = 1_700_049_600_000  # 2023-11-15T12:00Z


def fill(here: Here, *topics: str) -> None:
    """The values 0 to 11, a minute apart, in turn to two partitions of each topic."""
    here.succeeds("topic", "create", *topics, "-p", "2", "-r", "1", "-c", "retention.ms=-1")
    for at, topic in enumerate(topics):
        rows = [
            {"value": n, "partition": n // len(topics) % 2, "timestamp_ms": NOON_MS + n * 60_000}
            for n in range(at, 12, len(topics))
        ]
        options = ("--topic", topic, "--acks", "-1", "--input", "json", "-X", "linger.ms=1ms")
        here.succeeds("produce", *options, stdin=lines(rows))


def test_settings_are_stored_as_numbers(here: Here) -> None:
    here.succeeds("topic", "create", "--topic", "units", "-c", "retention.ms=7d")
    here.succeeds("config", "set", "--topic", "units", "retention.bytes=1GB")

    def stored() -> list[str]:
        result = here("config", "list", "--topic", "units", "--changed", "-o", "json")
        return [row["value"] for row in json.loads(result.out or "[]") if row["source"] == "topic"]

    wait_for(lambda: stored() == ["1000000000", "604800000"], 30, "the settings")
    result = here("topic", "create", "units", "other", "-o", "json")
    assert result.code == ExitCode.FAILED
    assert [row["outcome"] for row in json.loads(result.out)] == ["failed", "created"]


def test_ranges_of_several_topics(here: Here) -> None:
    fill(here, "a", "b")

    def values(*options: str) -> list[int]:
        return [int(each) for each in here.succeeds("consume", "a", "b", *options).split()]

    assert values("--last", "5") == [7, 8, 9, 10, 11]
    assert values("--last", "2", "--until", "2023-11-15T14:05+02:00") == [3, 4]
    between = values("--since", "2023-11-15 12:03", "--until", str(NOON_MS + 6 * 60_000))
    assert sorted(between) == [3, 4, 5]
    assert sorted(values("--since", "2023-11-15 12:10", "--max-messages", "2")) == [10, 11]
    assert values("--since", "1h", "--timeout-ms", "10") == []
    assert sorted(values("--offset", "-1", "-e")) == [8, 9, 10, 11]
    assert sorted(values("--from-beginning", "--group", "both", "-e")) == list(range(12))
    assert [row["offset"] for row in here.group("both")["offsets"]] == [3] * 4


def test_until_finds_records_behind_later_ones(here: Here) -> None:
    here.succeeds("topic", "create", "late", "-p", "1", "-r", "1", "-c", "retention.ms=-1")
    rows = [{"value": n, "timestamp_ms": NOON_MS + n * 60_000} for n in (1, 5, 2, 90, 3, 6)]
    here.succeeds("produce", "late", "--input", "json", stdin=lines(rows))
    until = ("consume", "late", "--until", "2023-11-15 12:05")
    assert here.succeeds(*until).split() == ["1", "2", "3"]
    assert here.succeeds(*until, "--last", "2").split() == ["2", "3"]
    assert here.succeeds(*until, "--lateness", "1h").split() == ["1", "2"]


def test_offsets_of_all_groups_go_through_a_file(here: Here, tmp_path: Path) -> None:
    fill(here, "saved")
    here.succeeds("group", "delete", "--all-groups")
    reset = ("group", "reset-offsets")
    here.succeeds(*reset, "=g", "--group", "h", "--topic", "saved", "--to-offset", "2", "--execute")
    file = tmp_path / "offsets.csv"
    file.write_text(
        here.succeeds(*reset, "--all-groups", "--all-topics", "--to-current", "--export")
    )
    assert file.read_text().splitlines()[1:3] == ['"\'=g",saved,1,2', "h,saved,0,2"]
    assert [row["group"] for row in here.json("group", "delete", "--all-groups")] == ["=g", "h"]
    here.succeeds(*reset, "--all-groups", "--from-file", str(file), "--execute")
    here.succeeds(*reset, "h", "--from-file", "-", "--execute", stdin=b"saved,1,99\n")
    found = here.json("group", "describe", "--all-groups")
    assert [[row["offset"] for row in each["offsets"]] for each in found] == [[2, 2], [2, 6]]


def test_a_reassignment_goes_through_a_file(here: Here) -> None:
    fill(here, "moved")
    plan = here.succeeds("topic", "reassign", "moved", "--brokers", "1,2", "--export").encode()
    from_file = ("topic", "reassign", "--reassignment-json-file", "-")
    assert "there is no broker 9" in here(*from_file, stdin=plan.replace(b"[2,", b"[9,")).err
    assert here(*from_file, "--verify", stdin=plan).code == ExitCode.FAILED
    here.succeeds(*from_file, stdin=plan)
    wait_for(lambda: here(*from_file, "--verify", stdin=plan).code == 0, 30, "the new replicas")
