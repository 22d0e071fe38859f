"""Counts requests, bytes, errors and latency for each Kafka API, over all connections.

The counters are plain integers, which a metrics scrape reads directly. Updating them is cheap: a
request costs two additions, and its response four additions and a scan for error codes.
"""

from collections.abc import Sequence

from partitions.protocol.wire import ApiKey, error_finder
from raftlog.histogram import Histogram


class ApiCounters:
    """The request statistics of one Kafka API, such as Produce, since the broker started."""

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
        """The function that extracts the error codes from a response of this API."""
        self.requests = 0
        """All that were received, whether or not they were answered."""
        self.bytes_in = self.bytes_out = 0
        """Request bytes are counted without the size prefix, and response bytes with it."""
        self.errors: dict[int, int] = {}
        """How often each error code was sent. One response may hold several."""
        self.latency_us = Histogram()
        """Latency is measured from a request's last byte until its response is encoded."""
        self.throttled_requests = self.throttled_ms = 0
        """The requests that a quota throttled, and their total wait."""

    def answered(self, size: int, took_us: int) -> None:
        """Count a response of `size` bytes that was ready `took_us` after its request arrived."""
        self.bytes_out += size
        self.latency_us.add(took_us)

    def throttled(self, wait_ms: int) -> None:
        """Count a request after which a quota makes the client wait for `wait_ms`."""
        self.throttled_requests += 1
        self.throttled_ms += wait_ms

    def note_codes(self, codes: Sequence[int]) -> None:
        """Count the error codes of a response."""
        for code in codes:
            self.errors[code] = self.errors.get(code, 0) + 1


class RequestCounters:
    """The request statistics of one broker, with one `ApiCounters` for each Kafka API in use."""

    def __init__(self) -> None:
        self._by_key: dict[ApiKey, ApiCounters] = {}

    def of(self, key: ApiKey) -> ApiCounters:
        """Return the counters of a Kafka API, and create them at the first use."""
        try:
            return self._by_key[key]
        except KeyError:
            return self._by_key.setdefault(key, ApiCounters(key))

    def statistics(self) -> dict[str, ApiCounters]:
        """Return the counters by API name, such as `ListOffsets`. Callers must not modify them."""
        return {api_name(ApiKey(key)): self._by_key[key] for key in sorted(self._by_key)}


def api_name(key: ApiKey) -> str:
    """Return an API's name as Kafka's metrics spell it: `ListOffsets` for `LIST_OFFSETS`."""
    return "".join(word.capitalize() for word in key.name.split("_"))
