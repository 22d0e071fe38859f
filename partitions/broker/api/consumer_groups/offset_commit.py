"""Handles OffsetCommit (8) and TxnOffsetCommit (28), and responds once Raft has committed the
offsets' record.

Offsets that are committed in a transaction take effect when the transaction commits. The
transaction coordinator must know of them before they are written, so that it also ends the
transaction in this partition of `__consumer_offsets`.
"""

from collections.abc import Callable, Sequence

from partitions.broker.api.consumer_groups.offset_checks import PartitionResult, RequestedOffsets
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.transactions.delayed_writes import admits_write
from partitions.broker.api.transactions.errors import shown
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.kinds import Classic
from partitions.broker.coordinators.groups.offsets import OffsetCommitter
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.security import Operation, group_resource, transaction_resource
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.wire import offset_commit as plain
from partitions.protocol.wire import txn_offset_commit as txn

TIMEOUT_US = 5_000_000
"""Kafka's `offsets.commit.timeout.ms`. A commit that times out may still succeed."""
UNKNOWN_GROUP_VERSION = 9
"""From this version, OffsetCommit returns GROUP_ID_NOT_FOUND for an unknown group."""
MEMBER_EPOCH_VERSION = 9
"""From this version of OffsetCommit, clients know STALE_MEMBER_EPOCH (KIP-848)."""
TOPIC_ID_VERSION = 10
"""From this version, OffsetCommit and OffsetFetch identify topics by id (KIP-848)."""
ADDS_OFFSETS_VERSION = 5
"""From this version, TxnOffsetCommit needs no AddOffsetsToTxn before it (KIP-890)."""
LOADING_VERSION = 2
"""From this version, a TxnOffsetCommit that has to be repeated gets COORDINATOR_LOAD_IN_PROGRESS.
KafkaJS, with version 1, repeats it only after UNKNOWN_TOPIC_OR_PARTITION."""
TRANSACTION_TOPIC_ID_VERSION = 6
"""From this version, TxnOffsetCommit has topic ids, and the same errors as OffsetCommit
(KIP-1319)."""


def when_written[R](
    services: GroupServices,
    context: RequestContext,
    begin: Callable[[Done], None],
    answers: Sequence[PartitionResult | wire.offset_delete.OffsetDeleteResponsePartition],
    response: R,
) -> Answer[R]:
    """Write or delete a group's offsets by calling `begin`, and respond with `response` when that
    has finished.

    `answers` are the per-partition entries of `response`, and all get the error code that `begin`
    passes to its callback. After a timeout they have COORDINATOR_NOT_AVAILABLE, so that the client
    retries. If `answers` is empty, nothing is written.
    """
    if not answers:
        return response
    gather: Gather[R] = Gather()

    def fill_in(code: int) -> None:
        for answer in answers:
            answer.error_code = code

    def settled(error: ErrorCode) -> None:
        fill_in(int(error))
        gather.arrived()

    fill_in(int(ErrorCode.COORDINATOR_NOT_AVAILABLE))  # until it is known
    gather.expect()
    begin(guarded(context, settled))
    return gather.start(response, services.timeouts, context.received_us + TIMEOUT_US)


def commit(
    services: GroupServices, context: RequestContext, request: plain.OffsetCommitRequest
) -> Answer[plain.OffsetCommitResponse]:
    """Handle OffsetCommit. Write the offsets of the valid partitions, and give each other partition
    its own error."""
    services.access.require(context, Operation.READ, group_resource(request.group_id))
    coordinator = services.groups.find(request.group_id)
    by_id = context.api_version >= TOPIC_ID_VERSION
    wanted = RequestedOffsets(services, context, coordinator.offsets(request.group_id))
    answer = plain.OffsetCommitResponsePartition
    topics = []
    for asked in request.topics:
        topic_id = asked.topic_id if by_id else None
        parts = wanted.read(asked.name, topic_id, asked.partitions, request.retention_time, answer)
        topics.append(
            plain.OffsetCommitResponseTopic(
                name=asked.name, topic_id=asked.topic_id, partitions=parts
            )
        )
    member = OffsetCommitter(
        request.member_id, request.group_instance_id, request.generation_id_or_member_epoch
    )

    def begin(settled: Done) -> None:
        group = coordinator.groups.get(request.group_id)
        if (
            context.api_version < MEMBER_EPOCH_VERSION
            and group
            and group.has_epoch(member.member_id)
        ):
            settled(ErrorCode.UNSUPPORTED_VERSION)
            return
        error = coordinator.commit(request.group_id, member, wanted.offsets, settled)
        if error is ErrorCode.ILLEGAL_GENERATION and context.api_version >= UNKNOWN_GROUP_VERSION:
            if coordinator.find(request.group_id) is None:
                error = ErrorCode.GROUP_ID_NOT_FOUND
        if error is not ErrorCode.NONE:
            settled(error)

    response = plain.OffsetCommitResponse(topics=topics)
    return when_written(services, context, begin, wanted.answers, response)


