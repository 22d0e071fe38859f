"""Commands in this process, against a live cluster with a group."""

import json
from typing import Any

import pytest

from cli.exits import ExitCode
from tests.kits.cli.runner import Result, Runner
from tests.kits.live.cluster import Cluster

PARTITIONS = 3
EACH = 10
"""Records of each partition."""


class Here:
    """Commands in this process, pointed at the cluster."""

    def __init__(self, runner: Runner, cluster: Cluster) -> None:
        self._runner = runner
        self.bootstrap = cluster.bootstrap

    def __call__(self, *arguments: str, stdin: bytes = b"") -> Result:
        return self._runner(*arguments, "-b", self.bootstrap, stdin=stdin)

    def succeeds(self, *arguments: str, stdin: bytes = b"") -> str:
        """Standard output of a command that must end with 0."""
        result = self(*arguments, stdin=stdin)
        assert result.code == ExitCode.OK, f"quorate {' '.join(arguments)}: {result}"
        return result.out

    def json(self, *arguments: str) -> Any:
        """What a command that must end with 0 prints as JSON."""
        return json.loads(self.succeeds(*arguments, "-o", "json"))

    def group(self, name: str) -> Any:
        """One group's description."""
        (found,) = self.json("group", "describe", name)
        return found

    def offsets(self, name: str) -> dict[int, int]:
        """A group's committed offsets by partition; none of a group that is gone, too.

        One without offsets and members may be forgotten at any time.
        """
        found = json.loads(self("group", "describe", name, "-o", "json").out)
        rows = [row for each in found for row in each["offsets"] if row["offset"] is not None]
        return {row["partition"]: row["offset"] for row in rows}

    def groups(self) -> dict[str, str]:
        """State by name."""
        return {row["group"]: row["state"] for row in self.json("group", "list")}

    def fill(self, topic: str) -> set[str]:
        """A new topic with EACH values in every partition; returns them."""
        self.succeeds("topic", "create", topic, "-p", str(PARTITIONS), "-r", "3")
        rows = [
            {"partition": number % PARTITIONS, "value": str(number), "timestamp_ms": 1000 + number}
            for number in range(PARTITIONS * EACH)
        ]
        self.succeeds("produce", topic, "--input", "json", stdin=lines(rows))
        return {str(row["value"]) for row in rows}


@pytest.fixture
def here(
    shared_cluster: Cluster, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Here:
    """The command line in this process; a cluster of its own, since retention would in time take
    away what these tests write with timestamps of long ago."""
    return Here(Runner(capfd, monkeypatch), shared_cluster)


def lines(rows: list[dict[str, Any]]) -> bytes:
    return "".join(json.dumps(row) + "\n" for row in rows).encode()
