"""Checks the topics and partitions that a request about a group's offsets names."""

from collections.abc import Iterable, Mapping
from typing import Final

from metadata.cluster.image import Topic
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.leadership import asked_topic
from partitions.broker.coordinators.groups.offsets import TopicPartition
from partitions.broker.coordinators.groups.records import CommittedOffset
from partitions.broker.security import Operation, topic_resource
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import offset_commit as plain
from partitions.protocol.wire import txn_offset_commit as txn

INT64_MAX: Final = 2**63 - 1
"""The latest expiry time that can be stored. Clients that want to keep an offset for ever request a
retention that would end even later."""

_Part = plain.OffsetCommitRequestPartition | txn.TxnOffsetCommitRequestPartition
PartitionResult = plain.OffsetCommitResponsePartition | txn.TxnOffsetCommitResponsePartition


def topic_fault(
    services: GroupServices,
    context: RequestContext,
    name: str,
    operation: Operation = Operation.READ,
) -> ErrorCode:
    """Return TOPIC_AUTHORIZATION_FAILED if the client may not perform `operation` on the topic, and
    otherwise NONE."""
    allowed = services.access.may_access(context, operation, topic_resource(name))
    return ErrorCode.NONE if allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED


def meant(
    services: GroupServices, name: str, topic_id: bytes | None
) -> tuple[str, Topic | None, ErrorCode]:
    """Find the topic that a request names by `topic_id` or, if that is None, by `name`.

    Return the topic's name, the topic (None if it does not exist), and an error code:
    UNKNOWN_TOPIC_ID for an unknown id, and otherwise NONE.
    """
    try:
        topic = asked_topic(services.image(), name, topic_id)
    except KafkaError as error:
        return name, None, error.code
    return name if topic is None else topic.name, topic, ErrorCode.NONE


def has_partition(topic: Topic | None, partition: int) -> bool:
    """Return whether the topic exists and has this partition."""
    return topic is not None and 0 <= partition < len(topic.partitions)


class RequestedOffsets:
    """The valid offsets of an OffsetCommit or TxnOffsetCommit, and their results to fill in."""

    def __init__(
        self,
        services: GroupServices,
        context: RequestContext,
        stored: Mapping[TopicPartition, CommittedOffset],
    ) -> None:
        self._services = services
        self._stored = stored
        self._context = context
        self.offsets: dict[TopicPartition, CommittedOffset] = {}
        self.answers: list[PartitionResult] = []
        """The valid partitions' results. All get the code of the write to `__consumer_offsets`."""

    def read[P: PartitionResult](
        self,
        name: str,
        topic_id: bytes | None,
        parts: Iterable[_Part],
        keep_ms: int,
        answer: type[P],
    ) -> list[P]:
        """Validate and collect the offsets of one requested topic, and return a result for each of
        its partitions."""
        name, topic, fault = meant(self._services, name, topic_id)
        fault = fault or topic_fault(self._services, self._context, name)
        now_ms = self._services.reactor.wall_ms()
        expire_ms = min(now_ms + keep_ms, INT64_MAX) if keep_ms >= 0 else -1
        answers: list[P] = []
        for part in parts:
            number = part.partition_index
            result = answer(partition_index=number)
            answers.append(result)
            if fault:
                result.error_code = fault.value
            elif topic is None or not has_partition(topic, number):
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION.value
            elif part.committed_metadata and self._is_too_long(part.committed_metadata):
                result.error_code = ErrorCode.OFFSET_METADATA_TOO_LARGE.value
            else:
                self.answers.append(result)
                self.offsets[name, number] = CommittedOffset(
                    part.committed_offset,
                    part.committed_leader_epoch,
                    part.committed_metadata or "",
                    now_ms,
                    expire_ms,
                    topic.topic_id,
                    0 if part.committed_leader_epoch > 0 else self._history(topic, number),
                )
        return answers

    def _is_too_long(self, metadata: str) -> bool:
        characters = len(metadata.encode("utf-16-le")) // 2  # as Java counts them
        limit = self._services.settings.offset_metadata_max_bytes
        return characters > limit or len(metadata.encode()) > wire.STRING_BYTES_MAX

    def _history(self, topic: Topic, partition: int) -> int:
        """Return the partition's leader epoch to store with a committed offset, or 0 if its log was
        never truncated by a forced recovery or a restore from backup. The stored epoch later shows
        whether such a truncation came after the commit.

        A broker that has just started may not know of the latest such truncation, so the result is
        never lower than the epoch stored with the group's previous commit.
        """
        epoch = self._services.groups.rewinds.present_epoch(topic.partitions[partition].group)
        before = self._stored.get((topic.name, partition))
        if before is None or before.topic_id not in (b"", topic.topic_id):
            return epoch
        return max(epoch, before.history_epoch)
