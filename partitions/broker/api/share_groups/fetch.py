"""Handles ShareFetch (78), which stores the acknowledgements of a share group's member, and
acquires records for it.

The leader locks the records before the response is sent. If the client has disconnected meanwhile,
they are released with its session. The response is sent as soon as there are any records,
regardless of `min_bytes`, or as soon as the acknowledgements are durable, because a worker may be
waiting for that.
"""

from collections.abc import Callable
from functools import partial

from partitions.broker.api.data.fetch_wait import FetchWait
from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    FailedResponse,
    RequestContext,
    guarded,
)
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.share_groups.acknowledge import (
    TIMEOUT_US,
    acknowledge,
    check_member,
    fail,
    leader_of,
)
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.api.share_groups.sessions import (
    FINAL_EPOCH,
    FIRST_EPOCH,
    Name,
    ShareSession,
    TopicIdPartition,
)
from partitions.broker.coordinators.groups.share import isolation
from partitions.broker.coordinators.groups.share.leader import LedSharePartition
from partitions.broker.coordinators.groups.share.reading import ShareDemand
from partitions.broker.coordinators.groups.share.share_partition import IfIsolated, SharePartition
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import share_fetch
from raftlog.timeouts import Timeout, Timeouts

RECORD_LIMIT = 1
"""If a ShareFetch request has this value in `share_acquire_mode`, its `max_records` is a strict
limit on the number of records that it acquires."""
WAIT_MS_MAX = 300_000
RESPONSE_BYTES_MAX = 4 * 1024 * 1024
"""Limited because all records of a response are read and locked in one iteration of the loop."""
_Request = share_fetch.ShareFetchRequest
_Response = share_fetch.ShareFetchResponse
_Fetched = _Response | CancellablePending[_Response]
_Part = share_fetch.PartitionData
_Parts = list[tuple[TopicIdPartition, _Part]]


def handle(
    services: ShareServices, context: RequestContext, request: _Request
) -> Answer[_Response]:
    """Handle ShareFetch: store the acknowledgements first, then respond with records or wait for
    some."""
    name = check_member(services, context, request)
    _check(services, request)
    try:
        session = _session(services, context, request, name)
    except KafkaError as error:
        if error.code is not ErrorCode.SHARE_SESSION_LIMIT_REACHED:
            raise
        return _later(services, context, request, error)
    services.share_state_topic.ensure(lambda: None)
    is_last = request.share_session_epoch == FINAL_EPOCH
    fetch: Callable[[], _Fetched]
    if is_last or request.is_renew_ack:
        fetch = partial(_response, services, name, [], [])
    else:
        fetch = partial(_fetch, services, context, request, session)
    answer = _acknowledge(services, context, request, name, fetch)
    if is_last:
        services.share_sessions.end(session.name, services.share_groups)
    return answer


def _check(services: ShareServices, request: _Request) -> None:
    asked = sum(len(topic.partitions) for topic in request.topics)
    if asked > services.settings.fetch_partitions_max:
        text = (
            f"{asked} partitions in one ShareFetch; "
            f"{services.settings.fetch_partitions_max} at most"
        )
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    limits = request.max_wait, request.min_bytes, request.max_bytes, request.max_records
    if request.is_renew_ack and any(limits):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "with is_renew_ack, max_wait, min_bytes, max_bytes and max_records all have to be 0",
        )


def _wait_ms(request: _Request) -> int:
    return max(0, min(request.max_wait, WAIT_MS_MAX))


def _session(
    services: ShareServices, context: RequestContext, request: _Request, name: Name
) -> ShareSession:
    sessions, settings = services.share_sessions, services.settings
    if request.share_session_epoch == FIRST_EPOCH:
        if _acknowledged(request):
            text = "there is nothing to acknowledge at the start of a session"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text)
        session = sessions.begin(name, context.connection_id, settings.share_sessions_max)
    else:
        session = sessions.of(name, request.share_session_epoch)
    if request.share_session_epoch != FINAL_EPOCH:
        sessions.update(session, request, settings.fetch_partitions_max)
    return session


def _acknowledged(request: _Request) -> list[tuple[bytes, share_fetch.FetchPartition]]:
    """Return the request's partitions that carry acknowledgements, each with its topic id."""
    parts = [(topic.topic_id, part) for topic in request.topics for part in topic.partitions]
    return [each for each in parts if each[1].acknowledgement_batches]


