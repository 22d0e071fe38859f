"""Runs one client connection without its socket: frames in, responses out, in request order.

The *host* is the code that owns the socket and the receive buffer. It passes the received bytes to
`consume`, which handles every complete frame (a size-prefixed request) in them and returns how many
bytes it used and how many the next frame needs. Then the host writes the result of `take_output`
and reports it with `sent`. Of an incomplete frame, the host reads only as much as `request_budget`
has reserved for it. Rules:

- Requests take effect in order: each is handled when all earlier ones are answered, so a read sees
  every earlier write of its connection. Only writes whose effects are ordered anyway may overlap
  with others of their API (`ServedApi.overlaps`). So a long poll or a join delays later requests,
  as in Kafka. A delayed frame reserves no memory.
- Responses are sent in the order of their requests, even if they become ready in another order.
- If a client closes the connection, the received requests still take effect (`hung_up`). Writes are
  still answered, since it may have closed only its own direction. Nothing else is waited for.
- Everything is bounded: the size of a frame, requests in flight, bytes not yet sent, and over all
  connections the bytes of requests and of responses. At a bound, `wants_read` is false and
  `consume` stops between two frames. When the budget of responses is used up (or an address is over
  its half), only sessions without unsent responses are served. At a quarter above it, none are.
- One read may bring thousands of pipelined requests. After `SLICE_US`, the rest waits until the
  event loop has served peers and other clients.
- A client that is over its quota gets its response first, with the throttle time. Its connection is
  then not read for that time (`partitions.broker.security.quotas`).
- While the disk is behind (`raftlog.engine.pacing.write_back`), a Produce request is delayed before
  it has memory. TCP then slows the producer, and other connections are still served.
- An invalid frame closes the connection with one log line. So does an unsupported API or version,
  except for ApiVersions, whose response tells clients the supported versions. A request that is too
  large to be served gets an error code, if its response can have one.
- On listeners with SASL, a client must authenticate first (`partitions.broker.security.sasl`).
  Until then, and when its SASL session has expired, other requests close the connection. After
  version 0 of SaslHandshake, the frames of the authentication have no header.
- An unexpected exception goes to the broker's boundary (`raftlog.boundary`), and closes the
  connection, since the request may have taken effect. A handler that only reads gives an error
  response instead.
- `consume` is never re-entered. `on_output` runs when a response becomes ready outside of it: there
  is output, and `consume` may be able to handle frames left in the buffer.
"""

import struct
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple, Protocol

from partitions.broker.api import (
    BY_KEY,
    READS,
    VERSIONS,
    CancellablePending,
    CloseConnection,
    FailedResponse,
    RequestContext,
    ServedApi,
    SessionServices,
)
from partitions.broker.api.framework.client_traffic import ConnectionMeter
from partitions.broker.api.security.authentication import BARE, BareToken
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.pending import Pending
from partitions.broker.security import ANONYMOUS, Principal
from partitions.broker.server.limits import (
    NOT_AUTHENTICATED,
    SessionLimits,
    size_error,
    too_large,
    unauthenticated_limits,
    unserved,
)
from partitions.broker.server.request_budget import CONTENDED_READ_BYTES, RequestBudget, Reservation
from partitions.broker.server.response_slot import SIZE_BYTES, Slot, encoded, with_throttle_time
from partitions.broker.server.upload_speed import BEST, PROVEN, UploadSpeed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import api_versions
from partitions.protocol.wire.frames import HEADER_BYTES_MIN
from raftlog.boundary import boundary_of
from raftlog.timeouts import Timeout
from raftlog.types import Buffer

