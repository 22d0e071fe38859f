"""Handles Produce (0): validates and appends batches, and responds when `acks` is satisfied.

Records are checked in one pass (`record_checks`), and all other cost is per batch. A batch is
recompressed only if the topic's `compression.type` differs from the producer's. The
batches of one connection are appended in order, without waiting for the response to an earlier
request, so a client may pipeline. The request's memory belongs to the connection, and nothing here
keeps a view of it.

A batch passes these stages, and is copied if it has to wait in one of the first three:

1. `accepted` checks its size, CRC and records, and recompresses it. If that is too much work for
   one step of the event loop, it waits with the rest of the request (`deferred_batches`).
2. `schema_checks` looks up its schemas, if the topic validates them.
3. `transactional_batches` has the transaction coordinator admit it, if it opens a transaction here.
4. The replica appends it, unless it follows a refused batch (`refused_batches`), or may have
   overtaken its producer's first (`unknown_producers`), or may belong to an earlier transaction
   (`delayed_writes`).

While this broker is handing over a leadership, the response to a refused batch waits until the new
leader is known. The client then continues there at once, instead of retrying here after its
backoff.
"""

from collections import deque
from collections.abc import Callable
from functools import partial

from metadata.cluster.image import Topic
from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.delays import DELAY_PREFIX
from metadata.cluster.settings.kinds import DELAY_TOPIC, OPENING, PartitionWriter
from partitions.broker.api.data.recompression import recompressed
from partitions.broker.api.data.record_checks import (
    CheckLater,
    LargeBatch,
    RecordChecks,
    RecordsRefused,
)
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.data.transactional_batches import ADDS_VERSION, TransactionalBatches
from partitions.broker.api.data.unknown_producers import SAFE_RETRY_VERSION
from partitions.broker.api.framework.context import Answer, CloseConnection, RequestContext, guarded
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.delay_permissions import require_write_on_targets
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX, Gather, write_due_us
from partitions.broker.api.framework.leader_watch import LeaderWatch
from partitions.broker.api.framework.leadership import (
    asked_topic,
)
from partitions.broker.api.transactions.delayed_writes import admits_on_trust, admits_write
from partitions.broker.replicas.admission import check_writer
from partitions.broker.replicas.interface import NO_OFFSET, AppendOutcome, Replica
from partitions.broker.security import Operation, topic_resource, transaction_resource
from partitions.broker.storage.errors import OutOfOrderSequence
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import check_not_internal
from partitions.protocol.records import (
    HEADER_BYTES,
    BatchHeader,
    Codec,
    parse_header,
    validate_batch,
)
from partitions.protocol.records.header import MAGIC, MAGIC_AT, check_magic
from partitions.protocol.wire import produce as schema

ALL, LEADER, NONE = -1, 1, 0
"""The valid values of `acks`."""

STORAGE_ERROR_VERSION = 4
"""Clients before this version of Produce do not know KAFKA_STORAGE_ERROR, and get a retriable error
instead (KIP-112)."""
ZSTD_VERSION = 7
"""The first version that may carry batches compressed with zstd (KIP-110)."""
LEADER_HINT_VERSION = 10
"""The first version whose response names the current leader (KIP-951)."""
TOPIC_ID_VERSION = 13
"""The first version that identifies topics by id (KIP-516)."""

SUCCESSOR_WAIT_US = 250_000
"""The longest that a batch refused during a leadership transfer waits to name the new leader.

The wait is short because a connection's responses are sent in order, so other partitions wait too.
"""

RECOMPRESSION_US = 100_000
"""The time that one request may spend on recompression. A batch that has been started is finished,
and later ones keep the producer's codec."""
_OPEN_CODE = ErrorCode.REQUEST_TIMED_OUT.value
_OPEN_MESSAGE = "not committed in time; the batch may still become visible"
_Part = schema.PartitionProduceResponse


