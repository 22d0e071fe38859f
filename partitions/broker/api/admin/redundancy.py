"""Handles DescribeQuorum for two special topic names of our own, which query all Raft groups at
once.

In place of the requested name, the response lists the Raft groups that were found.

- `__lagging`, partition 0, finds the groups that this broker leads and in which a replica is not in
  sync. Those replicas are listed as `observers`.
- `__needing`, with a broker's id as the partition, finds the groups that may be unable to accept
  writes once that broker has stopped. Each has an error code from `CODES`, and a message. Its
  `observers` are the brokers that are down or behind.

A topic that the user may not describe is called `(hidden)`.

Apache Kafka answers both names with UNKNOWN_TOPIC_OR_PARTITION.
"""

from collections.abc import Generator, Iterable
from typing import Final

from partitions.broker.api.admin import reports
from partitions.broker.api.admin.hidden_topics import TopicFilter
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, CancellablePending, RequestContext
from partitions.broker.replicas.redundancy import QUORUMS, RiskCause, StopRisk
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import describe_quorum as schema
from raftlog.types import ReplicaId

LAGGING: Final = "__lagging"
NEEDING: Final = "__needing"
CODES: Final = {
    RiskCause.OTHERS_BEHIND: ErrorCode.NOT_ENOUGH_REPLICAS,
    RiskCause.TOO_FEW_REPLICAS: ErrorCode.INVALID_REPLICATION_FACTOR,
    RiskCause.NO_LEADER: ErrorCode.LEADER_NOT_AVAILABLE,
}
_UNKNOWN: Final = -1


def lagging(
    services: AdminServices, context: RequestContext
) -> Answer[schema.DescribeQuorumResponse]:
    """List the Raft groups that this broker leads and in which a replica is out of sync."""

    def steps() -> Generator[None, None, schema.DescribeQuorumResponse]:
        partitions = []
        for found in services.partitions.redundancy.lagging(reports.PARTITIONS_PER_PASS):
            partitions += [(lag.topic, _partition(lag.partition, lag.behind)) for lag in found]
            yield
        return _response(TopicFilter(services, context), partitions)

    return reports.answer(services, context, LAGGING, steps())


def needing(
    services: AdminServices, context: RequestContext, node: int
) -> CancellablePending[schema.DescribeQuorumResponse]:
    """Ask all brokers which Raft groups may stop accepting writes if the broker `node` stops, and
    list those groups."""
    pending: CancellablePending[schema.DescribeQuorumResponse] = CancellablePending()

    def found(risks: list[StopRisk]) -> None:
        if not pending.done:
            shown = TopicFilter(services, context)
            pending.resolve_with(lambda: _response(shown, [(r.topic, _at_risk(r)) for r in risks]))

    services.partitions.redundancy.risks([node], found)
    return pending


def _at_risk(risk: StopRisk) -> schema.ResponsePartitionData:
    missed = [ReplicaId(node, bytes(16)) for node in risk.brokers]
    return _partition(risk.partition, missed, risk)


def _partition(
    number: int, behind: Iterable[ReplicaId], risk: StopRisk | None = None
) -> schema.ResponsePartitionData:
    return schema.ResponsePartitionData(
        partition_index=number,
        error_code=0 if risk is None else CODES[risk.cause].value,
        error_message=None if risk is None else risk.reason,
        leader_id=_UNKNOWN,
        leader_epoch=_UNKNOWN,
        high_watermark=_UNKNOWN,
        current_voters=[],
        observers=[
            schema.ReplicaState(
                replica_id=each.node, replica_directory_id=each.directory, log_end_offset=_UNKNOWN
            )
            for each in behind
        ],
    )


def _response(
    shown: TopicFilter, partitions: list[tuple[str, schema.ResponsePartitionData]]
) -> schema.DescribeQuorumResponse:
    by_topic: dict[str, list[schema.ResponsePartitionData]] = {}
    for topic, partition in partitions:
        name = topic
        if topic not in QUORUMS.values():
            name, partition.partition_index = shown.place(topic, partition.partition_index)
        by_topic.setdefault(name, []).append(partition)
    topics = [schema.ResponseTopicData(topic_name=t, partitions=p) for t, p in by_topic.items()]
    return schema.DescribeQuorumResponse(error_message=None, topics=topics, nodes=[])
