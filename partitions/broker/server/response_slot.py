"""Reserves a request's place in its connection's order of responses, and encodes the response."""

import struct
from collections.abc import Sequence
from typing import Any

from partitions.broker.api import EncodedBody, ServedApi
from partitions.broker.api.framework.authorization import REFUSALS
from partitions.broker.api.framework.client_traffic import ClientUsage
from partitions.broker.api.request_log import LoggedRequest
from partitions.broker.api.security.authentication import BareToken
from partitions.broker.ops.requests import ApiCounters
from partitions.broker.pending import Pending
from partitions.broker.security.quotas import ClientLimits
from partitions.broker.server.request_budget import RequestBudget, Reservation
from partitions.protocol import wire
from raftlog.types import Buffer

SIZE_BYTES = 4
"""Every frame starts with its length as an int32, which takes this many bytes."""
_PREFIX = struct.Struct(">ii").pack
_COUNTED_APIS = frozenset(
    {wire.ApiKey.PRODUCE, wire.ApiKey.IMPORT_BATCHES, wire.ApiKey.FETCH, wire.ApiKey.SHARE_FETCH}
)
"""Every error of these APIs counts for its client. Others have errors in their normal course.
Logins count their own, since a client may not wait for the delayed response."""
_DENIALS = frozenset([code.value for code in REFUSALS.values()])
"""These errors count in every API: a client that lacks an ACL seldom gets as far as to Produce."""


class Slot:
    """Holds one request's place in its connection's queue of responses, which are sent in the order
    of the requests.

    `buffers` is None until the response is ready. Until then, the request counts against the
    broker's memory budget for requests.
    """

    __slots__ = (
        "api",
        "buffers",
        "correlation_id",
        "held",
        "limits",
        "logged",
        "pending",
        "received_us",
        "reservation",
        "usage",
        "version",
    )

    def __init__(
        self,
        api: ServedApi[Any],
        version: int,
        correlation_id: int,
        received_us: int,
        usage: ClientUsage,
    ) -> None:
        self.api = api
        self.version = version
        self.correlation_id = correlation_id
        self.received_us = received_us
        self.usage = usage
        self.buffers: list[Buffer] | None = None
        self.pending: Pending[Any] | None = None
        self.reservation: Reservation | None = None
        """The memory of a request that arrived in several reads."""
        self.held = 0
        """The size of a request that arrived whole, which counts against the request budget until
        it is answered; otherwise 0."""
        self.limits: ClientLimits | None = None
        """The client's quotas, or None if none applies to this request."""
        self.logged: LoggedRequest | None = None
        """The request's line in the request log, or None if it gets none."""

    def release(self, request_budget: RequestBudget) -> None:
        """Stop counting this request against the broker's memory budget for requests. Call this
        once it is answered or cancelled."""
        if self.held:
            request_budget.answered(self.held)
        elif self.reservation is not None:
            request_budget.release(self.reservation)
        self.held, self.reservation = 0, None


def encoded(slot: Slot, body: Any, counters: ApiCounters) -> list[Buffer]:
    """Encode a response frame, and count its error codes. An invalid body raises an exception."""
    if type(body) is EncodedBody:
        _count_errors(slot, body.errors, counters)
        return [_PREFIX(SIZE_BYTES + len(body.tail), slot.correlation_id), body.tail]
    if type(body) is BareToken:
        counters.note_codes([body.error_code] if body.error_code else [])
        token = body.auth_bytes
        return [] if token is None else [len(token).to_bytes(SIZE_BYTES, "big") + token]
    buffers = wire.encode_response(slot.api.key, slot.version, slot.correlation_id, body)
    _count_errors(slot, counters.find(body), counters)
    return buffers


def _count_errors(slot: Slot, codes: Sequence[int], counters: ApiCounters) -> None:
    if codes:
        counters.note_codes(codes)
        for code in codes:
            if slot.api.key in _COUNTED_APIS or code in _DENIALS:
                slot.usage.count_error(code, slot.received_us)


def with_throttle_time(body: Any, throttle_ms: int) -> Any:
    """Return the response with its throttle time set, if its API has such a field."""
    if type(body) is EncodedBody:
        return body.throttled(throttle_ms)
    if hasattr(body, "throttle_time"):
        body.throttle_time = throttle_ms
    return body
