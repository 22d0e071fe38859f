"""Handles ImportBatches, our own request that appends the batches of another log at their original
offsets.

The request is safe to retry, because offsets that the log already has are skipped. It may be
carried out only in part. The response reports how far the log is committed, and the client
continues from there.
"""

from functools import partial
from typing import Final

from metadata.cluster.feature_levels import IMPORTS
from metadata.cluster.image import Topic
from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.controller_calls import fail
from partitions.broker.api.framework.gather import Gather, write_due_us
from partitions.broker.replicas.admission import check_writer
from partitions.broker.replicas.interface import AppendOutcome, Replica, TrimOutcome
from partitions.broker.security import CLUSTER, Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import check_not_internal
from partitions.protocol.records.imported import continuation
from partitions.protocol.wire import import_batches as schema

ENTRIES_MAX: Final = 2048
"""One ImportBatches request (which appends batches copied from another log) stops appending after
this many Raft entries. For its remaining partitions, the response only reports where their logs
end."""


class _Import(Gather[schema.ImportBatchesResponse]):
    """One ImportBatches request, which responds when all partitions' batches are committed."""

    __slots__ = ("_context", "_entries", "_services")

    def __init__(self, services: DataServices, context: RequestContext) -> None:
        super().__init__()
        self._services = services
        self._context = context
        self._entries = 0

    def topic(self, wanted: schema.ImportTopic) -> schema.ImportedTopic:
        """Append the batches for one topic, and return the topic's part of the response."""
        result = schema.ImportedTopic(name=wanted.name)
        try:
            topic = self._permitted(wanted)
        except KafkaError as error:
            fail(result, error.code, error.message)
            return result
        result.partitions = [self._partition(topic, part) for part in wanted.partitions]
        return result

    def _permitted(self, wanted: schema.ImportTopic) -> Topic:
        services, name = self._services, wanted.name
        services.access.require(self._context, Operation.WRITE, topic_resource(name))
        check_not_internal(name)
        topic = services.image().topic(name)
        if topic is None:  # maybe not yet; Metadata tells the client which it is
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "this broker has no such topic")
        if any(wanted.topic_id) and wanted.topic_id != topic.topic_id:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, "the topic was deleted and created again")
        return topic

    def _partition(self, topic: Topic, part: schema.ImportPartition) -> schema.ImportedPartition:
        answer = schema.ImportedPartition(partition=part.partition)
        fail(answer, ErrorCode.REQUEST_TIMED_OUT, "not committed in time")
        try:
            replica = self._services.leadership.leading_replica(topic, part.partition)
            # Check this first, so that a topic that is open to producers is refused for that
            # reason, and not for its offsets.
            check_writer(
                "the topic", replica.config.kind, replica.config.state, PartitionWriter.COPIER
            )
            batches = []
            if self._entries < ENTRIES_MAX:
                records = part.records or b""
                batches = continuation(replica.end_offset, part.offset, part.end, records)
                self._entries += len(batches)
            done = partial(self._committed, replica, min(part.log_start, part.end), answer)
            replica.append_imported(batches, guarded(self._context, done))
        except KafkaError as error:
            fail(answer, error.code, error.message)
            return answer
        usage = self._context.usage
        usage.count(usage.written, topic.name, len(part.records or b"") if batches else 0)
        self.expect()
        answer.end = replica.end_offset
        if batches and not part.offset:  # the audit log has one line for each partition
            subject = f"topic:{topic.name} {part.partition}"
            self._services.access.audit.changed(self._context, [(subject, ErrorCode.NONE.name)])
        return answer

    def _committed(
        self,
        replica: Replica,
        log_start: int,
        answer: schema.ImportedPartition,
        outcome: AppendOutcome,
    ) -> None:
        """Finish the import into one partition when its batches are committed or have failed:
        advance the log start offset to `log_start` if necessary, and fill in `answer`.

        Advancing it earlier would be wrong, because the log assumes that all offsets below its
        start offset are committed.
        """
        log_start = min(log_start, answer.end)
        if outcome.error or log_start <= replica.log_start_offset:
            self._end(answer, TrimOutcome(outcome.error, replica.log_start_offset), outcome.message)
            return
        try:
            replica.delete_records(log_start, guarded(self._context, partial(self._end, answer)))
        except KafkaError as error:
            self._end(answer, TrimOutcome(error.code, replica.log_start_offset), error.message)

    def _end(
        self, answer: schema.ImportedPartition, outcome: TrimOutcome, message: str | None = None
    ) -> None:
        error, answer.log_start = outcome
        fail(answer, error, message)
        self.arrived()


def handle(
    services: DataServices, context: RequestContext, request: schema.ImportBatchesRequest
) -> Answer[schema.ImportBatchesResponse]:
    """Handle ImportBatches, which appends batches copied from another log at their original
    offsets. Respond when all are committed, or at the timeout.

    A request without topics only checks that the client has the permission, and that the cluster's
    feature level supports imports.
    """
    services.access.require(context, Operation.ALTER, CLUSTER)
    level = services.image().feature_level
    if not request.topics and not level:
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, "this broker has no metadata yet")
    if not request.topics and level < IMPORTS:  # a topic that is being filled implies the level
        raise KafkaError(
            ErrorCode.UNSUPPORTED_VERSION,
            f"batches at given offsets need feature level {IMPORTS}, and this cluster is at level "
            f"{level}: raise it with `quorate cluster upgrade`",
        )
    partitions = [
        (each.name, part.partition) for each in request.topics for part in each.partitions
    ]
    if len(set(partitions)) < len(partitions):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a partition is listed twice")
    work = _Import(services, context)
    body = schema.ImportBatchesResponse(topics=[work.topic(each) for each in request.topics])
    return work.start(body, services.timeouts, write_due_us(context, request.timeout))