class _Unfinished:
    """An appended batch that awaits its commit. Until then, its result is REQUEST_TIMED_OUT."""

    __slots__ = ("_answer", "_header", "_produce", "_size", "_topic")

    def __init__(
        self, produce: _Produce, topic: Topic, answer: _Part, header: BatchHeader, size: int
    ) -> None:
        self._size = size
        self._answer = answer
        self._header = header
        self._produce = produce
        self._topic = topic

    def done(self, outcome: AppendOutcome) -> None:
        """Write the append's outcome into the response.

        An unexpected exception closes the client's connection; it is caught here rather than by the
        wrapper `guarded`, to save a call.
        """
        produce, topic = self._produce, self._topic
        try:
            if outcome.error is not ErrorCode.NONE:
                produce.note_refused(topic.name, self._answer.index, self._header, outcome.error)
                if self._header.base_sequence < 0:
                    outcome = _without_idempotence(outcome)
            if not produce.done:
                produce.fill(topic, self._answer, outcome, self._size)
                produce.arrived()
        except Exception as error:
            produce.fault(error)


def _without_idempotence(outcome: AppendOutcome) -> AppendOutcome:
    """Return the outcome to report for an appended batch that a retry could duplicate.

    librdkafka takes NOT_LEADER_OR_FOLLOWER to mean that nothing was stored, and sends the batch
    again even with `retries=0`. The next leader may still commit the first copy.
    """
    if outcome.error is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
        return outcome
    text = "the leader changed before the commit; the batch may still become visible"
    return outcome._replace(error=ErrorCode.REQUEST_TIMED_OUT, message=text)


class _Deferred:
    """A copy of a batch that is checked in a later step. Until then, its result is
    REQUEST_TIMED_OUT."""

    __slots__ = ("answer", "large", "records", "topic")

    def __init__(
        self, topic: Topic, records: memoryview | None, answer: _Part, large: LargeBatch | None
    ) -> None:
        answer.error_code, answer.error_message = _OPEN_CODE, "its records were not checked in time"
        self.topic = topic
        self.records = memoryview(bytearray(records or b""))
        self.answer = answer
        self.large = large


