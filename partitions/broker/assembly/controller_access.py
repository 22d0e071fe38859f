"""Lets request handlers call the controller, and hands out producer ids."""

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from metadata.cluster.decisions.quotas import NAME_CHARACTERS_MAX
from metadata.cluster.quorum.client import NOT_CONTROLLER, BrokerLifecycle, ControllerClient
from metadata.cluster.quorum.controller_operations import (
    ALLOT_PRODUCER_IDS,
    BLOCK,
    ITEMS_MAX,
    OUTCOMES,
)
from metadata.cluster.quorum.description import DESCRIBE_QUORUM, QUORUM
from metadata.cluster.quorum.visibility import TopicVisibility
from metadata.rpc import TEXT, UNREACHABLE, UNSUPPORTED, OnAnswer, Rpc, RpcAnswer
from partitions.broker.api.framework.services import (
    ControllerReply,
    ItemOutcome,
    OnAllowed,
    ProducerIdReply,
    QuorumReply,
)
from partitions.broker.security.quotas import ClientQuotas
from partitions.protocol.errors import ErrorCode
from raftlog.boundary import boundary_of
from raftlog.cbor_schema import BOOL, Int, Items, tuple_of
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

CALL_TIMEOUT_US = 30_000_000
QUESTION_TIMEOUT_US = 5_000_000
"""Read-only calls to the controller time out this soon, because the caller can retry, and should
learn of a lost quorum early."""
LEADERS_WAIT_US = 5_000_000
"""Creating a topic waits this long for its first leaders, if no client's request sets a
deadline."""
WAITING_FOR_IDS_MAX = 10_000
FORMER_CONTROLLER = (
    "the controller runs an earlier release, which cannot do this: upgrade all brokers first"
)


USE_MUTATIONS = "use_mutation_quota"
"""Charges created or deleted partitions to a client's mutation quota on the controller. Takes
[user, client id, partitions of each topic, strict], and returns how many topics are allowed and how
long to throttle the client."""
ALLOWED = tuple_of(topics=Int(0), wait_us=Int(0))


