"""A broker's client of the controller. It forwards operations, registers, and sends heartbeats."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from metadata.cluster.feature_levels import FEATURES
from metadata.cluster.quorum.controller_operations import (
    EPOCH,
    HEARTBEAT,
    REGISTER_FEATURES,
)
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.records import AdvertisedListener
from metadata.rpc import TEXT, UNREACHABLE, UNREADABLE, OnAnswer, Rpc, RpcAnswer
from raftlog.boundary import boundary_of
from raftlog.cbor_schema import ANYTHING, BOOL, CborSchema, Int, tuple_of
from raftlog.errors import PeerFault
from raftlog.logs import get_logger
from raftlog.ready import SoftState
from raftlog.seams import Reactor, Timer
from raftlog.types import ReplicaId

log = get_logger()

RETRY_US = 50_000
COVERED_US = 5_000_000
NOT_CONTROLLER = "NOT_CONTROLLER"
"""The error of a broker that is not the controller. Nothing was done, so a retry is safe."""

PASS_ON = "ask_controller"
"""Asks a broker to forward `[operation, arguments, timeout in us]` to the controller.

So a broken link to the controller has no effect while a third broker reaches both sides.
"""
PASS_ON_AFTER_US = 1_000_000
"""After this long without a controller, operations go through another broker. An election takes
less."""
PASS_ON_AGAIN_US = 250_000
PASS_ON_US_MAX = 60_000_000
_FORWARDED = tuple_of(operation=TEXT, arguments=ANYTHING, timeout_us=Int())


@dataclass(frozen=True, slots=True)
class Registration:
    """What a broker tells the controller about itself when it registers."""

    incarnation: bytes
    listeners: tuple[AdvertisedListener, ...]
    peer_host: str
    peer_port: int
    rack: str | None


class _Attempt(NamedTuple):
    operation: str
    arguments: Any
    on_answer: OnAnswer
    deadline_us: int
    answer: CborSchema


class ControllerClient:
    """Sends operations to the controller, and retries when the controller has changed.

    An operation is only retried if it was certainly not applied: no controller was known, or the
    broker responded that it is not the controller. A lost response is reported as UNREACHABLE,
    because the operation may have been applied.
    """

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        app: MetadataReplica,
        is_up: Callable[[ReplicaId], bool] = lambda replica: True,
        connected: Callable[[], Sequence[int]] = lambda: (),
    ) -> None:
        """Also serve other brokers' requests to forward operations to the controller.

        `is_up(replica)` says whether a broker is connected or is this one; requests are only sent
        to such brokers. `connected()` returns the node ids of the connected brokers.
        """
        self._reactor = reactor
        self._rpc = rpc
        self._app = app
        self._is_up = is_up
        self._connected = connected
        self._named_index = 0
        self._missed_us: int | None = None
        """Since when no controller has been reachable; None if the last operation found one."""
        self._denied_us: int | None = None
        """Since when the supposed controller has answered NOT_CONTROLLER; None after any other
        response, or a change of leader."""
        self._through: int | None = None
        """The broker that last forwarded an operation for us, and is tried first next time; None if
        it failed to reach the controller."""
        self._search_us = 0
        """The earliest time to try another random broker as a forwarder, so that the waiting
        operations do not all search at once."""
        self._waiting: list[_Attempt] = []
        self._retry: Timer | None = None
        rpc.serve(PASS_ON, _FORWARDED, self._pass_on)
        app.watch_leadership(self._controller_changed)

    def controller(self) -> int | None:
        """Return the controller's node id as far as this broker knows, or None if it knows none."""
        leader = self._app.state.leader
        return None if leader is None else leader.node

    def call(
        self,
        operation: str,
        arguments: Any,
        on_answer: OnAnswer,
        *,
        timeout_us: int,
        answer: CborSchema = ANYTHING,
    ) -> None:
        """Send `operation` to the controller, and call `on_answer` once, within `timeout_us`.

        `answer` is the schema of the response's value.
        """
        deadline = self._reactor.now_us() + timeout_us
        self._try(_Attempt(operation, arguments, on_answer, deadline, answer))

    def when_covered(self, index: int, on_done: Callable[[bool], None]) -> None:
        """Call `on_done(True)` when this broker has applied entry `index` of the metadata log.

        After COVERED_US it gets False instead, for example if the broker is cut off from the
        leader.
        """

        def covered() -> None:
            timer.cancel()
            on_done(True)

        def late() -> None:
            forget()
            on_done(False)

        self._named_index = max(self._named_index, index)
        timer = self._reactor.call_at(self._reactor.now_us() + COVERED_US, late)
        forget = self._app.when_applied(index, covered)

    def is_behind(self) -> bool:
        """Return whether the controller has named an entry that this broker has yet to apply."""
        return self._app.applied < self._named_index

    def _try(self, attempt: _Attempt) -> None:
        node = self.controller()
        left_us = attempt.deadline_us - self._reactor.now_us()
        if left_us <= 0:
            message = "no controller could be reached: has the quorum lost its majority?"
            attempt.on_answer(RpcAnswer(error=NOT_CONTROLLER, message=message))
        elif node is None or not self.reachable():
            self._detour(attempt, left_us)
        else:
            self._missed_us = None
            self._rpc.call(
                node,
                attempt.operation,
                attempt.arguments,
                lambda answer: self._answered(attempt, answer),
                left_us,
                attempt.answer,
            )

    def _detour(self, attempt: _Attempt, left_us: int) -> None:
        """Wait for a reachable controller; after a while, go through another broker."""
        now, others = self._reactor.now_us(), self._connected()
        if self._missed_us is None:
            self._missed_us = now
        known = self._through if self._through in others else None
        early = now - self._missed_us < PASS_ON_AFTER_US
        if early or not others or (known is None and now < self._search_us):
            self._again(attempt)
            return
        self._search_us = now + PASS_ON_AGAIN_US
        node = self._reactor.random.choice(others) if known is None else known

        def answered(answer: RpcAnswer) -> None:
            lost = answer.error == NOT_CONTROLLER
            self._through = None if lost or answer.error == UNREACHABLE else node
            if lost:
                self._again(attempt)
            else:
                attempt.on_answer(answer)

        arguments = [attempt.operation, attempt.arguments, left_us]
        self._rpc.call(node, PASS_ON, arguments, answered, left_us, attempt.answer)

    def _pass_on(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        operation, wanted, timeout_us = arguments
        if operation == PASS_ON:
            raise PeerFault(f"{PASS_ON}: {operation} is not an operation of the controller")
        node = self.controller()
        if node is None or not self.reachable():
            on_answer(
                RpcAnswer(error=NOT_CONTROLLER, message="no controller is connected here either")
            )
        else:
            timeout_us = max(1, min(timeout_us, PASS_ON_US_MAX))
            self._rpc.call(node, operation, wanted, on_answer, timeout_us)

    def reachable(self) -> bool:
        """Return whether the controller is known and connected; otherwise messages are lost."""
        leader = self._app.state.leader
        return leader is not None and self._is_up(leader)

    def _again(self, attempt: _Attempt) -> None:
        """Retry when a new controller is confirmed, or after RETRY_US at the latest."""
        self._waiting.append(attempt)
        if self._retry is None:
            due_us = self._reactor.now_us() + RETRY_US
            self._retry = self._reactor.call_at(due_us, self._try_waiting)

    def _controller_changed(self, state: SoftState) -> None:
        self._denied_us = None
        if state.confirmed and self._waiting:
            # Not immediately: the controller, which may be this broker, is being notified just now.
            self._reactor.call_soon(self._try_waiting)

    def _try_waiting(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        waiting, self._waiting = self._waiting, []
        for attempt in waiting:
            self._try(attempt)

    def _answered(self, attempt: _Attempt, answer: RpcAnswer) -> None:
        """Pass the response on, or retry after NOT_CONTROLLER.

        A broker that was removed from the Raft group does not learn of later controllers. So if the
        known one keeps refusing, the operation goes through another broker.
        """
        if answer.error != NOT_CONTROLLER:
            self._denied_us = None
            attempt.on_answer(answer)
            return
        now = self._reactor.now_us()
        if self._denied_us is None:
            self._denied_us = now
        if self._denied_us + PASS_ON_AFTER_US <= now < attempt.deadline_us:
            self._missed_us = self._denied_us
            self._detour(attempt, attempt.deadline_us - now)
        else:
            self._again(attempt)


class BrokerLifecycle:
    """Registers this broker's process with the controller, and sends heartbeats."""

    def __init__(
        self,
        reactor: Reactor,
        client: ControllerClient,
        app: MetadataReplica,
        me: ReplicaId,
        registration: Registration,
        *,
        interval_us: int,
        timeout_us: int,
        on_fatal: Callable[[str], None],
    ) -> None:
        """`on_fatal` gets the reason when the controller refuses this broker for good."""
        self._on_fatal = on_fatal
        self._reactor = reactor
        self._client = client
        self._app = app
        self._me = me
        self._registration = registration
        self._interval_us = interval_us
        self._timeout_us = timeout_us
        self._epoch: int | None = None
        self._asking = False
        self._asked: int | None = None
        """The controller to which the last registration or heartbeat was sent."""
        self._has_to_wait = False
        """Whether the registration is refused for now, so that only one warning is logged."""
        self._questions = 0
        """The number of the latest request. Responses to earlier ones are ignored."""
        self._timer: Timer | None = None
        app.watch_leadership(self._controller_changed)

    @property
    def epoch(self) -> int | None:
        """Return the broker epoch of this process, or None until it is registered."""
        return self._epoch

    @property
    def caught_up(self) -> bool:
        """Whether this broker has applied the metadata log up to its current registration.

        If so, its metadata has every change from before this process started.
        """
        mine = self._app.image.brokers.get(self._me.node)
        return mine is not None and mine.epoch == self._epoch

    def start(self) -> None:
        """Start registration and heartbeats, for the life of the process."""
        self._next(0)

    def _next(self, delay_us: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._reactor.call_at(self._reactor.now_us() + delay_us, self._run_once)

    def _run_once(self) -> None:
        self._step(self._tick)

    def _step(self, callback: Callable[..., None], *args: object) -> None:
        """Run a callback that sends a registration or heartbeat, or handles its response.

        If the callback raises, try again after the usual heartbeat interval, since a longer pause
        would let the broker's session expire.
        """
        if not boundary_of(self._reactor).run("duty heartbeats", callback, *args):
            self._asking = False
            self._next(self._interval_us)

    def _controller_changed(self, state: SoftState) -> None:
        """Contact a new controller at once, because this broker's session starts to expire there.

        A request that is still pending at the former controller may take a whole session timeout to
        fail, so it is not waited for. Its response is ignored, and it does no harm if it was
        applied.
        """
        if state.leader is not None and (not self._asking or state.leader.node != self._asked):
            self._asking = False
            self._questions += 1
            self._next(0)

    def _tick(self) -> None:
        if self._asking:
            return
        if self._epoch is None:
            self._register()
        else:
            arguments = [self._me.node, self._epoch, self.caught_up]
            self._ask(HEARTBEAT, arguments, self._heartbeat_answered, BOOL)

    def _register(self) -> None:
        fields = [*self._fields(), [list(feature) for feature in FEATURES]]
        self._ask(REGISTER_FEATURES, fields, self._registered, EPOCH)

    def _ask(self, operation: str, arguments: Any, on_answer: OnAnswer, kind: CborSchema) -> None:
        self._asking, self._asked = True, self._client.controller()
        self._questions += 1
        question = self._questions

        def answered(answer: RpcAnswer) -> None:
            if question == self._questions:
                self._step(on_answer, answer)

        self._client.call(operation, arguments, answered, timeout_us=self._timeout_us, answer=kind)

    def _fields(self) -> list[Any]:
        mine = self._registration
        return [
            self._me.node,
            self._me.directory,
            mine.incarnation,
            [list(listener) for listener in mine.listeners],
            mine.peer_host,
            mine.peer_port,
            mine.rack,
        ]

    def _registered(self, answer: RpcAnswer) -> None:
        self._asking = False
        if answer.error is None:
            self._epoch, self._has_to_wait = answer.value, False
            log.info("registered", epoch=self._epoch)
            self._next(0)
        elif answer.error == UNREADABLE:
            self._next(self._interval_us)
        elif answer.error in (UNREACHABLE, NOT_CONTROLLER):
            self._next(RETRY_US)
        elif answer.error in ("DUPLICATE_BROKER_REGISTRATION", "INCONSISTENT_CLUSTER_ID"):
            # a former process's session has to expire, or the cluster was just created
            if not self._has_to_wait:
                log.warning("not registered yet", reason=answer.message)
            self._has_to_wait = True
            self._next(self._interval_us // 4)
        else:
            log.error("registration refused", error=answer.error, reason=answer.message)
            self._on_fatal(f"the controller refuses this broker: {answer.message}")

    def _heartbeat_answered(self, answer: RpcAnswer) -> None:
        self._asking = False
        if answer.error in ("STALE_BROKER_EPOCH", "BROKER_ID_NOT_REGISTERED"):
            self._epoch = None
            self._next(0)
        elif answer.error in (UNREACHABLE, NOT_CONTROLLER):
            self._next(RETRY_US)  # the heartbeat was lost, and the session may expire soon
        elif answer.error is None and answer.value is False:
            self._next(
                RETRY_US
            )  # still fenced: the controller waits for this broker's image to catch up
        else:
            self._next(self._interval_us)