class _Produce(Gather[schema.ProduceResponse | None]):
    """One Produce request, whose response is complete when every batch has an outcome."""

    __slots__ = (
        "_acks",
        "_checks",
        "_context",
        "_deferred",
        "_endpoints",
        "_late_us",
        "_leaders",
        "_moving",
        "_recompress_until_us",
        "_services",
        "failed",
        "transactional",
    )

    def __init__(
        self,
        services: DataServices,
        context: RequestContext,
        transactional_id: str | None,
        acks: int,
    ) -> None:
        super().__init__()
        self.transactional: TransactionalBatches | None = None
        if transactional_id is not None:
            self.transactional = TransactionalBatches(
                services.admission, services.waiting_batches, transactional_id, context.api_version
            )
        self._acks = acks
        self._services = services
        self._context = context
        self._checks = RecordChecks(services.settings.validates_records, defers=True)
        self._deferred: deque[_Deferred] | None = None
        self._endpoints: dict[int, schema.NodeEndpoint] = {}
        """The addresses of the leaders that the response names (KIP-951), by broker id."""
        self._moving: list[tuple[Topic, _Part]] = []
        """Results of batches refused during a leadership transfer, waiting for the new leader."""
        self._late_us = 0
        """When the results in `_moving` stop waiting."""
        self._recompress_until_us = 0
        self._leaders = LeaderWatch(services.reactor, services.partitions)
        self.failed: str | None = None
        """The last refusal's message. With acks=0, the reason for closing the connection."""

    def fault(self, error: Exception) -> None:
        """Report an unexpected exception, which closes the connection."""
        self._context.on_fault(self._context.api_key, error)

    def append_topic(
        self, wanted: schema.TopicProduceData, acks: int
    ) -> schema.TopicProduceResponse:
        """Append all batches of one topic, and return the topic's part of the response."""
        topic, fault = self._topic(wanted)
        name = wanted.name if topic is None else topic.name
        usage = self._context.usage
        if topic is not None and fault is None and name not in usage.written:
            usage.count(usage.written, name, 0)
        answers = []
        for part in wanted.partition_data:
            answer = _Part(
                index=part.index,
                error_code=0,
                base_offset=NO_OFFSET,
                log_append_time=-1,
            )
            answers.append(answer)
            try:
                if fault is not None:
                    raise KafkaError(fault.code, fault.message)
                replica = self._services.leadership.leading_replica(topic, part.index)
                assert topic is not None
                if self._deferred is None:
                    self._append(topic, replica, part.records, acks, answer)
                else:
                    self._deferred.append(_Deferred(topic, part.records, answer, None))
            except CheckLater as later:
                assert topic is not None
                self._deferred = deque([_Deferred(topic, part.records, answer, later.large)])
                self.holds_back = True
            except KafkaError as error:
                self._refuse_batch(topic, name, part.records, answer, error)
        return schema.TopicProduceResponse(
            name=wanted.name, topic_id=wanted.topic_id, partition_responses=answers
        )

    def _refuse_batch(
        self,
        topic: Topic | None,
        name: str,
        records: memoryview | None,
        answer: _Part,
        error: KafkaError,
    ) -> None:
        self._refuse(topic, answer, error.code, error.message)
        _name_records(answer, error)
        header = _readable(records)
        if header is not None:
            self.note_refused(name, answer.index, header, error.code)
            if topic is None:
                now_us = self._services.reactor.now_us()
                self._services.unknown_producers.note_missing_topic(header, now_us)

    def has_deferred(self) -> bool:
        return bool(self._deferred)

    def append_deferred(self) -> LargeBatch | None:
        """Append as many deferred batches as one step allows. Return the scan of the next one, if
        that has to be made first."""
        self._checks = RecordChecks(self._services.settings.validates_records, defers=True)
        if self.transactional is not None:
            self.transactional = self.transactional.anew()
        try:
            while self._deferred:
                first = self._deferred[0]
                if first.large is not None and not first.large.is_done:
                    return first.large
                try:
                    self._append_first(first)
                except CheckLater as later:
                    first.large = later.large
                    return later.large
                if self._deferred:  # unless the connection was closed meanwhile
                    self._deferred.popleft()
        finally:
            if self.transactional is not None:
                self.transactional.ask()
        self.holds_back = False
        return None

    def _append_first(self, first: _Deferred) -> None:
        topic, answer = first.topic, first.answer
        self._checks.scanned = first.large
        try:
            replica = self._services.leadership.leading_replica(topic, answer.index)
            self._append(topic, replica, first.records, self._acks, answer)
        except KafkaError as error:
            self._refuse_batch(topic, topic.name, first.records, answer, error)
        finally:
            self._checks.scanned = None

    def _topic(self, wanted: schema.TopicProduceData) -> tuple[Topic | None, KafkaError | None]:
        """Return the requested topic, and an error if none of its partitions may be written to.

        Do not raise that error: its traceback would keep stack frames alive, and with them the
        request's bytes.
        """
        by_id = self._context.api_version >= TOPIC_ID_VERSION
        try:
            topic = asked_topic(
                self._services.image(), wanted.name, wanted.topic_id if by_id else None
            )
        except KafkaError as error:
            return None, error.with_traceback(None)
        name = wanted.name if topic is None else topic.name
        try:
            self._services.access.require(self._context, Operation.WRITE, topic_resource(name))
            check_not_internal(name)
        except KafkaError as error:
            return topic, error.with_traceback(None)
        return topic, None

    def _append(
        self,
        topic: Topic,
        replica: Replica,
        records: memoryview | None,
        acks: int,
        answer: _Part,
        has_waited: bool = False,
    ) -> None:
        header = _only_batch(records, self._context.api_version)
        assert records is not None
        if self.transactional is None and header.transactional:
            text = "a transactional batch in a request without transactional_id"
            raise KafkaError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, text)
        now_ms, sent = self._services.reactor.wall_ms(), records
        if replica.delay_partition is not None:
            require_write_on_targets(self._services, self._context, topic.name)
        rules = _rules_of(topic, replica)
        try:
            records, header = accepted(
                replica, records, self._checks, now_ms, self._may_recompress, header, rules
            )
        except KafkaError as error:
            if error.code in (ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP):
                answer.log_start_offset = replica.log_start_offset
            raise
        # Even a batch without schemas must queue behind an earlier batch of its connection and
        # partition that waits for a lookup.
        if (self._checks.starts is not None or self._services.schemas.waiting) and not has_waited:
            if self._waits_for_schemas(topic, replica, rules, sent, acks, answer):
                return
        if topic.name.startswith(DELAY_PREFIX):
            self._services.idle_delays.look(replica, records, now_ms)
        if self.transactional is not None and header.transactional:
            if acks != ALL:
                text = f"acks is {acks}; transactions need acks=all"
                raise KafkaError(ErrorCode.INVALID_REQUIRED_ACKS, text)
            self.transactional.check(header)
            if not self._services.waiting_batches.may_write(replica, header):
                self._wait(topic, replica, bytearray(records), header, acks, answer)
                return
        self._append_checked(topic, replica, records, header, acks, answer)

    def _waits_for_schemas(
        self,
        topic: Topic,
        replica: Replica,
        rules: TopicConfig,
        records: memoryview,
        acks: int,
        answer: _Part,
    ) -> bool:
        origin = (self._context.connection_id, replica.group)
        go_on = guarded(self._context, partial(self._has_waited, topic, replica, acks, answer))
        schemas, starts = self._services.schemas, self._checks.starts
        if not schemas.holds(origin, topic, rules, records, starts, go_on):
            return False
        answer.error_code, answer.error_message = _OPEN_CODE, _OPEN_MESSAGE
        self.expect()
        return True

    def _has_waited(
        self,
        topic: Topic,
        replica: Replica,
        acks: int,
        answer: _Part,
        records: memoryview,
        error: KafkaError | None,
    ) -> None:
        """Append a batch that has waited for the schema registry, or refuse it with `error`.

        The rest of the Produce request has been handled by now, so the batch is checked anew, and
        gets its own call to the transaction coordinator if it needs one.
        """
        header = parse_header(records)
        # The request has timed out or its client is gone. The batch is dropped, so the producer's
        # next batch must not be appended in its place.
        if self.done:
            self.note_refused(topic.name, answer.index, header, ErrorCode(_OPEN_CODE))
            return
        self._checks = RecordChecks(self._services.settings.validates_records)
        if self.transactional is not None:
            self.transactional = self.transactional.anew()
        if error is None:
            try:
                self._append(topic, replica, records, acks, answer, True)
            except KafkaError as refusal:
                error = refusal.with_traceback(None)
            finally:
                if self.transactional is not None:
                    self.transactional.ask()
        if error is not None:
            self._refuse(topic, answer, error.code, error.message)
            _name_records(answer, error)
            self.note_refused(topic.name, answer.index, header, error.code)
        self.arrived()

    def _may_recompress(self) -> bool:
        """Return whether time is left of `RECOMPRESSION_US`, which runs from the first call."""
        now_us = self._services.reactor.now_us()
        self._recompress_until_us = self._recompress_until_us or now_us + RECOMPRESSION_US
        return now_us < self._recompress_until_us

    def _wait(
        self,
        topic: Topic,
        replica: Replica,
        records: bytearray,
        header: BatchHeader,
        acks: int,
        answer: _Part,
    ) -> None:
        """Append the batch once the coordinator confirms that its transaction has the partition.

        If the coordinator refuses, or answers after the request's timeout, the batch is recorded as
        refused, so that the producer's next batch is not appended without it.
        """
        assert self.transactional is not None
        answer.error_code, answer.error_message = _OPEN_CODE, _OPEN_MESSAGE
        self.expect()
        append = partial(self._append_checked, topic, replica, memoryview(records), header, acks)
        go_on = partial(self._admitted, append, topic, header, answer)
        self.transactional.add(replica, header, guarded(self._context, go_on))

    def _admitted(
        self,
        append: Callable[[_Part], None],
        topic: Topic,
        header: BatchHeader,
        answer: _Part,
        error: ErrorCode,
    ) -> None:
        if self.done:
            self.note_refused(topic.name, answer.index, header, ErrorCode(_OPEN_CODE))
            return
        try:
            if error is not ErrorCode.NONE:
                text = "the batch does not belong to an open transaction of its producer"
                raise KafkaError(error, text)
            append(answer)
        except KafkaError as refusal:
            self._refuse(topic, answer, refusal.code, refusal.message)
            self.note_refused(topic.name, answer.index, header, refusal.code)
        self.arrived()

    def _append_checked(
        self,
        topic: Topic,
        replica: Replica,
        records: memoryview,
        header: BatchHeader,
        acks: int,
        answer: _Part,
    ) -> None:
        answer.log_start_offset = replica.log_start_offset
        # A partition that knows the producer sees a gap in its sequence by itself. If a refused
        # batch has left that gap, only the error code is replaced below (`refused_batches`).
        after_refused: ErrorCode | None = None
        if header.base_sequence >= 0:
            origin = (self._context.connection_id, replica.topic, replica.partition)
            after_refused = self._services.refused_batches.error_after(origin, header)
            if not replica.knows_producer(header.producer_id):
                self._check_unknown_producer(replica, header, after_refused)
        if header.transactional and self._context.api_version < ADDS_VERSION:
            self._check_delayed(replica, records, header, after_refused)
        answer.error_code = _OPEN_CODE
        answer.error_message = _OPEN_MESSAGE
        size = len(records)
        unfinished = _Unfinished(self, topic, answer, header, size)
        try:
            outcome = replica.append(records, header, acks=acks, on_done=unfinished.done)
        except OutOfOrderSequence:
            if after_refused is None:
                raise
            raise _follows_refused(after_refused, header) from None
        if outcome is None:
            self.expect()
        else:
            self.fill(topic, answer, outcome, size)

    def _check_delayed(
        self,
        replica: Replica,
        records: memoryview,
        header: BatchHeader,
        after_refused: ErrorCode | None,
    ) -> None:
        """Raise KafkaError if the batch of a producer without KIP-890 may belong to an earlier
        transaction, or may continue the sequence numbers of one."""
        producer_id, epoch = header.producer_id, header.producer_epoch
        context, now_us = self._context, self._services.reactor.now_us()
        if context.api_version >= SAFE_RETRY_VERSION:
            sequence = header.base_sequence
            is_admitted = admits_write(replica, context, producer_id, epoch, sequence, now_us)
        else:
            is_admitted = admits_on_trust(replica, context, records, header, now_us)
        if not is_admitted:
            text = "this may be a delayed batch of an earlier transaction: send it again"
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, text)
        # If the refused batch has reused the numbers of an aborted one, it has left no gap.
        if after_refused is not None and not replica.in_transaction(producer_id, epoch):
            raise _follows_refused(after_refused, header)

    def _check_unknown_producer(
        self, replica: Replica, header: BatchHeader, after_refused: ErrorCode | None
    ) -> None:
        """Raise KafkaError if the batch may have overtaken an earlier one of its producer.

        The partition does not know the producer, so it would accept any sequence number.
        """
        # Ask first, so that a batch which is refused below for another reason is not refused again.
        # With acks=0, the client would not hear of a refusal, and never retry.
        is_admitted = True
        may_refuse = self._acks != NONE and self._context.api_version >= SAFE_RETRY_VERSION
        if header.base_sequence > 0 and may_refuse:
            now_us = self._services.reactor.now_us()
            is_admitted = self._services.unknown_producers.admits(replica.group, header, now_us)
        if after_refused is not None:  # also at sequence 0, to which the numbers wrap
            raise _follows_refused(after_refused, header)
        if self.transactional is not None and header.transactional:
            self.transactional.check_first_sequence(header)
        if not is_admitted:
            raise KafkaError(
                ErrorCode.LEADER_NOT_AVAILABLE,
                f"producer {header.producer_id} is unknown to this partition, and begins at "
                f"sequence {header.base_sequence}: send the batch again, after any earlier ones",
            )

    def note_refused(
        self, topic: str, partition: int, header: BatchHeader, error: ErrorCode
    ) -> None:
        """Remember a refused batch, so that an idempotent producer's next one is refused too.

        It would otherwise be appended after a gap in the sequence numbers.
        """
        origin = (self._context.connection_id, topic, partition)
        self._services.refused_batches.note(origin, header, error)

    def fill(self, topic: Topic, answer: _Part, outcome: AppendOutcome, size: int) -> None:
        """Write the outcome for a batch of `size` bytes into its part of the response."""
        if outcome.error is not ErrorCode.NONE:
            self._refuse(topic, answer, outcome.error, outcome.message)
            return
        usage = self._context.usage
        if topic.name in usage.written:  # spares a call for each batch
            usage.written[topic.name] += size
        else:
            usage.count(usage.written, topic.name, size)
        answer.error_code = 0
        answer.error_message = None
        answer.base_offset = outcome.base_offset
        answer.log_append_time = outcome.log_append_time
        answer.log_start_offset = outcome.log_start_offset

    def _refuse(
        self, topic: Topic | None, answer: _Part, code: ErrorCode, message: str | None
    ) -> None:
        answer.error_code = code.value
        answer.error_message = message
        self.failed = message or code.name
        if self._acks == NONE:  # otherwise it is counted with the response
            self._context.usage.count_error(code.value, self._context.received_us)
        if code is ErrorCode.KAFKA_STORAGE_ERROR:
            if self._context.api_version < STORAGE_ERROR_VERSION:
                answer.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER.value
        if code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            return
        if topic is not None and self._is_moving(topic, answer):
            self.expect()
            if not self._moving:
                self._late_us = self._services.reactor.now_us() + SUCCESSOR_WAIT_US
                self._leaders.until(self._late_us, guarded(self._context, self._check))
            self._moving.append((topic, answer))
        else:
            self._hint(topic, answer)

    def _is_moving(self, topic: Topic, answer: _Part) -> bool:
        """Return whether this broker seems to be handing over the partition's leadership.

        Its replica has refused the batch as not the leader, yet it is still the last known leader.
        """
        leader = self._services.leadership.current_leader(topic, answer.index)
        return leader is not None and leader.node == self._services.node_id

    def _check(self) -> None:
        """Finish the results in `_moving` whose new leader is known, or all at the deadline."""
        self._leaders.stop()
        late = self._services.reactor.now_us() >= self._late_us
        moving, self._moving = self._moving, []
        for topic, answer in moving:
            if not late and self._is_moving(topic, answer):
                self._moving.append((topic, answer))
            else:
                self._hint(topic, answer)
                self.arrived()
        if self._moving:
            self._leaders.until(self._late_us, guarded(self._context, self._check))

    def _hint(self, topic: Topic | None, answer: _Part) -> None:
        """Name the current leader in the result (KIP-951), if it is known and is another broker."""
        leader = self._services.leadership.current_leader(topic, answer.index)
        if leader is None or leader.node == self._services.node_id:
            return
        if self._context.api_version < LEADER_HINT_VERSION:
            return
        broker, address = self._services.leadership.reachable(leader.node, self._context.listener)
        if broker is None or address is None:
            return
        answer.current_leader = schema.LeaderIdAndEpoch(
            leader_id=leader.node, leader_epoch=leader.term
        )
        self._endpoints[leader.node] = schema.NodeEndpoint(
            node_id=leader.node,
            host=address.host,
            port=address.port,
            rack=broker.registration.rack,
        )

    def cancel(self) -> None:
        self._leaders.stop()
        self._deferred = None
        super().cancel()

    def finish(self, body: schema.ProduceResponse | None) -> schema.ProduceResponse | None:
        """Add the leaders' addresses last, as some become known while the response is pending.

        With acks=0 there is no `body`. Raise CloseConnection if a batch was refused then.
        """
        self._leaders.stop()
        while self._deferred:  # The request has timed out.
            late = self._deferred.popleft()
            error = KafkaError(ErrorCode(_OPEN_CODE), late.answer.error_message or "")
            self._refuse_batch(late.topic, late.topic.name, late.records, late.answer, error)
        if body is None:
            self.close_if_refused()
            return None
        body.node_endpoints = list(self._endpoints.values())
        return body

    def close_if_refused(self) -> None:
        """With acks=0 the client expects no response: only a closed connection makes it refresh its
        metadata."""
        if self.failed is not None:
            raise CloseConnection(f"a batch sent with acks=0 was refused: {self.failed}")


