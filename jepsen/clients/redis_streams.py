"""A client that uses Redis streams as logs: a send adds an entry, and a poll reads the next
ones."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from jepsen.clients.client import Failed, Unknown, number_in

TIMEOUT_S: Final = 3.0
POLL_MS: Final = 100
POLLED_MAX: Final = 500
PLACES: Final = 1 << 20
"""A Redis stream entry's id, `MILLISECONDS-SEQUENCE`, is converted to an integer offset as
milliseconds times this number, plus the sequence. So this many entries per millisecond fit."""


def offset_of(entry: bytes) -> int:
    """Convert a stream entry's id, `MILLISECONDS-SEQUENCE`, to an integer offset with the same
    order."""
    time_ms, number = entry.decode().split("-")
    return int(time_ms) * PLACES + int(number)


def entry_at(offset: int) -> str:
    """Convert an offset back to the id of a stream entry."""
    return "{}-{}".format(*divmod(offset, PLACES))


def _connect(host: str, port: int) -> redis.Redis:
    """Connect without retries, which could duplicate entries."""
    return redis.Redis(host, port, socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0))


def knows(host: str, port: int, others: int) -> bool:
    """Return whether this Sentinel knows exactly `others` replicas, and as many other Sentinels."""
    try:
        with _connect(host, port) as sentinel:
            (found,) = (each for each in sentinel.sentinel_masters().values())
    except redis.RedisError, ValueError:
        return False
    return bool(found["num-slaves"] == found["num-other-sentinels"] == others)


def primary(service: str, sentinels: Sequence[tuple[str, int]]) -> tuple[str, int] | None:
    """Ask the Sentinels for the primary's address. Return None if none of them can name it."""
    settings = {"socket_timeout": TIMEOUT_S}
    try:
        host, port = Sentinel(sentinels, sentinel_kwargs=settings).discover_master(service)
    except redis.RedisError:
        return None
    return str(host), int(port)


def promote_another(service: str, sentinel: tuple[str, int]) -> None:
    """Make Sentinel elect another primary, and the old one a replica. Raises Failed and Unknown."""
    try:
        with _connect(*sentinel) as connection:
            connection.execute_command("SENTINEL FAILOVER", service)
    except redis.ResponseError as error:
        raise Failed(str(error)) from error
    except redis.RedisError as error:
        raise Unknown(str(error)) from error


class StreamsClient:
    """A `Client` for Redis streams. It asks Sentinel for the primary, and again only after an
    error."""

    def __init__(self, service: str, sentinels: Sequence[tuple[str, int]]) -> None:
        self._service = service
        self._sentinels = Sentinel(sentinels, sentinel_kwargs={"socket_timeout": TIMEOUT_S})
        self._primary: redis.Redis | None = None
        self._next: dict[int, int] = {}
        self._keys: list[int] = []

    def invoke(self, f: str, value: Any) -> Any:
        if f == "assign":
            self._keys = value
            return value
        with self._connected() as primary:
            return [self._do(primary, *each) for each in value]

    @contextmanager
    def _connected(self) -> Iterator[redis.Redis]:
        try:
            if self._primary is None:
                self._primary = _connect(*self._sentinels.discover_master(self._service))
                self._primary.ping()
        except redis.RedisError as error:
            self.close()
            raise Failed(str(error)) from error
        try:
            yield self._primary
        except redis.ResponseError as error:
            self.close()
            raise Failed(str(error)) from error  # the node has become a replica
        except redis.RedisError as error:
            self.close()
            raise Unknown(str(error)) from error

    def _do(self, primary: redis.Redis, what: str, key: int = 0, value: int = 0) -> list[Any]:
        if what == "send":
            entry: Any = primary.xadd(f"log-{key}", {"value": value})
            return ["send", key, [offset_of(entry), value]]
        after: Any = {f"log-{each}": entry_at(self._next.get(each, 0)) for each in self._keys}
        found: Any = primary.xread(after, POLLED_MAX, POLL_MS)
        records = {
            int(name.decode().removeprefix("log-")): [
                [offset_of(entry), number_in(fields.get(b"value"))] for entry, fields in entries
            ]
            for name, entries in found
        }
        self._next |= {key: each[-1][0] for key, each in records.items()}
        return ["poll", records]

    def close(self) -> None:
        if self._primary is not None:
            self._primary.close()
            self._primary = None