def _later(
    services: ShareServices, context: RequestContext, request: _Request, error: KafkaError
) -> Answer[_Response]:
    """Respond to a ShareFetch with `error`, but only after the request's `max_wait`. The client
    retries without a backoff, so an immediate error would cause a busy loop."""
    gather: Gather[_Response] = Gather()
    gather.expect()
    until_us = context.received_us + 1000 * _wait_ms(request)
    return gather.start(refuse(context, request, error), services.timeouts, until_us)


# --- acknowledgements


class _Acknowledging(CancellablePending[_Response]):
    """The pending response to a ShareFetch that waits for its acknowledgements to be durable.

    New records are acquired only afterwards, so that the wait does not use up the time of their
    acquisition locks.
    """

    __slots__ = ("_fetch", "_missing", "_pending", "_results", "_timeout")

    def __init__(self, fetch: Callable[[], _Fetched]) -> None:
        super().__init__()
        self._fetch = fetch
        self._results: dict[TopicIdPartition, KafkaError | None] = {}
        self._missing = 0
        self._timeout: Timeout | None = None
        self._pending: CancellablePending[_Response] | None = None

    def expect(self, topic_partition: TopicIdPartition) -> None:
        """Wait until this partition's acknowledgements are stored.

        Their result is REQUEST_TIMED_OUT until `acknowledged` reports the real one.
        """
        text = "it is unknown whether the acknowledgements were stored"
        self._results[topic_partition] = KafkaError(ErrorCode.REQUEST_TIMED_OUT, text)
        self._missing += 1

    def acknowledged(self, topic_partition: TopicIdPartition, error: KafkaError | None) -> None:
        """Record whether storing the ShareFetch's acknowledgements for one partition succeeded.
        Once all partitions have a result, go on to fetch new records."""
        self._results[topic_partition] = error
        self._missing -= 1
        if not self._missing and self._timeout is not None:
            self._timeout.cancel()
            self._go_on()

    def begin(self, context: RequestContext, timeouts: Timeouts, until_us: int) -> None:
        """Wait until the ShareFetch's acknowledgements are stored, at most until `until_us`, and
        then fetch new records. Call this after `expect` was called for every partition."""
        if self._missing:
            self._timeout = timeouts.add(until_us, guarded(context, self._go_on))
        else:
            self._go_on()

    def _go_on(self) -> None:
        if self.done or self._pending is not None:
            return
        fetched = self._fetch()
        if isinstance(fetched, CancellablePending):
            self._pending = fetched
            fetched.then(self._end)
        else:
            self._end(fetched)

    def _end(self, body: _Response | FailedResponse) -> None:
        if isinstance(body, FailedResponse):
            self.resolve(body)
        else:
            self.resolve_with(lambda: self._with_results(body))

    def _with_results(self, body: _Response) -> _Response:
        parts = {
            (topic.topic_id, part.partition_index): part
            for topic in body.responses
            for part in topic.partitions
        }
        for topic_partition, error in self._results.items():
            part = parts.get(topic_partition)
            if part is None:
                part = parts[topic_partition] = _part(topic_partition[1])
            if error is not None:
                part.acknowledge_error_code = error.code.value
                part.acknowledge_error_message = error.message
        body.responses = _by_topic(list(parts.items()))
        return body

    def cancel(self) -> None:
        """Stop waiting, because the client has disconnected. Its acknowledgements are stored
        anyway."""
        self.done = True
        if self._timeout is not None:
            self._timeout.cancel()
        if self._pending is not None:
            self._pending.cancel()


def _acknowledge(
    services: ShareServices,
    context: RequestContext,
    request: _Request,
    name: Name,
    fetch: Callable[[], _Fetched],
) -> Answer[_Response]:
    """Store the acknowledgements that a ShareFetch carries, and then call `fetch` to acquire new
    records. Return the response of `fetch`, with each partition's acknowledgement result added."""
    parts = _acknowledged(request)
    if not parts:
        return fetch()
    answer = _Acknowledging(fetch)
    for topic_id, part in parts:
        topic_partition = topic_id, part.partition_index
        answer.expect(topic_partition)
        done = partial(answer.acknowledged, topic_partition)
        acknowledge(services, context, name, request.is_renew_ack, topic_id, part, done)
    answer.begin(context, services.timeouts, context.received_us + TIMEOUT_US)
    return answer


