"""Handles ElectLeaders (43), which transfers leaderships to preferred replicas. Any broker accepts
it.

The preferred replica of a partition is the first of its assignment. The partition's current leader
transfers the leadership (`partitions.broker.replicas.leadership_transfers`), and the result is
success once this broker knows that the preferred replica leads. A partition without a leader elects
one by itself as soon as a majority of its replicas is up. Unclean elections are refused: they would
let a replica of a minority lead, which only an operator may decide, on a stopped broker.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from metadata.cluster.image import Partition, Topic
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.controller_calls import fail
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX, Gather
from partitions.broker.api.framework.leader_watch import LeaderWatch
from partitions.broker.replicas.leadership_transfers import (
    MOVES_PER_CALL_MAX,
    Begun,
    LeadershipTransfer,
)
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import elect_leaders as schema

PREFERRED, UNCLEAN = 0, 1
TRANSFER_US = 5_000_000
"""A leadership transfer that takes longer than this counts as failed."""
UNCLEAN_REFUSED = (
    "the partition has no leader, and cannot elect one without a majority of its replicas: start "
    "their brokers, or, if they are lost for good, see `quorate cluster recover`"
)


class _Election(NamedTuple):
    """One partition's planned leadership transfer, and its part of the response."""

    answer: schema.PartitionResult
    group: int
    before: int
    """The broker that leads before the transfer."""
    preferred: int


class _Transfers(Gather[schema.ElectLeadersResponse]):
    """A pending response that asks the leaders to hand over, and waits to learn who leads then."""

    __slots__ = ("_begun", "_context", "_leaders", "_services")

    def __init__(self, services: AdminServices, context: RequestContext) -> None:
        super().__init__()
        self._context = context
        self._services = services
        self._begun: dict[int, tuple[_Election, int]] = {}
        """Transfers in progress, each with its deadline in microseconds, by Raft group."""
        self._leaders = LeaderWatch(services.reactor, services.partitions)

    def ask(self, leader: int, elections: list[_Election]) -> None:
        """Ask the broker `leader` to transfer the leadership of each partition in `elections`."""
        moves = [LeadershipTransfer(each.group, each.preferred) for each in elections]
        asked = guarded(self._context, lambda begun: self._asked(elections, begun))
        self._services.partitions.hand_over(leader, moves, asked)

    def _asked(self, elections: list[_Election], begun: Begun) -> None:
        due = self._services.reactor.now_us() + TRANSFER_US
        for election, refusal in zip(elections, begun, strict=True):
            if refusal is None:
                self._begun[election.group] = (election, due)
            else:
                self._settle(election, refusal.error, refusal.message)
        self._check()

    def _check(self) -> None:
        """Write the result of each finished leadership transfer into the ElectLeaders response. If
        some are unfinished, arrange to be called again when a partition's leader changes."""
        self._leaders.stop()
        if self.done:
            return
        now = self._services.reactor.now_us()
        for group, (election, due) in list(self._begun.items()):
            leader = self._services.partitions.leader(group)
            node = None if leader is None else leader.node
            if node == election.preferred:
                del self._begun[group]
                self._settle(election, ErrorCode.NONE, None)
            elif node not in (None, election.before) or now >= due:
                del self._begun[group]
                outcome = "no leader is known" if node is None else f"node {node} leads"
                text = f"the replica on node {election.preferred} did not win; {outcome}"
                self._settle(election, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, text)
        if self._begun:
            # The dict is in order of insertion, so its first deadline is the earliest.
            _, due = next(iter(self._begun.values()))
            self._leaders.until(due, guarded(self._context, self._check))

    def cancel(self) -> None:
        """Stop watching the leaders, because the client has disconnected."""
        self._leaders.stop()
        super().cancel()

    def finish(self, body: schema.ElectLeadersResponse) -> schema.ElectLeadersResponse:
        """Return the ElectLeaders response and stop watching for changes of leaders, once all
        leadership transfers have finished or the request has timed out."""
        self._leaders.stop()
        return body

    def _settle(self, election: _Election, code: ErrorCode, message: str | None) -> None:
        if not self.done:
            fail(election.answer, code, message)
            self.arrived()


