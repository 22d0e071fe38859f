"""Decides how many clients of a live run write, and how many only read.

A client that writes soon waits for a write if its node is cut off, and so misses that node's stale
reads. So each node also gets a reader, which never writes. If clients follow the leader, all
writers wait at the one that is cut off, and nothing is written that its reads could lack. So spare
writers then join with new connections, which find the new leader.
"""

from typing import Final, NamedTuple

WRITERS: Final = 5
"""The number of clients that run the whole workload, unless the user gives a number of clients."""
SPARE_WRITERS: Final = 8
SPARE_WRITERS_PER_FAILOVER: Final = 4
SPARE_WRITER_INTERVAL_S: Final = 1.0
"""Spare writers join this many seconds apart if the time of a failover is unknown."""
SPARE_WRITER_INTERVAL_S_MIN: Final = 0.1


class Roles(NamedTuple):
    """How many clients have each role. Writers also read, as their workload says."""

    writers: int
    readers: int = 0
    spare_writers: int = 0
    """At most this many more writers work while a node is cut off and no write succeeds."""


def roles_of(clients: int | None, nodes: int, workload: object) -> Roles:
    """Divide the user's number of `clients` into roles, or with None choose the number too."""
    if nodes == 1 or not hasattr(workload, "next_read"):
        return Roles(clients or WRITERS)
    if clients is None:
        return Roles(WRITERS, nodes, SPARE_WRITERS)
    beyond_one_per_node = max(0, clients - nodes)
    readers = min(nodes, beyond_one_per_node)
    return Roles(clients - readers, readers)


def spare_writer_interval_s(failover_s: float | None) -> float:
    """Return the seconds between two spare writers. The later ones must join after the failover."""
    if failover_s is None:
        return SPARE_WRITER_INTERVAL_S
    return max(failover_s / SPARE_WRITERS_PER_FAILOVER, SPARE_WRITER_INTERVAL_S_MIN)