# --- records


class _Target:
    """One partition of a ShareFetch: its leader replica and delivery state, or an error."""

    __slots__ = ("error", "led", "replica", "topic_partition")

    def __init__(self, topic_partition: TopicIdPartition) -> None:
        self.topic_partition = topic_partition
        self.replica: Replica | None = None
        self.led: LedSharePartition | None = None
        self.error: KafkaError | None = None

    @property
    def window(self) -> SharePartition | None:
        """The share group's delivery state for this partition; None if it cannot be read now."""
        led = self.led
        return None if self.error or led is None or led.closed is not None else led.partition


class SharePlan:
    """A ShareFetch resolved into its session's partitions, which a long poll reads repeatedly."""

    def __init__(
        self,
        services: ShareServices,
        context: RequestContext,
        request: _Request,
        session: ShareSession,
    ) -> None:
        self._services = services
        self._context = context
        self.address = context.peer.rpartition(":")[0]
        self._name = session.name
        self._group_id, self._member_id = session.name
        most = min(services.settings.fetch_max_bytes, RESPONSE_BYTES_MAX)
        self._max_bytes = max(0, min(request.max_bytes, most))
        self._max_records = max(0, request.max_records)
        self._exactly = request.share_acquire_mode == RECORD_LIMIT
        partitions = list(session.partitions)
        first = session.epoch % len(partitions) if partitions else 0
        self.targets = [
            _Target(topic_partition) for topic_partition in partitions[first:] + partitions[:first]
        ]
        """In the order of reading, which rotates with the session epoch so that each partition is
        sometimes first."""
        self.refresh()

    def refresh(self) -> None:
        """Look up the leader replica of each partition of the ShareFetch again, and check the
        client's permissions, since both may have changed during a long poll."""
        for target in self.targets:
            if target.error is not None:
                continue
            try:
                target.replica = leader_of(self._services, self._context, *target.topic_partition)
                if target.led is None or target.led.closed is None:
                    target.led = self._services.share_groups.obtain(self._group_id, target.replica)
            except KafkaError as error:
                target.error = error.with_traceback(None)

    def watch(self, changed: Callable[[], None]) -> list[Callable[[], None]]:
        """Call `changed` once, when a partition of the ShareFetch may have new records, or earlier
        records may be available for delivery again. Return the functions that unregister the
        callback."""
        found: list[Callable[[], None]] = []
        for target in self.targets:
            if target.replica is not None and target.led is not None:
                found += (target.replica.watch(changed), target.led.watch(changed))
        return found

    def doubtful(self, now_us: int) -> list[Replica]:
        """Return the replicas whose leadership a majority must confirm before the response: always
        none, since a ShareFetch does not need that.

        At worst, a deposed leader delivers records that other members get too. It cannot commit
        their acknowledgements, so those fail as they should.
        """
        return []

    def refuse(self, groups: set[int]) -> None:
        """Do nothing. A long poll calls this for the partitions whose leadership could not be
        confirmed, but a ShareFetch never asks for a confirmation."""

    def read(self) -> tuple[_Parts, int, bool]:
        """Read records from the ShareFetch's partitions, and acquire (lock) them for the member.
        Return the results of the partitions that have records or an error, the records' total size
        in bytes, and whether any partition has an error."""
        answers: _Parts = []
        total, left, failed = 0, self._max_records, False
        bytes_left = min(self._max_bytes, self._services.response_budget.available(self.address))
        targets, how = self._admitted()
        for target in targets:
            first = not total and bytes_left > 0
            part, count = self._read(target, bytes_left - total, left, how, first=first)
            if part is not None:
                answers.append((target.topic_partition, part))
                total += len(part.records or b"")
                left -= count
                failed = failed or bool(part.error_code)
            if count and how is IfIsolated.TAKE:
                how = None  # The record may be isolated. If not, the member asks again.
        return answers, total, failed

    def _admitted(self) -> tuple[list[_Target], IfIsolated | None]:
        """Return the ShareFetch's partitions in the order in which to read them, and what to do on
        reaching a record that must be delivered in isolation, that is, without other records.

        The second value is None if the member must get no records now. If the member may take an
        isolated record, the partitions whose next record is one come first.
        """
        windows = {each: window for each in self.targets if (window := each.window) is not None}
        how = isolation.admitted(self._member_id, list(windows.values()))
        if how is not IfIsolated.TAKE:
            return self.targets, how
        urgent = {each for each, window in windows.items() if window.next_is_isolated}
        return sorted(self.targets, key=lambda each: each not in urgent), how

    def _read(
        self, target: _Target, bytes_left: int, records: int, how: IfIsolated | None, *, first: bool
    ) -> tuple[_Part | None, int]:
        error = target.error
        if error is None and target.led is not None and target.led.closed is not None:
            error = KafkaError(target.led.closed, "the state of the share group is not available")
        if error is not None:
            return self._failed(target, error), 0
        if how is None or records <= 0 or not (first or bytes_left > 0) or target.led is None:
            return None, 0
        wanted = ShareDemand(max(0, bytes_left), records, self._exactly, first, how)
        try:
            data, acquired = target.led.deliver(self._member_id, wanted)
        except KafkaError as broken:
            return self._failed(target, broken), 0
        if not acquired:
            return None, 0
        part = _part(target.topic_partition[1])
        part.records = data
        part.acquired_records = [
            share_fetch.AcquiredRecords(first_offset=a, last_offset=b, delivery_count=n)
            for a, b, n in acquired
        ]
        if (window := target.window) is not None and window.isolates(self._member_id):
            part.is_isolated = True
        return part, sum(last + 1 - first for first, last, _ in acquired)

    def _failed(self, target: _Target, error: KafkaError) -> _Part:
        part = _part(target.topic_partition[1])
        fail(self._services, target.topic_partition[0], part, error)
        return part

    def body(self, answers: _Parts) -> _Response:
        """Build the ShareFetch response, which lists only the partitions that have records or an
        error."""
        usage, sizes = self._context.usage, {at: len(part.records or b"") for at, part in answers}
        for target in self.targets:
            if target.replica is not None:
                usage.count(usage.read, target.replica.topic, sizes.get(target.topic_partition, 0))
        nodes = dict.fromkeys([part.current_leader.leader_id for _, part in answers])
        leadership, listener = self._services.leadership, self._context.listener
        found = leadership.node_endpoints(share_fetch.NodeEndpoint, listener, nodes)
        return _response(self._services, self._name, answers, found)


