"""Runs an admin request on the leader of a partition of a delay topic (a topic that holds records
until they are due). The request may have to wait there for the disk, for a Raft commit, or for
records that are being delivered."""

from collections.abc import Callable, Coroutine, Sized
from typing import Any, Final, Protocol

from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import DELAY_TOPIC_STATE, require_level
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.delays.replicas import DelayPartition
from partitions.broker.replicas.offline import read_error, storage_error
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog import tasks
from raftlog.errors import CorruptLog, ReadFailed

RECORDS_MAX: Final = 1000
"""One admin request about a delay topic (a topic that holds records until they are due) lists or
changes at most this many records."""
TIMEOUT_US: Final = 20_000_000
DELIVERY_WAIT_US: Final = 5_000_000
"""An admin request about a delay topic, such as a cancellation, waits this long to learn whether a
record that is already being sent to the target topic has arrived there."""
_LOOK_AGAIN_US: Final = 10_000


class _Response(Protocol):
    error_code: int
    error_message: str | None


def check_count(field: str, items: Sized, limit: int = RECORDS_MAX) -> None:
    """Raise INVALID_REQUEST if `items`, the list in the request's field named `field`, is longer
    than `limit`."""
    if len(items) > limit:
        text = f"{field}: {len(items)} are given, at most {limit} are allowed"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)


def _fail(body: _Response, error: KafkaError) -> None:
    body.error_code, body.error_message = error.code.value, error.message


class DelayRequest:
    """One admin request about a partition of a delay topic.

    The constructor raises KafkaError unless this broker leads the partition, and the topic is a
    delay topic. The request also fails if the leadership changes while it runs.
    """

    def __init__(
        self, services: AdminServices, context: RequestContext, topic: str, partition: int
    ) -> None:
        replica = services.leadership.leading_replica(services.image().topic(topic), partition)
        if not isinstance(replica.delay_partition, DelayPartition):
            if replica.config.delay_target_topic:
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{topic} is being opened")
            text = f"{topic} is not a delay topic: it has no delay.target.topic"
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, text)
        self.delay_partition = replica.delay_partition
        self.delivery = replica.delay_partition.leading()
        self.state = self.delivery.state
        self._services = services
        self._context = context
        self._answer = Gather[Any]()

    def require_new_formats(self, what: str) -> None:
        """Raise UNSUPPORTED_VERSION if the cluster's feature level (`quorate.version`) is below 9,
        which introduced the current formats of a delay topic's state.

        `what` names the requested feature for the error message, such as "copies of delay topics".
        """
        try:
            require_level(self._services.image(), DELAY_TOPIC_STATE, what)
        except MetadataError as error:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, error.message) from None

    def answer[R: _Response](self, body: R, work: Coroutine[object, None, None]) -> Answer[R]:
        """Start the coroutine `work`, which fills in the response `body`, and return the possibly
        pending response. It is sent when `work` returns or raises an error, or when the request
        times out."""
        body.error_code = ErrorCode.REQUEST_TIMED_OUT.value
        run_part(self._context, self._answer, self._fill(body, work))
        due_us = self._context.received_us + TIMEOUT_US
        return self._answer.start(body, self._services.timeouts, due_us)

    async def _fill(self, body: _Response, work: Coroutine[object, None, None]) -> None:
        try:
            await work
        except CorruptLog as damage:
            replica = self.delay_partition.replica
            replica.group_handle.take_offline(str(damage))
            _fail(body, storage_error(replica.topic, replica.partition))
        except ReadFailed as failure:
            _fail(body, read_error(failure))
        except KafkaError as error:
            _fail(body, error)
        else:
            body.error_code = ErrorCode.NONE.value

    def _check(self) -> None:
        self.state.check_current()
        if self._answer.done:
            raise KafkaError(
                ErrorCode.REQUEST_TIMED_OUT, "the request has timed out or was cancelled"
            )

    async def read[T](self, read: Callable[[], T]) -> T:
        """Call `read`, and repeat the call until it returns without having to wait for the disk."""

        async def attempt() -> T:
            self._check()
            return read()

        return await tasks.unblocked(attempt)

    async def pause(self, duration_us: int = 0) -> None:
        """Sleep for `duration_us`, so that the event loop can run other work. Then raise KafkaError
        if the request has timed out, or the partition's leadership has changed."""
        await tasks.sleep(self._services.reactor, duration_us)
        self._check()

    async def until_settled(self, on_their_way: Callable[[], Sized]) -> None:
        """Wait until none of the delayed records that this admin request concerns is still being
        sent from the delay topic to the topic that receives them when they are due.

        `on_their_way` returns the records still in flight. REQUEST_TIMED_OUT is raised if their
        number stays the same for `DELIVERY_WAIT_US`.
        """
        reactor, count, due_us = self._services.reactor, 0, 0
        while left := len(await self.read(on_their_way)):
            if left != count:
                count, due_us = left, reactor.now_us() + DELIVERY_WAIT_US
            if reactor.now_us() >= due_us:
                raise KafkaError(
                    ErrorCode.REQUEST_TIMED_OUT,
                    f"{left} of the records are in flight, and the target topic has not "
                    "confirmed or refused them yet: try again later",
                )
            await self.pause(_LOOK_AGAIN_US)

    def audit(self, count: int) -> None:
        """Record in the audit log that the request has changed `count` records."""
        replica = self.delay_partition.replica
        subject = f"topic:{replica.topic} partition:{replica.partition} records:{count}"
        self._services.access.audit.changed(self._context, [(subject, ErrorCode.NONE.name)])
