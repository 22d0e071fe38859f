"""Remote calls between nodes, on top of the engine's application frames.

A frame is one byte for its kind (request, reply or notice) and a CBOR list. A number matches each
reply to its request. Every call has a deadline, and the number of pending calls is bounded. Nothing
is retried here, because only the caller knows whether a retry is safe.

Handlers and callers only get values that their schema has validated, since the other node may run
another release. Malformed arguments are answered with INVALID_REQUEST, and a malformed answer
becomes UNREADABLE. A handler's unexpected exception goes to the process's `Boundary`, and its call
is answered with UNREACHABLE.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from raftlog.boundary import boundary_of
from raftlog.cbor_encoding import encode_cbor
from raftlog.cbor_schema import ANYTHING, CborSchema, Int, Maybe, SchemaError, Text, tuple_of
from raftlog.errors import PeerFault
from raftlog.logs import get_logger
from raftlog.seams import Reactor, Timer
from raftlog.types import Buffer, ReplicaId
from raftlog.untrusted_cbor import CborScan, InvalidCbor, decode_plain

log = get_logger()

REQUEST, REPLY, NOTICE = 1, 2, 3
OPEN_CALLS_MAX = 10_000
FRAME_BYTES_MAX = 8 * 1024 * 1024
ITEMS_MAX = 500_000
"""A frame may have at most this many CBOR values. Ten thousand topics with all their fields need a
third of that."""
DEPTH_MAX = 112
"""A frame's CBOR may be nested this deeply. The answer to the key-value store's most deeply nested
transaction needs more than 100 levels."""

UNSUPPORTED = "UNSUPPORTED_VERSION"
INVALID_REQUEST = "INVALID_REQUEST"
UNREACHABLE = "UNREACHABLE"
"""No answer arrived. The operation may or may not have been applied."""
UNREADABLE = "UNREADABLE"
"""The answer was malformed or too large. The operation may or may not have been applied."""

TEXT = Text(FRAME_BYTES_MAX)
_NUMBER = Int(0)
_REQUEST = tuple_of(number=_NUMBER, operation=TEXT, arguments=ANYTHING)
_REPLY = tuple_of(number=_NUMBER, value=ANYTHING, error=Maybe(TEXT), message=TEXT)
_NOTICE = tuple_of(topic=TEXT, body=ANYTHING)


class RpcAnswer(NamedTuple):
    """The result of a call: a value, or the name of an error code with a message."""

    value: Any = None
    error: str | None = None
    message: str = ""


OnAnswer = Callable[[RpcAnswer], None]
Handler = Callable[[ReplicaId, Any, OnAnswer], None]
"""A handler gets the sender, the arguments, and a callback for the answer. It calls that callback
once, immediately or later."""
Listener = Callable[[ReplicaId, Any], None]
Send = Callable[[int, list[Buffer]], None]


class _Call(NamedTuple):
    node: int
    operation: str
    kind: CborSchema
    on_answer: OnAnswer
    timer: Timer


class Rpc:
    """Sends calls to other nodes, and dispatches their calls to handlers."""

    def __init__(
        self, reactor: Reactor, me: ReplicaId, send: Send, send_later: Send | None = None
    ) -> None:
        """Take the functions that send a frame. `send_later` may delay its frame until the next one
        to the same node."""
        self._reactor = reactor
        self._me = me
        self._send = send
        self._send_later = send_later or send
        self._unhurried: set[str] = set()
        self._open: dict[int, _Call] = {}
        self._next = 1
        self._callers: dict[int, object] = {}
        """A token of each calling node's current connection. An answer is only sent if the token is
        still the one that its request saw."""
        self._handlers: dict[str, tuple[CborSchema, Handler]] = {}
        self._listeners: dict[str, tuple[CborSchema, Listener]] = {}
        self._complained: set[str] = set()
        """The operations for which a malformed request or answer was already logged."""

    def __len__(self) -> int:
        """Return the number of calls that wait for their answers."""
        return len(self._open)

    def serve(
        self, operation: str, arguments: CborSchema, handler: Handler, *, urgent: bool = True
    ) -> None:
        """Register the handler of an operation, and the schema of its arguments.

        Pass `urgent=False` if callers only wait for the operation's errors. Successful answers may
        then be delayed until the next frame to that node.
        """
        if not urgent:
            self._unhurried.add(operation)
        self._handlers[operation] = (arguments, handler)

    def listen(self, topic: str, body: CborSchema, listener: Listener) -> None:
        """Register a listener for the notices named `topic`, and the schema of their body. A notice
        is a message that gets no answer."""
        self._listeners[topic] = (body, listener)

    def call(
        self,
        node: int,
        operation: str,
        arguments: Any,
        on_answer: OnAnswer,
        timeout_us: int,
        answer: CborSchema = ANYTHING,
        *,
        expires_here: bool = False,
        send: Send | None = None,
    ) -> None:
        """Send a call to `node`. `on_answer` is called once: with the answer, or with UNREACHABLE
        after `timeout_us`.

        `answer` is the schema of the answer's value. A call to this node itself cannot be lost, so
        it only times out if `expires_here` is set. `send` replaces the usual way to send it.
        """
        if node == self._me.node:
            self._call_here(operation, arguments, on_answer, answer, timeout_us * expires_here)
            return
        if len(self._open) >= OPEN_CALLS_MAX:
            on_answer(
                RpcAnswer(error=UNREACHABLE, message="too many calls between nodes are pending")
            )
            return
        number = self._next
        body = encode_cbor([number, operation, arguments])
        if fault := _too_large(body, counts_values=True):
            on_answer(RpcAnswer(error=INVALID_REQUEST, message=f"{operation}: {fault}"))
            return
        self._next += 1
        due = self._reactor.now_us() + timeout_us
        timer = self._reactor.call_at(due, lambda: self._expire(number))
        self._open[number] = _Call(node, operation, answer, on_answer, timer)
        (send or self._send)(node, [bytes([REQUEST]), body])

    def _call_here(
        self, operation: str, arguments: Any, on_answer: OnAnswer, kind: CborSchema, timeout_us: int
    ) -> None:
        """Serve a call that this node makes to itself. An exception that is raised after the answer
        may come from the caller's own callback, so it is passed on to the caller."""
        is_answered = False
        timer: Timer | None = None

        def answer(given: RpcAnswer) -> None:
            nonlocal is_answered, timer
            if timer is not None:
                timer.cancel()
                timer = None
            if not is_answered:
                is_answered = True
                on_answer(self._readable(self._me.node, operation, kind, given))

        try:
            self._serve(self._me, operation, arguments, answer)
        except Exception as error:
            if is_answered:
                raise
            contain_call(self._reactor, operation, error, answer)
        if timeout_us and not is_answered:
            late = RpcAnswer(
                error=UNREACHABLE, message=f"node {self._me.node} did not respond in time"
            )
            timer = self._reactor.call_at(self._reactor.now_us() + timeout_us, lambda: answer(late))

    def notify(self, node: int, topic: str, body: Any) -> None:
        """Send a notice, which gets no answer. It is dropped if the node is not connected."""
        self._send(node, encode_notice(topic, body))

    def _expire(self, number: int) -> None:
        call = self._open.pop(number, None)
        if call is not None:
            message = f"node {call.node} did not respond in time"
            call.on_answer(RpcAnswer(error=UNREACHABLE, message=message))

    def disconnected(self, node: int) -> None:
        """Fail the pending calls to a node whose connection was closed.

        That node's own calls get no answers any more, because after a restart it reuses their
        numbers for other calls.
        """
        self._callers.pop(node, None)
        for number, call in list(self._open.items()):  # callers may call again at once
            if call.node == node:
                call.timer.cancel()
                self._expire(number)

    def receive(self, sender: ReplicaId, body: memoryview) -> None:
        """Handle one application frame. Raises PeerFault if it is malformed."""
        if not 0 < len(body) <= FRAME_BYTES_MAX:
            raise PeerFault(
                f"a peer sent an application frame of {len(body)} bytes, but the valid size is 1 "
                f"to {FRAME_BYTES_MAX}"
            )
        try:
            fields = decode_plain(bytes(body[1:]), items_max=ITEMS_MAX, depth_max=DEPTH_MAX)
        except InvalidCbor as error:
            raise PeerFault(f"application frame: {error}") from error
        if body[0] == REQUEST:
            self._request(sender, *_checked(_REQUEST, fields, "request"))
        elif body[0] == REPLY:
            self._reply(sender, *_checked(_REPLY, fields, "reply"))
        elif body[0] == NOTICE:
            self._notice(sender, *_checked(_NOTICE, fields, "notice"))
        else:
            raise PeerFault(f"application frame of unknown channel {body[0]}")

    def _request(self, sender: ReplicaId, number: int, operation: str, arguments: Any) -> None:
        connection = self._callers.setdefault(sender.node, object())

        def answer(result: RpcAnswer) -> None:
            if self._callers.get(sender.node) is not connection:
                return
            fields = [number, result.value, result.error, result.message]
            may_wait = result.error is None and operation in self._unhurried
            send = self._send_later if may_wait else self._send
            try:
                body = encode_cbor(fields)
            except Exception as error:
                contain_call(self._reactor, operation, error, answer)
                return
            if fault := _too_large(body):
                text = f"{operation} may have taken effect, but its response is lost: {fault}"
                answer(RpcAnswer(error=UNREADABLE, message=text))
            else:
                send(sender.node, [bytes([REPLY]), body])

        try:
            self._serve(sender, operation, arguments, answer)
        except PeerFault:
            raise
        except Exception as error:  # the caller ignores a second answer
            contain_call(self._reactor, operation, error, answer)

    def _serve(
        self, sender: ReplicaId, operation: str, arguments: Any, on_answer: OnAnswer
    ) -> None:
        if operation not in self._handlers:
            message = f"unknown operation {operation!r}"
            on_answer(RpcAnswer(error=UNSUPPORTED, message=message))
            return
        kind, handler = self._handlers[operation]
        try:
            checked = kind.unpack(arguments)
        except SchemaError as error:
            self._complain("unreadable request", sender.node, operation, error)
            on_answer(RpcAnswer(error=INVALID_REQUEST, message=f"{operation}: {error}"))
            return
        handler(sender, checked, on_answer)

    def _complain(self, event: str, node: int, operation: str, error: SchemaError) -> None:
        """Log a malformed request or answer, but only the first one of each operation."""
        if operation not in self._complained:
            self._complained.add(operation)
            log.error(event, node=node, operation=operation, reason=str(error))

    def _notice(self, sender: ReplicaId, topic: str, body: Any) -> None:
        if topic in self._listeners:
            # unknown notices are from a later release, which does not depend on them
            kind, listener = self._listeners[topic]
            checked = _checked(kind, body, topic)
            boundary_of(self._reactor).run(f"notice {topic}", listener, sender, checked)

    def _reply(
        self, sender: ReplicaId, number: int, value: Any, error: str | None, message: str
    ) -> None:
        call = self._open.get(number)
        if call is not None and call.node == sender.node:
            del self._open[number]
            call.timer.cancel()
            answer = RpcAnswer(value, error, message)
            call.on_answer(self._readable(sender.node, call.operation, call.kind, answer))

    def _readable(
        self, node: int, operation: str, kind: CborSchema, answer: RpcAnswer
    ) -> RpcAnswer:
        """Validate the answer's value against its schema; return UNREADABLE if it is malformed."""
        if answer.error is not None:
            return answer
        try:
            return RpcAnswer(kind.unpack(answer.value))
        except SchemaError as error:
            self._complain("unreadable response", node, operation, error)
            message = f"the response of node {node} is unreadable: does it run another release?"
            return RpcAnswer(error=UNREADABLE, message=message)