def handle(
    services: AdminServices, context: RequestContext, request: schema.ElectLeadersRequest
) -> Answer[schema.ElectLeadersResponse]:
    """Elect leaders for the named partitions, or for all that need an election if the list is
    null."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    kind = request.election_type
    if kind not in (PREFERRED, UNCLEAN):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"election_type {kind} is neither preferred (0) nor unclean (1)",
        )
    work = _ElectionRequest(services, kind)
    named = request.topic_partitions
    results = work.all() if named is None else [work.topic(t.topic, t.partitions) for t in named]
    asked = ["all"] if named is None else [topic.topic for topic in named]
    services.access.audit.changed(context, [(f"leaders:{topic}", "STARTED") for topic in asked])
    body = schema.ElectLeadersResponse(error_code=0, replica_election_results=results)
    return work.start(context, body, context.received_us + _timeout_us(request.timeout))


def _timeout_us(timeout_ms: int) -> int:
    return max(0, min(timeout_ms, TIMEOUT_MS_MAX)) * 1000


class _ElectionRequest:
    """Sorts a request's partitions into those with an immediate result and those to transfer.

    The result is immediate if no election is needed or possible. `start` begins the transfers.
    """

    def __init__(self, services: AdminServices, kind: int) -> None:
        self._services = services
        self._kind = kind
        self._image = services.image()
        self._live = services.leadership.live_replicas()
        self._open: list[_Election] = []
        self._seen: set[int] = set()

    def all(self) -> list[schema.ReplicaElectionResult]:
        """Return the results for all partitions of the cluster that need an election."""
        names = sorted(self._image.topic_ids)
        results = [self.topic(name, None) for name in names]
        return [result for result in results if result.partition_result]

    def topic(self, name: str, numbers: Iterable[int] | None) -> schema.ReplicaElectionResult:
        """Return the result for one topic. `numbers=None` means all its partitions that need an
        election."""
        topic = self._image.topic(name)
        if numbers is None:
            numbers = range(0 if topic is None else len(topic.partitions))
            answers = [self._answer(topic, number) for number in numbers]
            needless = ErrorCode.ELECTION_NOT_NEEDED.value
            answers = [answer for answer in answers if answer.error_code != needless]
        else:
            answers = [self._answer(topic, number) for number in numbers]
        return schema.ReplicaElectionResult(topic=name, partition_result=answers)

    def _answer(self, topic: Topic | None, number: int) -> schema.PartitionResult:
        answer = _result(
            number, ErrorCode.REQUEST_TIMED_OUT, "the leadership has not moved in time"
        )
        try:
            if topic is None or not 0 <= number < len(topic.partitions):
                raise KafkaError(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "there is no such topic or partition"
                )
            self._open.append(self._election(answer, topic.partitions[number]))
        except KafkaError as error:
            fail(answer, error.code, error.message)
        return answer

    def _election(self, answer: schema.PartitionResult, partition: Partition) -> _Election:
        """Plan the transfer of the partition's leadership to its preferred replica, or raise
        KafkaError if no transfer is needed or possible."""
        if partition.group in self._seen:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "the partition is duplicated")
        self._seen.add(partition.group)
        state = self._services.leadership.partition_state(self._live, partition)
        preferred = partition.replicas[0].node
        leader = state.leader
        if leader is not None and (self._kind == UNCLEAN or leader.node == preferred):
            raise KafkaError(
                ErrorCode.ELECTION_NOT_NEEDED,
                f"no election is needed: node {leader.node} leads the partition",
            )
        if self._kind == UNCLEAN:
            raise KafkaError(ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, UNCLEAN_REFUSED)
        if leader is None:
            text = "the partition has no leader: a majority of its replicas must be online"
            raise KafkaError(ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, text)
        if preferred in state.offline:
            text = f"the replica on node {preferred} is offline, or its broker is down"
            raise KafkaError(ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, text)
        return _Election(answer, partition.group, leader.node, preferred)

    def start(
        self, context: RequestContext, body: schema.ElectLeadersResponse, due_us: int
    ) -> Answer[schema.ElectLeadersResponse]:
        """Ask each partition's current leader to transfer the leadership to the preferred replica,
        and return the response, which is pending until all transfers finish or `due_us` passes.

        The transfers for one broker are sent together, in calls of limited size.
        """
        transfers = _Transfers(self._services, context)
        by_leader: dict[int, list[_Election]] = {}
        for election in self._open:
            transfers.expect()
            by_leader.setdefault(election.before, []).append(election)
        answer = transfers.start(body, self._services.timeouts, due_us)
        for leader, elections in by_leader.items():
            for part in _parts(elections):
                transfers.ask(leader, part)
        return answer


def _parts(elections: list[_Election]) -> Iterator[list[_Election]]:
    for first in range(0, len(elections), MOVES_PER_CALL_MAX):
        yield elections[first : first + MOVES_PER_CALL_MAX]


def _result(number: int, code: ErrorCode, message: str | None) -> schema.PartitionResult:
    return schema.PartitionResult(partition_id=number, error_code=code.value, error_message=message)


def refuse(
    context: RequestContext, request: schema.ElectLeadersRequest, error: KafkaError
) -> schema.ElectLeadersResponse:
    """Build a response that has this error in every named partition and, from version 1, at the top
    level."""
    return schema.ElectLeadersResponse(
        error_code=error.code.value,
        replica_election_results=[
            schema.ReplicaElectionResult(
                topic=topic.topic,
                partition_result=[_result(n, error.code, error.message) for n in topic.partitions],
            )
            for topic in request.topic_partitions or ()
        ],
    )
