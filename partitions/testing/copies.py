"""Checks invariants after the last fault: replicas are equal, and directories match the metadata.

The checks read the brokers' memory and disks directly.
"""

from collections.abc import Iterator
from hashlib import sha256

from partitions.broker.replicas.directories import partition_directories
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.records import split_batches
from partitions.testing.cluster import SimCluster

SETTLE_US = 20_000_000
_READ_BYTES = 1 << 20
_POLL_US = 20_000


class Violation(AssertionError):
    """A check raises this when an invariant is broken. With a `detail`, that is the message, and
    `name` is the kind of anomaly for the test's report. Otherwise `name` is the message."""

    def __init__(self, name: str, detail: str = "") -> None:
        super().__init__(detail or name)
        self.name = name if detail else type(self).__name__


def anomaly_of(error: Exception) -> str:
    """Return the kind of anomaly that a test's report shows for the exception that ended a
    simulation: a Violation's name, or else the exception's class name."""
    return error.name if isinstance(error, Violation) else type(error).__name__


def entries(replica: PartitionReplica, index: int) -> Iterator[bytes]:
    """The entries of a replica's log from `index` on as bytes, with their positions."""
    log = replica.log
    last = log.last().index
    while index <= last:
        for entry in log.read(index, last + 1, _READ_BYTES):
            head = f"{entry.index}/{entry.term}/{entry.kind.value}/{entry.base}+{entry.span}:"
            yield head.encode() + entry.payload
            index = entry.index + 1


def fingerprint(replica: PartitionReplica, index: int, offset: int) -> tuple[int, int, int, str]:
    """Summarize a replica for comparison, as (log start offset, last index, end offset, hash).

    The hash covers the Raft entries from `index` on, and the bytes that consumers get from `offset`
    on.
    """
    digest = sha256()
    for data in entries(replica, index):
        digest.update(data)
    offset = max(offset, replica.log_start_offset)
    while offset < replica.high_watermark:
        data = bytes(replica.read(offset, _READ_BYTES, at_least_one=True))
        if not data:
            raise Violation(
                "unreadable-replica",
                f"a replica of {replica.topic}-{replica.partition} has nothing to read at offset "
                f"{offset}, which is below its high watermark",
            )
        # How an empty batch is shown depends on where this replica's files end.
        for header, batch in split_batches(data):
            digest.update(batch if header.records_count else b"")
        offset = _end_of(data)
    position = replica.log.last()
    return replica.log_start_offset, position.index, position.offset, digest.hexdigest()


def _end_of(data: bytes) -> int:
    return split_batches(data)[-1][0].next_offset


async def settle(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Wait until all replicas of the topic have all of their leader's entries, committed. Raise
    Violation after a timeout.

    All partitions must be in that state at the same moment, because brokers write to internal
    topics at any time.
    """
    give_up = cluster.reactor.now_us() + SETTLE_US
    while waiting := [n for n in range(partitions) if not _settled(cluster, topic, n)]:
        if cluster.reactor.now_us() > give_up:
            partition = waiting[0]
            raise Violation(
                "unsettled",
                f"{topic}-{partition} does not settle: {_describe(cluster, topic, partition)}",
            )
        await cluster.sleep(_POLL_US)


def _settled(cluster: SimCluster, topic: str, partition: int) -> bool:
    replicas, leader = cluster.replicas(topic, partition), cluster.leader(topic, partition)
    if leader is None:
        return False
    known = leader.broker.metadata.image.topic(topic)
    assert known is not None
    wanted = known.partitions[partition]
    if wanted.former or {*replicas, *cluster.offline(topic, partition)} != {
        replica.node for replica in wanted.replicas
    }:
        return False
    # A replica learns of a commit before it applies it, and only then serves the records.
    if len({replica.high_watermark for replica in replicas.values()}) > 1:
        return False
    lasts = [replica.log.last() for replica in replicas.values()]
    commits = [replica.group_handle.node.commit for replica in replicas.values()]
    return all(last == lasts[0] for last in lasts) and commits == [lasts[0].index] * len(lasts)


def _describe(cluster: SimCluster, topic: str, partition: int) -> str:
    parts = []
    for node, replica in cluster.replicas(topic, partition).items():
        core = replica.group_handle.node
        parts.append(
            f"n{node} {core.role.name} term {core.term} last {replica.log.last()[:2]}"
            f" commit {core.commit} high watermark {replica.high_watermark}"
        )
    return "; ".join(parts) or "no copies"


def check_copies(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Check that all replicas of every partition are equal, entry for entry and byte for byte.

    Deleted segments may still exist on some replicas. Only damaged replicas may be offline; they
    need not be readable to the end. Each replica compacts its own files, so that only what none of
    them has compacted is equal.
    """
    for broker in cluster.brokers.values():
        broker.disk.evict(share=0)
    for partition in range(partitions):
        replicas = cluster.replicas(topic, partition)
        damaged = {node for node in cluster.brokers if (node, topic, partition) in cluster.damaged}
        for node in cluster.offline(topic, partition) - damaged:
            reasons = [
                each.reason for each in cluster.brokers[node].broker.manager.offline.values()
            ]
            detail = f"{topic}-{partition}: an undamaged copy is offline on n{node}: {reasons}"
            raise Violation("offline-replica", detail)
        replicas = {node: copy for node, copy in replicas.items() if node not in damaged}
        first = 1 + max(r.log.snapshot().position.index for r in replicas.values())
        offset = max(max(r.log.compacted.end, r.local_start_offset) for r in replicas.values())
        prints = {node: fingerprint(replica, first, offset) for node, replica in replicas.items()}
        if len(set(prints.values())) != 1:
            raise Violation("divergent-replicas", f"{topic}-{partition}: copies differ: {prints}")


def check_loops(cluster: SimCluster) -> None:
    """Check that no broker's event loop has blocked on reading from the disk or on deleting
    committed segments."""
    for broker in cluster.brokers.values():
        if broker.waits_for_disk:
            raise Violation(
                "blocked-loop",
                f"the event loop of broker n{broker.node} has waited for the disk in "
                f"{broker.waits_for_disk[0]}",
            )


async def check_directories(cluster: SimCluster) -> None:
    """Check that every broker has directories of exactly the partitions assigned to it."""
    give_up = cluster.reactor.now_us() + SETTLE_US
    for broker in cluster.brokers.values():
        while True:
            image = broker.broker.metadata.image
            wanted = sorted(
                partition.group
                for topic in image.topics.values()
                for partition in topic.partitions
                if broker.node in [replica.node for replica in partition.replicas]
            )
            held = sorted(int(name.split("-")[0]) for name in partition_directories(broker.disk))
            manager = broker.broker.manager
            served = sorted([*manager.replicas, *manager.offline])
            if wanted == held == served:
                break
            if cluster.reactor.now_us() > give_up:
                raise Violation(
                    "wrong-directories",
                    f"broker n{broker.node} is assigned the Raft groups {wanted}, but has "
                    f"directories for the groups {held} and runs the groups {served}",
                )
            await cluster.sleep(_POLL_US)
