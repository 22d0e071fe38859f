"""Runs asynchronous clients over blocking sockets in live runs, where each one has a thread."""

from collections.abc import Callable, Coroutine, Iterable
from contextlib import closing
from typing import Any, Final

from jepsen.clients.client import AsyncClient, Failed, Unknown
from jepsen.clients.protocol import new_client
from partitions.clients.kafka import Address, Client, ClientError, FailureStage, Network
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.socket_base import NO_SECURITY
from partitions.clients.kafka.sockets import Sockets, run

type Work[T] = Callable[[Client], Coroutine[Any, Any, T]]

LOOK_S: Final = 1.0
CHANGE_S: Final = 2.0
RESPONSE_BYTES_MAX: Final = 1 << 20


def sockets(security: Security = NO_SECURITY) -> Network:
    """Create the transport through which quorate's own Kafka client reaches real brokers: blocking
    TCP sockets, with these TLS and SASL settings."""
    return Sockets("jepsen", security, response_bytes_max=RESPONSE_BYTES_MAX)


class BlockingClientAdapter:
    """Turns a test client with `async` methods into one with ordinary blocking methods. The wrapped
    client must use blocking sockets, so that its coroutines need no event loop."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client

    def invoke(self, f: str, value: Any) -> Any:
        return run(self._client.invoke(f, value))

    def close(self) -> None:
        run(self._client.close())


def ask[T](broker: Address, look: Work[T], security: Security = NO_SECURITY) -> T | None:
    """Call `look` with a new client of this broker, and return its result, or None if it fails."""
    try:
        with closing(new_client(sockets(security), [broker], LOOK_S)) as client:
            return run(look(client))
    except ClientError:
        return None


def ask_any[T](brokers: Iterable[Address], work: Work[T], security: Security = NO_SECURITY) -> T:
    """Call `work` with a client of each broker in turn, and return the first result.

    Raise Failed if a broker responds with an error code, and Unknown if none responds.
    """
    reason = "no broker responds"
    for broker in brokers:
        try:
            with closing(new_client(Sockets("jepsen", security), [broker], CHANGE_S)) as client:
                return run(work(client))
        except ClientError as error:
            if error.failure is FailureStage.ERROR_CODE:
                raise Failed(error.code.name) from error
            reason = error.reason
    raise Unknown(reason)