def handle(
    services: DataServices, context: RequestContext, request: schema.ProduceRequest
) -> Answer[schema.ProduceResponse | None]:
    """Append all batches, and respond when each has its outcome or at the timeout.

    With acks=0 there is no response.
    """
    acks = request.acks
    if not NONE <= acks <= LEADER and acks != ALL:
        code = ErrorCode.INVALID_REQUIRED_ACKS
        return refuse(context, request, KafkaError(code, f"acks is {acks}, not -1, 0 or 1"))
    name = request.transactional_id
    if name is not None:
        services.access.require(context, Operation.WRITE, transaction_resource(name))
    produce = _Produce(services, context, name, acks)
    try:
        topics = [produce.append_topic(wanted, acks) for wanted in request.topic_data]
    except Exception:
        produce.cancel()
        raise
    finally:  # otherwise the producer's next batches would wait behind these for ever
        if produce.transactional is not None:
            produce.transactional.ask()
    if produce.holds_back:
        steps = services.deferred_batches.append_all(
            services.reactor, produce.has_deferred, produce.append_deferred
        )
        run_part(context, produce, steps)
        if acks == NONE:
            return produce.start(None, services.timeouts, write_due_us(context, TIMEOUT_MS_MAX))
    if acks == NONE:
        produce.close_if_refused()
        return None
    when_us = write_due_us(context, request.timeout)
    return produce.start(schema.ProduceResponse(responses=topics), services.timeouts, when_us)