def serve_mutations(
    rpc: Rpc, reactor: Reactor, quotas: ClientQuotas, is_controller: Callable[[], bool]
) -> None:
    """Register the handler with which the controller counts the partitions that clients of all
    brokers create and delete."""

    def use(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        if not is_controller():
            on_answer(RpcAnswer(error=NOT_CONTROLLER))
            return
        user, client_id, counts, strict = arguments
        now_us = reactor.now_us()
        allowed = quotas.mutate(user, client_id, counts, strict=strict, now_us=now_us)
        on_answer(RpcAnswer(list(allowed)))

    wanted = tuple_of(user=TEXT, client_id=TEXT, counts=Items(Int(0), ITEMS_MAX), strict=BOOL)
    rpc.serve(USE_MUTATIONS, wanted, use)


class ControllerAccess:
    """Lets this broker's Kafka request handlers call the controller, for example to create topics.
    It implements `partitions.broker.api.framework.services.ControllerRequests`."""

    def __init__(
        self,
        reactor: Reactor,
        client: ControllerClient,
        life: BrokerLifecycle,
        visibility: TopicVisibility,
        node_id: int,
        quotas: ClientQuotas,
    ) -> None:
        self._quotas = quotas
        self._reactor = reactor
        self._client = client
        self._visibility = visibility
        self._producer_ids = ProducerIds(client, life, node_id)

    def node(self) -> int | None:
        """Return the controller's broker id, or None if it is unknown."""
        return self._client.controller()

    def is_metadata_behind(self) -> bool:
        """Return whether the controller has named metadata that this broker has yet to apply."""
        return self._client.is_behind()

    def electing(self) -> Collection[str]:
        """Return the names of the new topics whose first leaders this broker does not know yet."""
        return self._visibility.electing()

    def call(
        self,
        operation: str,
        arguments: Mapping[str, Any],
        on_done: Callable[[ControllerReply], None],
        due_us: int | None = None,
    ) -> None:
        """Forward an admin operation to the controller, and call `on_done` once this broker's copy
        of the metadata reflects the result.

        If the operation creates partitions, also wait until every live broker knows their leaders:
        clients use a new topic at once, through any broker, and not all of them retry. That wait
        takes at most half of the time from the controller's answer to `due_us`, because the
        client's timeout started earlier, and it must still receive the response.
        """

        def answered(answer: RpcAnswer) -> None:
            if answer.error is not None:
                text = FORMER_CONTROLLER if answer.error == UNSUPPORTED else answer.message
                on_done(ControllerReply(_code(answer.error), text))
                return
            position, outcomes = answer.value
            if len(outcomes) != len(arguments["items"]):
                text = f"the controller answered {len(outcomes)} items of {len(arguments['items'])}"
                on_done(ControllerReply(ErrorCode.UNKNOWN_SERVER_ERROR, text))
                return
            items = tuple(
                [ItemOutcome(_code(error), text, values) for error, text, values in outcomes]
            )
            reply = ControllerReply(ErrorCode.NONE, None, items)
            grown = [item.values["topic_id"] for item in items if "topic_id" in item.values]
            if grown and not arguments.get("validate_only"):
                now_us = self._reactor.now_us()
                due = now_us + LEADERS_WAIT_US if due_us is None else (now_us + due_us) // 2
                self._visibility.when_everywhere(position, grown, due, lambda: on_done(reply))
            else:
                # the call has succeeded, even if this broker's image lags behind
                self._client.when_covered(position, lambda covered: on_done(reply))

        def contained(answer: RpcAnswer) -> None:
            if not boundary_of(self._reactor).run(f"call {operation}", answered, answer):
                text = "the controller's answer could not be used; see the broker's log"
                on_done(ControllerReply(ErrorCode.REQUEST_TIMED_OUT, text))

        self._client.call(
            operation, dict(arguments), contained, timeout_us=CALL_TIMEOUT_US, answer=OUTCOMES
        )

    def use_mutations(
        self, user: str, client_id: str, counts: Sequence[int], strict: bool, on_done: OnAllowed
    ) -> None:
        """Charge a request that creates or deletes partitions to the client's controller mutation
        quota (KIP-599). `counts` has the number of partitions for each topic, and `on_done` gets
        how many of these topics are allowed.

        The controller counts for the whole cluster, but this broker throttles the client.
        """

        def answered(answer: RpcAnswer) -> None:
            if answer.error is not None:
                on_done(len(counts))  # the request itself goes to the controller, too
                return
            allowed, wait_us = answer.value
            now_us = self._reactor.now_us()
            limits = self._quotas.of(user, client_id, now_us)
            if wait_us and limits is not None and limits.mutations is not None:
                limits.mutations.owe(now_us + wait_us)
            on_done(allowed)

        arguments = [user, client_id[:NAME_CHARACTERS_MAX], list(counts), strict]
        self._client.call(
            USE_MUTATIONS, arguments, answered, timeout_us=QUESTION_TIMEOUT_US, answer=ALLOWED
        )

    def allocate_producer_id(self, on_done: Callable[[ProducerIdReply], None]) -> None:
        """Pass a new producer id, or a retriable error, to `on_done`."""
        self._producer_ids.take(on_done)

    def describe_quorum(self, on_done: Callable[[QuorumReply], None]) -> None:
        """Ask the controller for the state of the metadata quorum, and pass it to `on_done`."""

        def answered(answer: RpcAnswer) -> None:
            if answer.error is not None:
                on_done(QuorumReply(_code(answer.error), answer.message))
            else:
                on_done(QuorumReply(ErrorCode.NONE, None, answer.value))

        self._client.call(
            DESCRIBE_QUORUM, [], answered, timeout_us=QUESTION_TIMEOUT_US, answer=QUORUM
        )


class ProducerIds:
    """Allocates producer ids from blocks that the controller assigns."""

    def __init__(self, client: ControllerClient, life: BrokerLifecycle, node_id: int) -> None:
        self._client = client
        self._life = life
        self._node_id = node_id
        self._next = 0
        self._end = 0
        self._waiting: deque[Callable[[ProducerIdReply], None]] = deque()

    def take(self, on_done: Callable[[ProducerIdReply], None]) -> None:
        """Pass a new producer id to `on_done`: at once if this broker's block has one left, and
        otherwise when the controller has assigned the next block."""
        if self._next < self._end:
            self._next += 1
            on_done(ProducerIdReply(ErrorCode.NONE, self._next - 1))
        elif self._life.epoch is None or len(self._waiting) >= WAITING_FOR_IDS_MAX:
            on_done(ProducerIdReply(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
        else:
            self._waiting.append(on_done)
            if len(self._waiting) == 1:
                self._ask()

    def _ask(self) -> None:
        arguments = [self._node_id, self._life.epoch]
        self._client.call(
            ALLOT_PRODUCER_IDS, arguments, self._allotted, timeout_us=CALL_TIMEOUT_US, answer=BLOCK
        )

    def _allotted(self, answer: RpcAnswer) -> None:
        waiting, self._waiting = self._waiting, deque()
        if answer.error is not None:
            for on_done in waiting:
                on_done(ProducerIdReply(ErrorCode.COORDINATOR_NOT_AVAILABLE))
            return
        first, count = answer.value
        self._next, self._end = first, first + count
        for on_done in waiting:
            self.take(on_done)


def _code(name: str | None) -> ErrorCode:
    """Return Kafka's error code for the name of an error in another broker's answer."""
    if name is None:
        return ErrorCode.NONE
    if name == UNREACHABLE:
        return ErrorCode.REQUEST_TIMED_OUT
    return ErrorCode.__members__.get(name, ErrorCode.UNKNOWN_SERVER_ERROR)
