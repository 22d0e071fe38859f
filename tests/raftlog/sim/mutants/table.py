"""What a mutant is, and the table of all of them."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pytest import MonkeyPatch

from jepsen.mutants.table import unasserted
from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation.options import SimOptions
from tests.raftlog.sim.mutants.seen import SEEN

SCHEDULES = Path(__file__).parent.parent / "schedules"

STALE_READS: dict[str, Any] = {
    "faults": ("pause", "isolate_leader"),
    "read_share": 0.6,
    "fault_every_us": 300_000,
}
"""Leaders of the past, and clients that ask them."""

LATE_PACKETS: dict[str, Any] = {
    "faults": ("isolate_leader", "transfer", "campaign"),
    "fault_every_us": 200_000,
    "quality": LinkQuality(100, 10_000, duplicate=0.1, slow=0.1, slow_factor=200),
}
"""Answers that arrive when their term is long over."""

LATE_VOTES: dict[str, Any] = {
    "faults": ("isolate_leader", "campaign", "coup"),
    "fault_every_us": 100_000,
    "writes_per_s": 20,
    "quality": LinkQuality(100, 20_000, duplicate=0.2, slow=0.3, slow_factor=100),
}
"""One election after another, over links that hold votes back."""

MANY_GROUPS: dict[str, Any] = {"groups": 4, "faults": ("isolate_leader",)}
"""Groups that fall asleep, and wake up to another leader."""

COALESCED: dict[str, Any] = {
    "groups": 4,
    "faults": (),
    "fault_phase_us": 2_000_000,
    "writes_per_s": 20,
    "read_share": 0.0,
    "quality": LinkQuality(100, 20_000, loss=0.2),
}
"""Groups that fall asleep after each write, over links that lose their commit indexes."""

BAD_DISKS: dict[str, Any] = {
    "faults": ("disk_error", "power_cut", "crash", "crash_point"),
    "fault_every_us": 150_000,
    "payload_bytes": 2000,
}
"""Disks that fail, and processes that rely on what they left."""

FULL_DISKS: dict[str, Any] = {
    "faults": ("disk_full", "crash", "power_cut"),
    "fault_every_us": 150_000,
    "payload_bytes": 2000,
}
"""Disks that are full for a while, and processes that start on them."""

CHURN: dict[str, Any] = {
    "faults": ("membership", "isolate_leader", "crash"),
    "spares": 2,
    "fault_every_us": 150_000,
}
"""Members come and go while leaders do."""

LEASES: dict[str, Any] = {
    "faults": ("isolate_leader", "transfer", "campaign", "coup", "siege"),
    "read_share": 0.7,
    "fault_every_us": 200_000,
    "lease_reads": True,
}
"""Leaders that rely on leases, and others that want to lead."""

FAST_AND_SLOW: dict[str, Any] = {**LEASES, "drift_ppm": 50_000}
"""The same, with clocks that differ by a tenth."""


@dataclass(frozen=True, slots=True)
class Mutant:
    """One classic mistake, made at run time."""

    name: str
    patch: Callable[[MonkeyPatch], None]
    catches: frozenset[str]
    """The invariants (or exceptions) that may convict it."""
    fault: int
    """Its number in the list of faults that the partition suite must catch; 0: not in it."""
    circumstances: Mapping[str, Any]
    """Options that bring it to light soon; most seeds have something else in mind."""

    @property
    def seen(self) -> int:
        """A seed that has shown it, to be tried first."""
        return SEEN.get(self.name, 1)

    @property
    def scripted(self) -> bool:
        """Whether a schedule of its name shows it, so that the tests need no seed."""
        return (SCHEDULES / f"{self.name}.txt").exists()

    def options(self, seed: int) -> SimOptions:
        """What `seed` draws, in the mutant's circumstances."""
        return under(self.circumstances, SimOptions.draw(seed))


def under(circumstances: Mapping[str, Any], options: SimOptions) -> SimOptions:
    """`options` in these circumstances; leases know by how much clocks differ in them."""
    fields = dict(circumstances)
    leases = fields.pop("lease_reads", options.timing.lease_reads)
    options = replace(options, **fields)
    stated = max(options.timing.clock_drift_ppm, options.drift_ppm)
    timing = options.timing._replace(lease_reads=leases, clock_drift_ppm=stated)
    return replace(options, timing=timing)


MUTANTS: dict[str, Mutant] = {}
"""By name, in the order of definition."""


def mutant(
    catches: set[str],
    *,
    fault: int = 0,
    circumstances: Mapping[str, Any] | None = None,
) -> Callable[[Callable[[MonkeyPatch], None]], Callable[[MonkeyPatch], None]]:
    """Put a function into the table."""

    def enter(patch: Callable[[MonkeyPatch], None]) -> Callable[[MonkeyPatch], None]:
        name = patch.__name__
        entry = Mutant(name, unasserted(patch), frozenset(catches), fault, circumstances or {})
        MUTANTS[name] = entry
        return patch

    return enter