def _name_records(answer: _Part, error: KafkaError) -> None:
    if isinstance(error, RecordsRefused):
        answer.record_errors = [
            schema.BatchIndexAndErrorMessage(batch_index=at, batch_index_error_message=text)
            for at, text in error.records
        ]


def _follows_refused(code: ErrorCode, header: BatchHeader) -> KafkaError:
    return KafkaError(
        code,
        f"producer {header.producer_id}: the batch before sequence {header.base_sequence} was "
        "refused, and has to be sent again first",
    )


def accepted(
    replica: Replica,
    records: memoryview,
    checks: RecordChecks,
    now_ms: int,
    may_recompress: Callable[[], bool],
    header: BatchHeader | None = None,
    rules: TopicConfig | None = None,
) -> tuple[memoryview, BatchHeader]:
    """Validate a batch, and return it with its header in the form in which the topic stores it.

    Raise KafkaError if the topic refuses it. For a delay topic, `rules` are its settings combined
    with its target's limits.
    """
    header, rules = _checked(replica, records, header), rules or replica.config
    if rules is not replica.config and len(records) > rules.max_message_bytes:
        raise KafkaError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"the batch has {len(records)} bytes, but the delay topic {replica.topic} "
            f"accepts at most {rules.max_message_bytes}: a batch must fit the "
            "max.message.bytes of the topic that it is forwarded to, and be less than 8 MiB",
        )
    sent = records
    records, header = checks.check(sent, header, rules, now_ms)
    if records is not sent:
        header = _checked(replica, records)
    data, checks.data = checks.data, None
    if replica.config.compression_type != "producer" and may_recompress():
        anew = recompressed(records, header, replica.config, data)
        if anew is not None:
            records = memoryview(anew)
            header = _checked(replica, records)
    return records, header