def _fetch(
    services: ShareServices, context: RequestContext, request: _Request, session: ShareSession
) -> _Fetched:
    plan = SharePlan(services, context, request, session)
    address = plan.address
    is_short = services.poll_budget.is_short(address) or _acknowledged(request)
    wait_ms = 0 if is_short or not request.max_records else _wait_ms(request)
    until_us = context.received_us + 1000 * wait_ms
    if services.readers.budget.is_over:
        wait = FetchWait(services, context, plan, 1, until_us, address)
        wait.check_in_turn()
        return wait
    answers, total, failed = plan.read()
    if total or failed or not wait_ms:
        return plan.body(answers)
    return FetchWait(services, context, plan, 1, until_us, address)


def _part(number: int) -> _Part:
    return _Part(
        partition_index=number,
        current_leader=share_fetch.LeaderIdAndEpoch(leader_id=-1, leader_epoch=-1),
        records=b"",
    )


def _by_topic(parts: _Parts) -> list[share_fetch.ShareFetchableTopicResponse]:
    topics: dict[bytes, list[_Part]] = {}
    for (topic_id, _), part in parts:
        topics.setdefault(topic_id, []).append(part)
    make = share_fetch.ShareFetchableTopicResponse
    return [make(topic_id=topic_id, partitions=found) for topic_id, found in topics.items()]


def _response(
    services: ShareServices, name: Name, answers: _Parts, nodes: list[share_fetch.NodeEndpoint]
) -> _Response:
    lock_us = services.share_groups.rules(name[0]).limits.lock_us
    return _Response(
        acquisition_lock_timeout=lock_us // 1000,
        responses=_by_topic(answers),
        node_endpoints=nodes,
    )


def refuse(context: RequestContext, request: _Request, error: KafkaError) -> _Response:
    """Build a ShareFetch response that has only this top-level error."""
    return _Response(error_code=error.code.value, error_message=error.message)