_WITH_RECORDS = (int(wire.ApiKey.PRODUCE), int(wire.ApiKey.IMPORT_BATCHES))
_FETCHES = (wire.ApiKey.FETCH, wire.ApiKey.SHARE_FETCH)
_PRODUCE = int(wire.ApiKey.PRODUCE)
_METADATA = int(wire.ApiKey.METADATA)
_FIND_COORDINATOR = int(wire.ApiKey.FIND_COORDINATOR)
_API_VERSIONS = int(wire.ApiKey.API_VERSIONS)
_AUTHENTICATE = int(wire.ApiKey.SASL_AUTHENTICATE)
AUTHENTICATION_APIS = frozenset({_API_VERSIONS, int(wire.ApiKey.SASL_HANDSHAKE), _AUTHENTICATE})
"""The only APIs that a client may use before it has authenticated."""
SLICE_US = 10_000
"""One call of `KafkaSession.consume` begins no further request after this long."""

_SIZE = struct.Struct(">i").unpack_from
_KEY = struct.Struct(">h").unpack_from


class Log(Protocol):
    """Where a session reports the problems that its client has caused."""

    def warning(self, event: str, *, peer: str, **values: Any) -> Any:
        """Log a problem that a client has caused. `peer` is the client's host and port."""


class SessionStatistics(NamedTuple):
    """A connection's totals since it was opened, and its pending requests and unsent bytes."""

    requests: int
    in_flight: int
    received_bytes: int
    sent_bytes: int
    unsent_bytes: int
    granted_bytes: int = 0
    """The size of the incomplete frame if it holds memory, or 0."""
    lacks_memory: bool = False
    """Whether the connection is not read until its incomplete frame gets memory."""


