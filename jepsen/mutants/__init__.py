"""quorate with deliberate bugs, to prove that the suite detects them.

A mutant is a function that patches quorate's code in the running process, named after the bug.
`table` lists the bugs that the suite must detect; the other modules have the mutants by subject.

    python -m jepsen.mutants ack-before-sync -- broker start --config broker.toml

runs `quorate broker start` with one of them. There is no other way: `quorate broker` and its
imports do not know this package, so no setting, variable or option enables a mutant. `quorate
jepsen run --mutant NAME` starts its nodes in this way, and marks the results.

Bugs that only simulations of single Raft groups can have are in the tests of these simulations.
"""

from jepsen.mutants import (
    compaction,
    delays,
    disks,
    groups,
    histories,
    partitions,
    reassignment,
    recovery,
    replication,
    reported,
    retention,
    share_groups,
    tiering,
    transactions,
    votes,
)
from jepsen.mutants.table import BUGS, MUTANTS, Mutant, Patch

__all__ = [
    "BUGS",
    "MUTANTS",
    "Mutant",
    "Patch",
    "compaction",
    "delays",
    "disks",
    "groups",
    "histories",
    "partitions",
    "reassignment",
    "recovery",
    "replication",
    "reported",
    "retention",
    "share_groups",
    "tiering",
    "transactions",
    "votes",
]
