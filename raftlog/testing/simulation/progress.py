"""Saves the progress of a simulation over many seeds in a file, so that it can be interrupted and
continued.

The file is one JSON object, replaced atomically. It also has the totals, so that the final report
covers all seeds and not only those since the last interruption.
"""

import json
import os
from collections import Counter
from pathlib import Path
from typing import Any

from raftlog.errors import Misconfigured
from raftlog.testing.simulation.runner import Summary

FORMAT = 1
NUMBERS = ("seeds", "events", "simulated_us", "commits", "terms")
COUNTERS = ("operations", "probes")


class SweepProgress:
    """The saved progress of a run over many seeds. `summary` has the totals so far; call `save`
    after more seeds."""

    def __init__(self, path: Path, sweep: dict[str, Any]) -> None:
        """Load the saved progress from `path` if it exists. `sweep` has JSON values that identify
        this simulation over many seeds; Misconfigured is raised if the file was saved with other
        values."""
        self._path = path
        self._sweep = sweep
        self.summary = Summary()
        if path.exists():
            self._load()

    def _load(self) -> None:
        try:
            kept = json.loads(self._path.read_text(encoding="utf-8"))
            if kept["format"] != FORMAT:
                raise ValueError(f"format {kept['format']!r}")
            sweep = kept["sweep"]
            for name in NUMBERS:
                setattr(self.summary, name, int(kept[name]))
            for name in COUNTERS:
                setattr(self.summary, name, Counter(kept[name]))
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise Misconfigured(
                f"{self._path} has no sweep that can be resumed: {error}"
            ) from error
        if sweep != self._sweep:
            raise Misconfigured(
                f"{self._path} is from another sweep ({sweep} instead of {self._sweep}); "
                "use another file"
            )

    def save(self) -> None:
        """Write the totals to the progress file, atomically. A resumed simulation takes the first
        `summary.seeds` seeds as done, with all invariants intact."""
        kept: dict[str, Any] = {"format": FORMAT, "sweep": self._sweep}
        kept |= {name: getattr(self.summary, name) for name in NUMBERS}
        kept |= {name: dict(sorted(getattr(self.summary, name).items())) for name in COUNTERS}
        fresh = self._path.with_name(self._path.name + ".new")
        fresh.write_text(json.dumps(kept, indent=1) + "\n", encoding="utf-8")
        os.replace(fresh, self._path)