def _too_large(body: bytes, *, counts_values: bool = False) -> str:
    """Return why the frame is too large, or "" if it fits. The receiver of an oversized frame would
    close the connection, which all Raft groups share."""
    advice = "too much for one call between nodes: divide the request"
    if len(body) >= FRAME_BYTES_MAX:
        return f"{len(body)} bytes are {advice}"
    if counts_values and len(body) > ITEMS_MAX:
        try:
            CborScan(body, ITEMS_MAX, DEPTH_MAX).run()
        except InvalidCbor as error:
            return f"{error}, {advice}"
    return ""


def encode_notice(topic: str, body: Any) -> list[Buffer]:
    """Encode a notice, a message that gets no answer, as an application frame."""
    return [bytes([NOTICE]), encode_cbor([topic, body])]


def contain_call(reactor: Reactor, operation: str, error: Exception, on_answer: OnAnswer) -> None:
    """Pass a handler's unexpected exception to the process's `Boundary`, and answer the call with
    UNREACHABLE. The outcome is unknown, because the handler may already have proposed a write."""
    if boundary_of(reactor).contain(f"call {operation}", error):
        text = f"{operation}: an unexpected {type(error).__name__}; it may have taken effect"
        on_answer(RpcAnswer(error=UNREACHABLE, message=text))


def _checked(kind: CborSchema, raw: Any, where: str) -> Any:
    """Validate a value against its schema. A mismatch raises PeerFault, because there is no answer
    that could report it to the sender."""
    try:
        return kind.unpack(raw)
    except SchemaError as error:
        raise PeerFault(f"{where}: {error}") from error
