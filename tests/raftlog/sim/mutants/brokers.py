"""What whole brokers can get wrong, too: `jepsen.mutants` has the mistakes."""

from typing import Any

from jepsen import mutants
from raftlog.core import Timing
from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation.options import SNAPSHOTS_OVER_BAD_LINKS
from tests.raftlog.sim.mutants.table import BAD_DISKS, STALE_READS, mutant


def catch(name: str, invariants: set[str], **how: Any) -> None:
    """Register the mutant `name` with the invariants that must catch it."""
    found = mutants.MUTANTS[name]
    mutant(invariants, fault=found.fault, **how)(found.patch)


catch("ack-before-sync", {"nothing is acknowledged before it is durable"})
catch("count-itself-before-sync", {"a commit is durable on a quorum"})
catch("count-a-minority", {"a commit is durable on a quorum"})
catch(
    "speak-before-vote-is-durable",
    {"no vote leaves before it is durable", "term is durable before it is used"},
)
catch("forget-vote", {"no vote leaves before it is durable"})
catch("commit-old-terms-by-counting", {"a leader counts only entries of its own term"})
catch("vote-for-shorter-logs", {"leader completeness"})
catch(
    "cut-to-commit-for-a-new-leader",
    {"a matching suffix is never cut", "match never passes the matching prefix"},
)
catch(
    "keep-what-conflicts",
    {
        "CorruptLog",
        "a commit is durable on a quorum",
        "log matching",
        "match never passes the matching prefix",
        "committed entries never change",
        "only damage takes a group offline",
    },
)
catch("read-without-a-quorum", {"linearizable"}, circumstances=STALE_READS)
catch(
    "recover-without-checksums",
    {"what was durable is recovered", "CorruptLog", "ValueError"},
    circumstances=BAD_DISKS,
)
catch(
    "append-while-a-snapshot-is-installed",
    {"the log has no gap", "the log is what was written to it", "AssertionError", "Compacted"},
    circumstances={
        **SNAPSHOTS_OVER_BAD_LINKS,
        "nodes": 3,
        "groups": 1,
        "faults": (),
        "read_share": 0.0,
        "snapshot_every": 3,
        "quality": LinkQuality(slow=0.2, slow_factor=150),
        "timing": Timing(25_000, max_inflight_messages=1),
    },
)