def _rules_of(topic: Topic, replica: Replica) -> TopicConfig:
    """Return the settings against which a produced batch is validated.

    Raise KafkaError for a delay topic that is not open yet, as its target's rules are unknown. The
    append would refuse the batch too, but not if the topic opens while the batch waits.
    """
    if replica.delay_partition is not None:
        return replica.delay_partition.rules()
    if replica.config.kind is DELAY_TOPIC:
        check_writer(topic.name, DELAY_TOPIC, OPENING, PartitionWriter.PRODUCER)
    return replica.config


def _only_batch(records: memoryview | None, version: int) -> BatchHeader:
    """Return the batch's header, or raise KafkaError unless `records` is exactly one batch.

    As in Kafka, the errors are not retriable.
    """
    size = len(records) if records else 0
    if records is not None and size > MAGIC_AT and records[MAGIC_AT] != MAGIC:
        check_magic(records[MAGIC_AT])
    if records is None or size < HEADER_BYTES:
        text = f"records: {size} bytes are too few; send exactly one batch"
        raise KafkaError(ErrorCode.INVALID_RECORD, text)
    header = parse_header(records)
    if size != header.size >= HEADER_BYTES:
        raise KafkaError(
            ErrorCode.INVALID_RECORD,
            f"records: {size} bytes, but the first batch has {header.size}; "
            "send exactly one batch per partition",
        )
    if version < ZSTD_VERSION and header.codec == Codec.ZSTD:
        text = f"zstd needs version {ZSTD_VERSION} of Produce; the request has version {version}"
        raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, text)
    return header


