"""One requested partition of a Fetch. A fetch session keeps these objects between requests."""

from metadata.cluster.image import Topic
from partitions.broker.api.framework.leadership import KAFKAS_FIRST_EPOCH, NO_EPOCH
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import KafkaError
from partitions.protocol.wire import fetch as schema

TOPIC_ID_VERSION = 13
"""The first version that identifies topics by id (KIP-516)."""
READ_COMMITTED = 1
NO_NODE = -1


def readable_end(replica: Replica, isolation: int) -> int:
    """Return the offset up to which a consumer with this isolation level may read."""
    return replica.last_stable_offset if isolation == READ_COMMITTED else replica.high_watermark


class FetchTarget:
    """One partition of a Fetch: the requested position, and the replica to read or an error."""

    __slots__ = (
        "elsewhere",
        "epoch",
        "error",
        "index",
        "last_epoch",
        "max_bytes",
        "offset",
        "replica",
        "sent",
        "topic",
    )

    def __init__(self, part: schema.FetchPartition) -> None:
        """Copy the fields of `part`, without keeping a reference to the request."""
        self.index = part.partition
        self.offset = part.fetch_offset
        self.max_bytes = part.partition_max_bytes
        epoch, last_epoch = part.current_leader_epoch, part.last_fetched_epoch
        self.epoch = epoch if epoch > KAFKAS_FIRST_EPOCH else NO_EPOCH
        self.last_epoch = last_epoch if last_epoch > KAFKAS_FIRST_EPOCH else NO_EPOCH
        self.topic: Topic | None = None
        self.replica: Replica | None = None
        self.error: KafkaError | None = None
        self.elsewhere: int | None = None
        """The broker to which the consumer is redirected (its preferred read replica)."""
        self.sent: tuple[int, int, int] | None = None
        """The high watermark, last stable offset and log start offset last sent in a session."""

    def lacking(self) -> int:
        """Return the consumer's lag in this partition: the high watermark minus the fetch offset.

        The result is negative if the consumer is ahead. It is also -1 if the partition needs a
        closer look: it has an error, the consumer is redirected to another replica, or its last
        fetched epoch must be checked.
        """
        replica = self.replica
        if replica is None or self.last_epoch != NO_EPOCH or self.elsewhere is not None:
            return -1
        return replica.high_watermark - self.offset

    def is_quiet(self, isolation: int) -> bool:
        """Return whether a session has nothing to report: no records, and no changed offsets."""
        replica, sent = self.replica, self.sent
        return (
            replica is not None
            and sent is not None
            and replica.high_watermark == sent[0]
            and (
                self.offset == sent[0]
                or readable_end(replica, isolation) <= self.offset <= replica.end_offset
            )
            and replica.last_stable_offset == sent[1]
            and replica.log_start_offset == sent[2]
            and self.last_epoch == NO_EPOCH
            and self.elsewhere is None
        )

    def is_news(self, answer: schema.PartitionData) -> bool:
        """Return whether an incremental response must include `answer`.

        The offsets in `answer` are remembered for the comparison in the session's next response.
        """
        if answer.error_code:
            self.sent = None
            return True
        before = self.sent
        self.sent = answer.high_watermark, answer.last_stable_offset, answer.log_start_offset
        redirects = answer.preferred_read_replica != NO_NODE or answer.diverging_epoch is not None
        return self.sent != before or redirects or bool(answer.records)
