"""Counts and times the calls of etcd's API, for the `grpc_server_*` metrics."""

from collections.abc import Callable
from typing import Final

from raftlog.histogram import Histogram

CODES: Final = (
    *("OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound"),
    *("AlreadyExists", "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted"),
    *("OutOfRange", "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated"),
)
"""The names of gRPC's status codes, by number."""
_TYPES: Final = ("unary", "client_stream", "server_stream", "bidi_stream")


class CallCounters:
    """The calls, bytes and durations of one method of etcd's API."""

    __slots__ = ("_now_us", "handled", "kind", "received_bytes", "sent_bytes", "started", "took_us")

    def __init__(
        self, now_us: Callable[[], int], many_requests: bool = False, many_responses: bool = False
    ) -> None:
        self._now_us = now_us
        self.kind = _TYPES[many_requests + 2 * many_responses]
        self.started = self.received_bytes = self.sent_bytes = 0
        self.handled = [0] * len(CODES)
        self.took_us = Histogram()

    def start(self) -> int:
        """Count the start of a call, and return the time that `end` needs as `began_us`."""
        self.started += 1
        return self._now_us()

    def end(self, code: int, began_us: int) -> None:
        """Count a call that has completed with this gRPC status code, and record its duration."""
        self.handled[code] += 1
        self.took_us.add(self._now_us() - began_us)
