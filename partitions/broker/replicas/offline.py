"""Describes and reports replicas that are offline on this broker.

An offline replica's Raft group was stopped because its log is corrupt or out of reach
(`raftlog.engine.offline`). Its files are kept unchanged; clients get KAFKA_STORAGE_ERROR and find
the next leader.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

import structlog

from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.engine import Group
from raftlog.errors import CorruptLog, OfflineCause, ReadFailed, cause_of

log = structlog.get_logger()


class OfflineReplica(NamedTuple):
    """What the broker remembers of an offline replica."""

    group: int
    topic: str
    topic_id: bytes
    partition: int
    path: str
    """Relative to the data directory."""
    size_bytes: int
    """The size of its segments when it went offline."""
    reason: str


@contextmanager
def offline_if_damaged(group: Group) -> Iterator[None]:
    """Take the replica offline if the block raises CorruptLog, and swallow that error.

    Periodic tasks enclose their work on one replica in this. Failed writes and syncs are not
    caught, and end the process.
    """
    try:
        yield
    except CorruptLog as error:
        group.take_offline(str(error))


def report(replica: OfflineReplica, data_directory: str) -> None:
    """Log that a replica is offline, and what the operator can do.

    The line names the data directory, since several brokers may share a terminal.
    """
    if cause_of(replica.reason) is OfflineCause.REWOUND:
        log.warning(
            "replica is replaced",
            topic=replica.topic,
            partition=replica.partition,
            reason=replica.reason,
        )
        return
    log.error(
        "partition offline on this broker",
        topic=replica.topic,
        partition=replica.partition,
        group=replica.group,
        directory=f"{data_directory}/{replica.path}",
        reason=replica.reason,
        action="The files are kept, and the replica returns at the next start if they are whole "
        "and within reach. If they are damaged, check this machine's disk and memory: `quorate "
        "broker re-replicate` replaces them from another replica, and without one `quorate cluster "
        "recover` saves the intact records",
    )


def report_kept(topic: str, partition: int, reason: str) -> None:
    """Log damage in records that are deleted already, which takes no replica offline."""
    text = "deleted records are damaged; their files stay until more records are deleted"
    log.warning(text, topic=topic, partition=partition, reason=reason)


def storage_error(topic: str, partition: int) -> KafkaError:
    """Return the error for a client's request to a replica that is offline on this broker."""
    return KafkaError(
        ErrorCode.KAFKA_STORAGE_ERROR,
        f"the replica of {topic}-{partition} on this broker is offline; refresh the metadata",
    )


def read_error(error: ReadFailed) -> KafkaError:
    """Return the retriable error for a disk read that was too slow, or failed temporarily."""
    return KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, f"{error}; try again")