def refuse_commit(
    context: RequestContext, request: plain.OffsetCommitRequest, error: KafkaError
) -> plain.OffsetCommitResponse:
    """Build a response in which every requested partition has this error."""
    return plain.OffsetCommitResponse(
        topics=[
            plain.OffsetCommitResponseTopic(
                name=topic.name,
                topic_id=topic.topic_id,
                partitions=[
                    plain.OffsetCommitResponsePartition(
                        partition_index=part.partition_index, error_code=error.code.value
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )


def commit_in_transaction(
    services: GroupServices, context: RequestContext, request: txn.TxnOffsetCommitRequest
) -> Answer[txn.TxnOffsetCommitResponse]:
    """Write the offsets as part of the producer's transaction."""
    name = request.transactional_id
    services.access.require(context, Operation.WRITE, transaction_resource(name))
    services.access.require(context, Operation.READ, group_resource(request.group_id))
    coordinator = services.groups.find(request.group_id)
    wanted = RequestedOffsets(services, context, coordinator.offsets(request.group_id))
    answer = txn.TxnOffsetCommitResponsePartition
    topics, by_id = [], context.api_version >= TRANSACTION_TOPIC_ID_VERSION
    for asked in request.topics:
        topic_id = asked.topic_id if by_id else None
        parts = wanted.read(asked.name, topic_id, asked.partitions, -1, answer)
        topics.append(
            txn.TxnOffsetCommitResponseTopic(
                name=asked.name, topic_id=asked.topic_id, partitions=parts
            )
        )
    adds = context.api_version >= ADDS_OFFSETS_VERSION
    producer = Producer(request.producer_id, request.producer_epoch)
    member = OffsetCommitter(
        request.member_id, request.group_instance_id, request.generation_id_or_member_epoch
    )

    def check_delayed() -> ErrorCode:
        offsets = frozenset([(at, each.offset) for at, each in wanted.offsets.items()])
        write, now_us = hash((request.group_id, offsets)), services.reactor.now_us()
        if admits_write(coordinator.replica, context, *producer, write, now_us):
            return ErrorCode.NONE
        if context.api_version < LOADING_VERSION:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

    def begin(settled: Done) -> None:
        """Write the offsets as part of the producer's transaction, and call `settled` with the
        error code.

        If the transaction is not yet open in the group's partition of `__consumer_offsets`, first
        have the transaction coordinator add that partition to the transaction, or verify that it
        was added.
        """
        last = coordinator.last_batch_of(producer)

        def done(error: ErrorCode) -> None:
            error = _in_detail(coordinator, request, error) if by_id else error
            settled(shown(error, context.api_version, 4))

        def admitted(error: ErrorCode) -> None:
            if last != coordinator.last_batch_of(producer) and not adds:
                if not coordinator.in_transaction(producer):
                    # A marker has ended the transaction here while its coordinator was being asked.
                    # A write now would open a transaction that nobody ends.
                    error = error or ErrorCode.INVALID_TXN_STATE
            if error is ErrorCode.NONE and not adds:
                error = check_delayed()
            if error is ErrorCode.NONE:
                told = guarded(context, done)
                error = coordinator.commit(request.group_id, member, wanted.offsets, told, producer)
            if error is not ErrorCode.NONE:
                done(error)

        if coordinator.in_transaction(producer):
            admitted(ErrorCode.NONE)
        else:
            partition = (CONSUMER_OFFSETS, coordinator.partition)
            services.admission.ask(
                name, producer, [partition], adds=adds, done=guarded(context, admitted)
            )

    response = txn.TxnOffsetCommitResponse(topics=topics)
    return when_written(services, context, begin, wanted.answers, response)


def _in_detail(
    coordinator: GroupCoordinator, request: txn.TxnOffsetCommitRequest, error: ErrorCode
) -> ErrorCode:
    """Return the error code for a newer version of TxnOffsetCommit, which is more specific than
    ILLEGAL_GENERATION where possible: STALE_MEMBER_EPOCH or GROUP_ID_NOT_FOUND. Other codes are
    returned unchanged."""
    if error is not ErrorCode.ILLEGAL_GENERATION:
        return error
    group = coordinator.groups.get(request.group_id)
    if group is not None:
        return ErrorCode.STALE_MEMBER_EPOCH if group.has_epoch(request.member_id) else error
    return error if coordinator.get(request.group_id, Classic) else ErrorCode.GROUP_ID_NOT_FOUND


def refuse_commit_in_transaction(
    context: RequestContext, request: txn.TxnOffsetCommitRequest, error: KafkaError
) -> txn.TxnOffsetCommitResponse:
    """Build a response in which every requested partition has this error."""
    return txn.TxnOffsetCommitResponse(
        topics=[
            txn.TxnOffsetCommitResponseTopic(
                name=topic.name,
                topic_id=topic.topic_id,
                partitions=[
                    txn.TxnOffsetCommitResponsePartition(
                        partition_index=part.partition_index, error_code=error.code.value
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
