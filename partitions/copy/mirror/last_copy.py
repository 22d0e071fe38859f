"""Copies what can still be read from a source, just before a forced promotion.

Clients wait for the promotion, and the source has often lost brokers. An ordinary cycle would wait
a whole timeout for these in each of its steps. So these cycles hardly wait, and are repeated
instead, until one timeout has passed without progress.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from math import inf
from typing import Any, Final, TypeVar

from partitions import wire
from partitions.client import Address, Client, ClientConnection, ClientError, Network
from partitions.copy.cluster.describing import BRIEF_RETRY_S
from partitions.copy.copier import CopyCycle
from partitions.copy.mirror.following import Mirror
from partitions.copy.model import CopyFault, CopyFaultKind, CopyUnavailable
from partitions.copy.phases import Phase

T = TypeVar("T")
R = TypeVar("R", bound=wire.Response)

PAUSE_S: Final = 1.0


class LastCopy(Mirror):
    """The mirror of a forced promotion. Its `source` should come from `without_silent_brokers`."""

    needs_schemas = False
    """What it leaves behind is lost, which is worse than a record without its schema."""

    def __init__(
        self, source: Client, target: Client, wanted: Callable[[str], bool], phase: Phase
    ) -> None:
        super().__init__(source.retrying_briefly(BRIEF_RETRY_S), target, wanted=wanted, phase=phase)
        self.stall_s = source.timeout_s
        self._patience_s = source.retry.timeout_s

    async def run(self, began_s: float) -> CopyCycle:
        """Return the last cycle, or raise its error. `began_s` is when the source was first asked.

        A cycle makes progress if it copies records, and leaves less unread than all before it.
        Records alone do not count, because producers may go on writing for ever.
        """
        network, fewest_unread = self._network, inf
        give_up_s = began_s + self._patience_s
        while True:
            try:
                done = await self.cycle()
            except (ClientError, CopyUnavailable) as error:
                is_lasting = isinstance(error, ClientError) and not error.retriable
                if is_lasting or network.now_s() + PAUSE_S >= give_up_s:
                    raise
            else:
                left = len(unread(done))
                if done.bytes and left < fewest_unread:
                    give_up_s = network.now_s() + self._patience_s
                fewest_unread = min(fewest_unread, left)
                if not left or network.now_s() + PAUSE_S >= give_up_s:
                    return done
            await network.sleep(PAUSE_S)


def unread(done: CopyCycle) -> list[CopyFault]:
    """Return the faults of a cycle that a later one may not have."""
    return [fault for fault in done.faults if fault.kind is CopyFaultKind.UNAVAILABLE]


def without_silent_brokers(client: Client) -> Client:
    """Return a new client of the same cluster, which gives up a silent broker for good."""
    network = _ImpatientNetwork(client.network)
    return Client(network, client.routes.bootstrap, timeout_s=client.timeout_s, retry=client.retry)


class _ImpatientNetwork:
    """A `Network` in which all connections to a broker fail once opening one has timed out.

    A request that times out does not count, because a short outage of the network causes that too.
    """

    def __init__(self, network: Network) -> None:
        self._network = network
        self._silent: set[Address] = set()

    def connection(self, address: Address) -> ClientConnection:
        return _ImpatientConnection(self._network.connection(address), address, self._silent)

    def now_s(self) -> float:
        return self._network.now_s()

    def wall_ms(self) -> int:
        return self._network.wall_ms()

    async def sleep(self, seconds: float) -> None:
        await self._network.sleep(seconds)

    async def gather(self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        return await self._network.gather(works)


class _ImpatientConnection:
    def __init__(
        self, connection: ClientConnection, address: Address, silent: set[Address]
    ) -> None:
        self._connection = connection
        self._address = address
        self._silent = silent

    @property
    def is_closed(self) -> bool:
        return self._connection.is_closed

    async def open(self, timeout_s: float) -> None:
        if self._address in self._silent:
            raise ConnectionError("it has not answered in time, and is not asked again")
        try:
            await self._connection.open(timeout_s)
        except TimeoutError:
            self._silent.add(self._address)
            raise

    async def request(
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> R:
        return await self._connection.request(request, version, timeout_s, alone)

    def close(self) -> None:
        self._connection.close()