class KafkaSession:
    """Turns one client's received bytes into requests, and returns their responses in order.

    It does no I/O, and runs on the event loop's thread.
    """

    __slots__ = (
        "_abandoned",
        "_all_limits",
        "_apis",
        "_backlog",
        "_bare",
        "_buffered",
        "_connected_us",
        "_is_in_use",
        "_is_not_kafkajs",
        "_consuming",
        "_counters",
        "_delayed",
        "_has_hung_up",
        "_has_yielded",
        "_last_request_us",
        "_arriving",
        "_limits",
        "_log",
        "_loggers",
        "_meter",
        "_on_output",
        "_output",
        "_received_bytes",
        "_request_budget",
        "_lacks_memory",
        "_speed",
        "_requests",
        "_responses",
        "_sasl_rules",
        "_sent_bytes",
        "_services",
        "_slots",
        "_throttled",
        "_throttled_until_us",
        "_unwatch",
        "_unwatch_disk",
        "address",
        "close_reason",
        "connection_id",
        "has_produced",
        "listener",
        "peer",
        "principal",
        "unsent_bytes",
    )

    def __init__(
        self,
        services: SessionServices,
        *,
        connection_id: int,
        peer: str,
        listener: str,
        limits: SessionLimits,
        request_budget: RequestBudget,
        log: Log,
        on_output: Callable[[], None],
        counters: RequestCounters | None = None,
    ) -> None:
        """`peer` is the client's `host:port`, and `listener` the name of the listener that it uses.

        All sessions of a broker share `request_budget` and `counters`.
        """
        self._counters = counters or RequestCounters()
        self._services = services
        self._responses = services.response_budget
        self._limits = self._all_limits = limits
        self._request_budget = request_budget
        self._arriving: Reservation | None = None
        """The memory of the incomplete frame."""
        self._lacks_memory = False
        self._speed = UploadSpeed()
        self._buffered = 0
        """Bytes that were read but cannot be handled yet. They count against the request budget."""
        self._log = log
        self._loggers = services.request_log.loggers
        self._on_output = on_output
        self._apis = BY_KEY
        self._bare = False
        """Whether the next frame is a raw SASL token without a request header."""
        self._slots: deque[Slot] = deque()
        self._output: list[Buffer] = []
        self._unwatch: Callable[[], None] | None = None
        """Cancels the wait for space in the budget of responses; None if there is no such wait."""
        self._backlog = services.disk_backlog
        self._unwatch_disk: Callable[[], object] | None = None
        """Cancels a Produce request's wait for the disk to catch up; None if there is no such
        wait."""
        self._consuming = False
        self._delayed = False
        """Whether the next request has to wait until the earlier ones are answered."""
        self._throttled: Timeout | None = None
        """The timer that ends the pause of a client that is over its quota."""
        self._throttled_until_us = 0
        self._last_request_us = 0
        self._has_yielded = False
        """Whether the connection has used up its time slice, and waits for the next."""
        self.has_produced = False
        self._has_hung_up = False
        self._abandoned = False
        """Whether a response was dropped after the client hung up, so that all later ones are."""
        self._requests = self._received_bytes = self._sent_bytes = 0
        self.connection_id = connection_id
        self._connected_us = services.reactor.now_us()
        self._is_in_use = self._is_not_kafkajs = False
        self.peer = peer
        self.address = peer.rpartition(":")[0]
        self._meter = ConnectionMeter(services.client_traffic, self.address)
        self.listener = listener
        self.principal: Principal = ANONYMOUS
        self.unsent_bytes = 0
        """Bytes of encoded responses that have not been written to the socket yet."""
        self.close_reason: str | None = None
        """Why the connection has to be closed, or None. Once it is set, the host must write what
        `take_output` still returns, and then close the socket."""
        self._sasl_rules = services.authentications.begin(self)
        if self._sasl_rules is not None:
            self._limits = unauthenticated_limits(limits, self._sasl_rules.request_bytes_max)
            self.require_authentication()

    @property
    def is_delayed(self) -> bool:
        """Whether the next request waits for earlier ones, for the disk, or for a throttle to end.

        A frame that has asked for memory is not delayed by the quota.
        """
        if self._unwatch_disk is not None or (self._throttled is not None and not self._arriving):
            return True
        return self._delayed and bool(self._slots)

    @property
    def wants_read(self) -> bool:
        """Whether the session can take another request. If not, the host must stop reading."""
        return (
            self.close_reason is None
            and not self._lacks_memory
            and not self._has_yielded
            and not ((self._delayed or self._throttled or self._unwatch_disk) and self.is_delayed)
            and len(self._slots) < self._limits.in_flight_max
            and self.unsent_bytes < self._limits.unsent_bytes_max
            # Above either limit, only sessions without pending requests are served: one request at
            # a time.
            and (
                not self._slots
                or self._request_budget.unanswered_bytes < self._request_budget.unanswered_max
            )
            and (not self.unsent_bytes or not self._responses.is_short(self.address))
            and not (self._responses.used and self._responses.is_full(self.address))
        )

    def consume(self, data: memoryview) -> tuple[int, int]:
        """Handle the complete requests at the start of `data`; return (bytes used, bytes needed).

        "Needed" is how many bytes, from the first unused one, must be present before the next call
        can make progress. That is a size prefix, a size prefix and a header while requests are
        pending, or as much of a request as has memory. It is 0 while no request may be handled.

        `data` must be writable, because the headers of record batches are filled in without a copy.
        No view of it is kept. Afterwards `wants_read` is false if no memory could be reserved for a
        partly received request.
        """
        used, end, needed = 0, len(data), 0
        slice_end_us = 0
        if self._buffered:
            self._release_buffered()
        self._delayed = False
        self._consuming = True
        try:
            while self.wants_read:
                stop, needed = self._next(data, used)
                if not stop:
                    break
                if used and self._services.reactor.now_us() > slice_end_us:
                    self._yield()
                    break
                self._handle(data[used + SIZE_BYTES : stop])
                if not used:
                    slice_end_us = self._last_request_us + SLICE_US
                used = stop
                if self._arriving is not None:
                    self._release_grant()
        except Exception as error:
            self.broken("connection", error)
        finally:
            self._received_bytes += used
            self._consuming = False
        if used < end and not self.wants_read:
            self._keep(end - used)
        responses = self._responses
        if self.close_reason is None and responses.used and responses.is_full(self.address):
            self._unwatch = self._unwatch or responses.watch(
                self._response_budget_freed, self.address
            )
        return used, needed

    def _next(self, data: memoryview, at: int) -> tuple[int, int]:
        """Return (its end position, 0) if the request at position `at` can be handled now.

        Otherwise return (0, the number of bytes from `at` that must have arrived first), or (0, 0)
        if the request is invalid or has to wait for something else.
        """
        have = len(data) - at
        if self._bare and self._slots and have:
            self._delayed = True  # the pending answer decides whether a token or a request follows
            return 0, 0
        # Whether a request must wait depends on its API key, so the header is needed too. That is
        # decided before memory is reserved, so that a waiting request holds none.
        is_behind = self._backlog.is_behind and not (
            self._arriving or self._bare or self._has_hung_up or self._backlog.is_stuck
        )
        head = SIZE_BYTES + HEADER_BYTES_MIN if self._slots or is_behind else SIZE_BYTES
        if have < head:
            return 0, head
        (size,) = _SIZE(data, at)
        if not (0 if self._bare else HEADER_BYTES_MIN) <= size <= self._limits.request_bytes_max:
            if size > self._limits.request_bytes_max and self._meter.user is not None:
                self._count_error(ErrorCode.MESSAGE_TOO_LARGE)
            self._fail(size_error(data[at:], size, self._limits))
            return 0, 0
        if self._slots and not self._may_overlap(data, at):
            self._delayed = True
            return 0, 0
        if is_behind and _KEY(data, at + SIZE_BYTES)[0] in _WITH_RECORDS:
            self._unwatch_disk = self._backlog.watch(self._disk_caught_up)
            return 0, 0
        needed = SIZE_BYTES + size
        if needed > have:
            return 0, self._reserve(needed, have)
        return at + needed, 0

    def _may_overlap(self, data: memoryview, at: int) -> bool:
        """Return whether the request at `at` may be handled before the earlier ones are answered.

        They must all have the same API, and one that allows pipelining. So all pending requests
        have the same API, and checking the last one is enough.
        """
        (key,) = _KEY(data, at + SIZE_BYTES)
        last = self._slots[-1]
        if last.pending is not None and last.pending.holds_back:
            return False
        return last.api.overlaps and last.api.key == key

    def _yield(self) -> None:
        """Pause until a timer, because `call_soon` would run before other sockets are served."""
        self._has_yielded = True
        reactor = self._services.reactor
        reactor.call_at(reactor.now_us(), self._begin_next_slice)

    def _begin_next_slice(self) -> None:
        self._has_yielded = False
        if self.close_reason is None:
            self._wake()

    def _response_budget_freed(self) -> None:
        self._unwatch = None
        self._wake()

    def _disk_caught_up(self) -> None:
        self._unwatch_disk = None
        self._wake()

    def _keep(self, size: int) -> None:
        """Account for the `size` bytes that the host keeps while it does not read."""
        if self._arriving is not None:
            self._speed.pause(self._services.reactor.now_us())
            size -= self._arriving.reserved
        if self.close_reason is None and size > 0:
            self._buffered = size
            self._request_budget.hold(size)

    def _release_buffered(self) -> None:
        kept, self._buffered = self._buffered, 0
        self._request_budget.answered(kept)

    def _reserve(self, size: int, have: int) -> int:
        """Get memory for a frame of which `have` bytes have arrived; return the bytes needed."""
        budget, speed, now_us = self._request_budget, self._speed, self._services.reactor.now_us()
        request = self._arriving = self._arriving or budget.acquire(self, size, now_us)
        if have >= request.reserved:
            step = speed.next_step(have, now_us)
            budget.extend(request, step, speed.rating)
        if have >= request.reserved:
            self._lacks_memory = True
            return have + 1
        speed.expect(have, request.reserved, now_us)
        return request.reserved

    def got_piece(self, has_emptied: bool, silence_us: Callable[[], int]) -> None:
        """Note a read of a request that takes several. See `UploadSpeed.got_piece`."""
        self._speed.got_piece(self._services.reactor.now_us(), has_emptied, silence_us)

    def granted(self) -> None:
        """Resume reading, because the incomplete frame has got more memory."""
        self._lacks_memory = False
        self._wake()

    def _release_grant(self) -> None:
        """Free the memory held for requests that are not handled yet, or stop the wait for it."""
        request, self._arriving, self._lacks_memory = self._arriving, None, False
        if request is not None:
            self._request_budget.release(request)
        if self._buffered:
            self._release_buffered()

    def require_authentication(self) -> None:
        """Accept only ApiVersions and the SASL requests, until `authenticated` is called."""
        self._apis = {key: BY_KEY[key] for key in AUTHENTICATION_APIS}

    def expect_bare_tokens(self) -> None:
        """Take frames as raw SASL tokens until `authenticated`, as SaslHandshake v0 requires."""
        assert self._sasl_rules is not None
        self._bare = True
        self._limits = unauthenticated_limits(self._all_limits, self._sasl_rules.request_bytes_max)

    def authenticated(self, principal: Principal) -> None:
        """Record that the client is `principal`, and accept all APIs from now on."""
        self._bare = False
        self._apis, self._limits = BY_KEY, self._all_limits
        self.set_principal(principal)

    def set_principal(self, principal: Principal) -> None:
        """Use `principal`, with its groups, for the requests from now on."""
        self.principal = principal
        self._meter.groups = principal.groups
        self._meter.renew(principal.name, self._meter.client_id)

    def end(self, reason: str, *, quietly: bool = False) -> None:
        """Cancel pending requests, and close the connection once the finished responses are sent.

        With `quietly`, the reason is not logged, because the caller has done that.
        """
        if quietly and self.close_reason is None:
            self.close_reason = reason
            self._drop_pending()
        self._fail(reason)
        self._wake()

    def take_output(self) -> list[Buffer]:
        """Return the responses to write now, in order. Call `sent` when they are written."""
        output, self._output = self._output, []
        return output

    def sent(self, size: int) -> None:
        """Release `size` written bytes of `take_output` from the budget of responses."""
        size = min(size, self.unsent_bytes)  # 0 after `close`
        self.unsent_bytes -= size
        self._sent_bytes += size
        self._responses.release(size, self.address)

    def close(self, reason: str = "the connection was closed") -> None:
        """Cancel all pending requests, because the connection is closed. Idempotent."""
        if self.close_reason is None:
            self.close_reason = reason
        self._drop_pending()
        if self._sasl_rules is not None:
            self._services.authentications.ended(self.connection_id)
        self._services.disconnected(self.connection_id)
        self._meter.close()
        self._output.clear()
        unsent, self.unsent_bytes = self.unsent_bytes, 0
        self._responses.release(unsent, self.address)

    def hung_up(self) -> None:
        """Record that the client has closed the connection, or its own direction of it.

        From the first response on that is not for a write, all are cancelled. The host should keep
        calling `consume`, so that the requests already received take effect.
        """
        self._has_hung_up = True
        self._end_throttle()
        if self._slots and not self._slots[-1].api.overlaps:
            self._abandoned = True
            self._cancel_open()

    def paused_us(self) -> int:
        """Return for how long in all the broker has not read requests that had begun."""
        return self._speed.paused_us(self._services.reactor.now_us())

    def statistics(self) -> SessionStatistics:
        return SessionStatistics(
            requests=self._requests,
            in_flight=len(self._slots),
            received_bytes=self._received_bytes,
            sent_bytes=self._sent_bytes,
            unsent_bytes=self.unsent_bytes,
            granted_bytes=self._arriving.size if self._arriving and self._arriving.reserved else 0,
            lacks_memory=self._lacks_memory,
        )

    def _handle(self, frame: memoryview) -> None:
        if self._bare:
            token = BareToken(bytes(frame))
            self._serve(self._apis[_AUTHENTICATE], BARE, 0, None, token, len(frame))
            return
        key, version, correlation_id = wire.peek_header(frame)
        api = self._apis.get(key)
        if api is None or not api.first <= version <= api.last:
            self._unsupported(key, version, correlation_id)
            return
        if len(frame) > self._limits.control_request_bytes_max and key not in _WITH_RECORDS:
            self._past_limit(api, frame, too_large(api.key, len(frame), self._limits))
            return
        try:
            header, body = wire.decode_request(frame)
        except wire.TooManyElements as excess:
            self._past_limit(api, frame, str(excess), decodes=False)
            return
        except (wire.MalformedFrame, wire.UnsupportedApi) as error:
            self._fail(str(error))
            return
        self._serve(api, version, correlation_id, header.client_id, body, len(frame))

    def _past_limit(
        self, api: ServedApi[Any], frame: memoryview, reason: str, decodes: bool = True
    ) -> None:
        """Refuse an oversized request with an error response, or else close the connection.

        An error response is better, because after a closed connection the client would send the
        request again. If the API has no top-level error code, the request is decoded first, so that
        each of its items can get the error.
        """
        key, version, correlation_id = wire.peek_header(frame)
        body = wire.stand_in(key, version)
        if body is None and decodes:
            with suppress(wire.MalformedFrame):
                body = wire.decode_request(frame)[1]
        if body is None or key in AUTHENTICATION_APIS:
            self._fail(reason)
            return
        self._log.warning("request refused", peer=self.peer, reason=reason)
        refusal = KafkaError(ErrorCode.INVALID_REQUEST, reason)
        self._serve(api, version, correlation_id, None, body, len(frame), refusal)

    def _serve(
        self,
        api: ServedApi[Any],
        version: int,
        correlation_id: int,
        client_id: str | None,
        body: wire.Message | BareToken,
        size: int,
        refusal: KafkaError | None = None,
    ) -> None:
        now_us, meter = self._services.reactor.now_us(), self._meter
        self._last_request_us = now_us
        if api.key == _PRODUCE:
            self.has_produced = self._is_in_use = True
        elif api.key in (_METADATA, _FIND_COORDINATOR):
            self._is_in_use = True
        speed = self._speed
        # A small write says little about the client's speed, and other small requests say nothing.
        best = BEST if size > CONTENDED_READ_BYTES else PROVEN if api.overlaps else 0
        if speed.expected or speed.rating < best:
            speed.completed(now_us, best)
        usage = meter.usage
        if now_us >= usage.until_us or client_id != meter.client_id:
            usage = meter.renew(self.principal.name if self._apis is BY_KEY else None, client_id)
        usage.requests += 1
        usage.bytes_in += SIZE_BYTES + size
        if type(body) is api_versions.ApiVersionsRequest:
            meter.name_software(body.client_software_name, body.client_software_version)
            # KafkaJS asks at most once, in a connection's first request. Java's client counts its
            # requests across connections, so it has sent two before it connects to a coordinator.
            self._is_not_kafkajs |= bool(body.client_software_name) or correlation_id > 1
        context = RequestContext(
            self.principal,
            self.listener,
            self.peer,
            client_id,
            api.key,
            version,
            self.connection_id,
            self._requests,
            now_us,
            self._on_fault,
            usage,
            self._connected_us,
            self._is_in_use,
            self._is_not_kafkajs,
        )
        self._requests += 1
        counters = self._counters.of(api.key)
        counters.requests += 1
        counters.bytes_in += size
        slot = Slot(api, version, correlation_id, now_us, usage)
        if self._loggers.logs_requests:
            slot.logged = self._services.request_log.begin(context, body, SIZE_BYTES + size)
        answer = self._answer(api, context, body, refusal)
        if self._services.quotas.active and self._apis is BY_KEY:  # not before authentication
            self._count(slot, client_id, size)
        if answer is not None:
            self._accept(slot, answer, SIZE_BYTES + size)
        elif slot.limits is not None:
            self._throttle(slot, None)
        if slot.logged is not None and slot.pending is None:
            slot.logged.end()  # no response will follow

    def _leave_unanswered(self, slot: Slot) -> None:
        """Finish a pending request whose client expects no response."""
        if slot.limits is not None:
            self._throttle(slot, None)
        if slot.logged is not None:
            slot.logged.end()

    def _answer(
        self,
        api: ServedApi[Any],
        context: RequestContext,
        body: wire.Message | BareToken,
        refusal: KafkaError | None,
    ) -> Any:
        """Call the request's handler, and return its response or an error response.

        Return None if nothing is to be sent, for example because the connection is being closed.
        """
        try:
            try:
                if refusal is not None:
                    return api.refuse(context, body, refusal)
                return self._services.handlers[api.key](context, body)
            except KafkaError as error:
                return api.refuse(context, body, error)
            except CloseConnection:
                raise
            except Exception as error:
                # A write may have taken effect, and an error code would claim that it has not.
                # Closing the connection leaves the outcome unknown to the client.
                if api.key not in READS:
                    self._on_fault(api.key, error)
                    return None
                boundary_of(self._services.reactor).contain(_place(api.key), error)
                broken = KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "see the broker's log")
                return api.refuse(context, body, broken)
        except CloseConnection as error:
            self._fail(str(error))
            return None

    def _accept(self, slot: Slot, answer: Any, size: int) -> None:
        """Queue the response to a request of `size` bytes, or keep its place if it is pending."""
        if self._has_hung_up and not slot.api.overlaps:
            self._abandoned = True
        if self._abandoned or self.close_reason is not None:
            if isinstance(answer, Pending) and answer.done:  # it may have failed
                answer.then(lambda body: self._resolved(slot, body))
            _cancel(answer)
            return
        if isinstance(answer, Pending):
            self._slots.append(slot)
            slot.pending = answer
            if self._arriving is not None and self._arriving.reserved == size:
                if self._arriving.is_queued:
                    self._request_budget.arrived(self._arriving)
                slot.reservation, self._arriving = self._arriving, None
            else:
                slot.held = size
                self._request_budget.hold(size)
            answer.then(lambda body: self._resolved(slot, body))
            return
        buffers = self._encode(slot, answer)
        if buffers is None:
            return
        if self._slots:
            slot.buffers = buffers
            self._slots.append(slot)
        else:
            self._output += buffers

    def _count(self, slot: Slot, client_id: str | None, size: int) -> None:
        """Charge a request to the client's quotas."""
        key, since_us = slot.api.key, slot.received_us
        limits = self._services.quotas.of_request(key, self.principal.name, client_id, since_us)
        if limits is not None and limits.handled(
            key, size, since_us, self._services.reactor.now_us()
        ):
            slot.limits = limits

    def _throttle(self, slot: Slot, body: Any) -> Any:
        """Pause reading if the client is over its quota; return `body` with the throttle time."""
        assert slot.limits is not None
        now_us = self._services.reactor.now_us()
        if slot.api.key in _FETCHES:
            slot.limits.fetched(_records_bytes(body), now_us)
        wait_ms = slot.limits.wait_us(slot.api.key, now_us) // 1000
        if not wait_ms or self._has_hung_up or self.close_reason is not None:
            return body
        until_us = now_us + wait_ms * 1000
        if self._throttled is None or until_us > self._throttled_until_us:
            self._end_throttle()
            slot.usage.throttled_us += until_us - max(now_us, self._throttled_until_us)
            self._throttled_until_us = until_us
            self._throttled = self._services.timeouts.add(until_us, self._throttle_over)
        self._counters.of(slot.api.key).throttled(wait_ms)
        return with_throttle_time(body, wait_ms)

    def _throttle_over(self) -> None:
        self._throttled = None
        self._wake()

    def _end_throttle(self) -> None:
        if self._throttled is not None:
            self._throttled.cancel()
            self._throttled = None
        if self._unwatch_disk is not None:
            self._unwatch_disk()
            self._unwatch_disk = None

    def _resolved(self, slot: Slot, body: Any) -> None:
        slot.pending = None
        slot.release(self._request_budget)
        if type(body) is FailedResponse:
            self._on_fault(slot.api.key, body.error)
        if self.close_reason is not None or self._abandoned:
            return
        if body is None:
            self._leave_unanswered(slot)
        slot.buffers = [] if body is None else self._encode(slot, body)
        if slot.buffers is None:
            return
        slots, progress = self._slots, False
        while slots and slots[0].buffers is not None:
            self._output += slots.popleft().buffers or ()
            progress = True
        if progress:
            self._wake()

    def _encode(self, slot: Slot, body: Any) -> list[Buffer] | None:
        """Encode a response, and count it in the metrics and against the budget of responses.

        If encoding fails, which is a bug, close the connection and return None.
        """
        api = slot.api
        counters = self._counters.of(api.key)
        try:
            if slot.limits is not None:
                body = self._throttle(slot, body)
            buffers = encoded(slot, body, counters)
        except Exception as error:
            self._on_fault(api.key, error)
            return None
        size = 0
        for buffer in buffers:
            size += len(buffer)
        self.unsent_bytes += size
        slot.usage.bytes_out += size
        self._responses.take(size, self.address)
        counters.answered(size, self._services.reactor.now_us() - slot.received_us)
        if slot.logged is not None:
            slot.logged.end(body, size)
        return buffers

    def _wake(self) -> None:
        if not self._consuming:
            self._on_output()

    def _unsupported(self, key: int, version: int, correlation_id: int) -> None:
        if key == _API_VERSIONS and key in self._apis:
            # KIP-511: always a version 0 body, with the supported versions.
            now_us = self._last_request_us = self._services.reactor.now_us()
            slot = Slot(self._apis[key], 0, correlation_id, now_us, self._meter.usage)
            self._accept(slot, VERSIONS.unsupported(), 0)
            return
        if key in BY_KEY and key not in self._apis:
            self._count_error(ErrorCode.ILLEGAL_SASL_STATE)
            self._fail(f"{BY_KEY[key].key.name} {NOT_AUTHENTICATED}")
            return
        self._fail(unserved(key, version))

    def _count_error(self, code: ErrorCode) -> None:
        """Count a refusal for which the client gets a closed connection instead of a response."""
        usage = self._meter.renew(None, self._meter.client_id)
        usage.count_error(code.value, self._services.reactor.now_us())

    def _fail(self, reason: str) -> None:
        """Have the host close the connection, and cancel its requests. Later calls do nothing."""
        if self.close_reason is not None:
            return
        self.close_reason = reason
        self._log.warning("closing connection", peer=self.peer, reason=reason)
        self._drop_pending()

    def _drop_pending(self) -> None:
        self._release_grant()
        self._end_throttle()
        if self._unwatch is not None:
            self._unwatch()
            self._unwatch = None
        self._cancel_open()

    def _cancel_open(self) -> None:
        for slot in self._slots:
            slot.release(self._request_budget)
            _cancel(slot.pending)
            if slot.logged is not None:
                slot.logged.end()
        self._slots.clear()

    def _on_fault(self, key: int, error: Exception) -> None:
        if isinstance(error, CloseConnection):
            self.end(str(error))
        else:
            self.broken(_place(key), error)

    def broken(self, place: str, error: Exception) -> None:
        """Give an unexpected exception to `raftlog.boundary`, and close the connection.

        `place` names where it was caught.
        """
        boundary_of(self._services.reactor).contain(place, error)
        self.end(f"{place}: an unexpected {type(error).__name__} in the broker")


def _place(key: int) -> str:
    return f"request {wire.ApiKey(key).name}"


def _cancel(answer: Any) -> None:
    if isinstance(answer, CancellablePending):
        answer.cancel()


def _records_bytes(body: Any) -> int:
    """Return the size of the records in a Fetch or ShareFetch response."""
    return sum(len(part.records) for topic in body.responses for part in topic.partitions)