def _checked(
    replica: Replica, records: memoryview, header: BatchHeader | None = None
) -> BatchHeader:
    """Check the batch's size, header and CRC, and return the header."""
    if len(records) > replica.max_message_bytes:
        raise KafkaError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"the batch has {len(records)} bytes; max.message.bytes of {replica.topic} is "
            f"{replica.max_message_bytes}",
        )
    header = header or parse_header(records)
    validate_batch(records, header)
    return header


def _readable(records: memoryview | None) -> BatchHeader | None:
    try:
        return parse_header(records) if records else None
    except KafkaError:
        return None


def refuse(
    context: RequestContext, request: schema.ProduceRequest, error: KafkaError
) -> schema.ProduceResponse:
    """Give every partition this error. With acks=0, close the connection instead."""
    if request.acks == NONE:
        context.usage.count_error(error.code.value, context.received_us)
        raise CloseConnection(f"a request with acks=0 was refused: {error.message}")
    return schema.ProduceResponse(
        responses=[
            schema.TopicProduceResponse(
                name=topic.name,
                topic_id=topic.topic_id,
                partition_responses=[
                    _Part(
                        index=part.index,
                        error_code=error.code.value,
                        base_offset=NO_OFFSET,
                        log_append_time=-1,
                        error_message=error.message,
                    )
                    for part in topic.partition_data
                ],
            )
            for topic in request.topic_data
        ]
    )
