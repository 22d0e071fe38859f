"""How fast the simulation runs: `python -m bench.sim [seconds]`.

Three nodes, 100 writes a second, everything as in production but for time, network and disk; with
every invariant checked and with none. The ratio is simulated seconds per second of CPU time on one
core, of the median of RUNS runs in one process: a sweep runs thousands of seeds there, so the
first, cold one counts no more than others.
"""

import cProfile
import pstats
import statistics
import sys
import time
from typing import Any
from unittest import mock

from raftlog.testing.invariants.checker import InvariantChecker
from raftlog.testing.simulation import group
from raftlog.testing.simulation.cluster import RaftSimulation
from raftlog.testing.simulation.options import SECOND_US, SimOptions

SECONDS = 30
RUNS = 5
SHOWN = 14


def run(seconds: float, *, checked: bool) -> tuple[float, int]:
    """(CPU seconds, entries committed) for so many simulated seconds without faults."""
    options = SimOptions(
        seed=1,
        fault_phase_us=int(seconds * SECOND_US),
        read_share=0.0,
        snapshot_every=300,
    )
    with mock.patch.object(group, "InvariantChecker", InvariantChecker if checked else Unchecked):
        simulated = RaftSimulation(options)
        started = time.process_time()
        result = simulated.run()
        return time.process_time() - started, result.commit


class Unchecked(InvariantChecker):
    """Keeps what the run itself needs (what is committed) and asserts nothing."""

    def observed(self, subject: Any) -> None:
        """Follow the commit."""
        commit = subject.node.commit
        if commit > self.history.commit and subject.node.role.name == "LEADER":
            first = self.history.commit + 1
            self.history.commits(
                subject.node.term, subject.directory.visible.read(first, commit + 1)
            )

    def decided(self, subject: Any, ready: Any) -> None:
        """Nothing is looked at."""

    def sent(self, subject: Any, target: Any, message: Any) -> None:
        """Nothing is looked at."""

    def learned(self, subject: Any, commit: int, entries: Any) -> None:
        """Nothing is looked at."""

    def settled(self, subject: Any) -> None:
        """Nothing is looked at."""

    def applied(self, subject: Any) -> None:
        """Nothing is looked at."""


def main() -> None:
    """Print the table, then where the time of the checked run goes."""
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else SECONDS
    for checked in (True, False):
        runs = [run(seconds, checked=checked) for _ in range(RUNS)]
        cpu, commit = statistics.median(cpu for cpu, _ in runs), runs[0][1]
        what = "checked" if checked else "unchecked"
        speed, slowest = seconds / cpu, seconds / max(cpu for cpu, _ in runs)
        print(
            f"{what:<10} x real time={speed:,.0f}  slowest={slowest:,.0f}  cpu_s={cpu:.2f}"
            f"  entries={commit}"
        )
    profile = cProfile.Profile()
    profile.runcall(run, min(seconds, 10), checked=True)
    pstats.Stats(profile).sort_stats("tottime").print_stats(SHOWN)


if __name__ == "__main__":
    main()
