"""Request counters by API, over all connections.

A request costs two additions when it is received, and at its response a scan of the error codes,
two additions and the histogram's two. A scrape reads the same integers.
"""

from __future__ import annotations

from collections.abc import Sequence

from partitions.wire import ApiKey, error_finder
from raftlog.histogram import Histogram


class ApiCounters:
    """The counters of one API."""

    __slots__ = (
        "bytes_in",
        "bytes_out",
        "errors",
        "find",
        "latency_us",
        "requests",
        "throttled_ms",
        "throttled_requests",
    )

    def __init__(self, key: ApiKey) -> None:
        self.find = error_finder(key)
        """Finds the error codes in a response."""
        self.requests = 0
        """Requests received, answered or not."""
        self.bytes_in = self.bytes_out = 0
        """Bytes of requests, without size prefixes, and of responses, with them."""
        self.errors: dict[int, int] = {}
        """Number of each error code; one response may hold several."""
        self.latency_us = Histogram()
        """From the end of the request's receipt until its response is encoded."""
        self.throttled_requests = self.throttled_ms = 0
        """Requests after which clients had to wait because of a quota, and for how long."""

    def answered(self, size: int, took_us: int) -> None:
        """A response of `size` bytes is ready, `took_us` after its request was."""
        self.bytes_out += size
        self.latency_us.add(took_us)

    def throttled(self, wait_ms: int) -> None:
        """The client has to wait after a request."""
        self.throttled_requests += 1
        self.throttled_ms += wait_ms

    def note_codes(self, codes: Sequence[int]) -> None:
        """Count the error codes of a response."""
        for code in codes:
            self.errors[code] = self.errors.get(code, 0) + 1


class RequestCounters:
    """The counters of one broker."""

    def __init__(self) -> None:
        self._by_key: dict[ApiKey, ApiCounters] = {}

    def of(self, key: ApiKey) -> ApiCounters:
        """The counters of an API, created at its first use."""
        try:
            return self._by_key[key]
        except KeyError:
            return self._by_key.setdefault(key, ApiCounters(key))

    def statistics(self) -> dict[str, ApiCounters]:
        """Counters by the API's name in Kafka's metrics (`ListOffsets`); read-only."""
        return {api_name(ApiKey(key)): self._by_key[key] for key in sorted(self._by_key)}


def api_name(key: ApiKey) -> str:
    """`LIST_OFFSETS` as Kafka writes it in metrics: `ListOffsets`."""
    return "".join(word.capitalize() for word in key.name.split("_"))
