"""Copies what can still be read from a source, just before a forced promotion.

Clients wait for the promotion, and the source has often lost brokers. An ordinary cycle would wait
a whole timeout for these in each of its steps. So these cycles hardly wait, and are repeated
instead, until one timeout has passed without progress.
"""

from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

from partitions.clients.copy.cluster.describing import BRIEF_RETRY_S
from partitions.clients.copy.copier import CopyCycle
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.model import (
    ClusterDescription,
    CopyFault,
    CopyFaultKind,
    CopyUnavailable,
    SourcePartition,
)
from partitions.clients.copy.phases import Phase
from partitions.clients.kafka import Address, Client, ClientConnection, ClientError, Network
from partitions.protocol import wire

PAUSE_S: Final = 1.0


class LastCopy(Mirror):
    """The mirror of a forced promotion. Its `source` should come from `without_silent_brokers`."""

    needs_schemas = False
    """What it leaves behind is lost, which is worse than a record without its schema."""

    def __init__(
        self,
        source: Client,
        target: Client,
        wanted: Callable[[str], bool],
        phase: Phase,
        *,
        allows_unprotected: bool = False,
    ) -> None:
        super().__init__(
            source.retrying_briefly(BRIEF_RETRY_S),
            target,
            wanted=wanted,
            allows_unprotected=allows_unprotected,
            phase=phase,
        )
        self.stall_s = source.timeout_s
        self._patience_s = source.retry.timeout_s
        self._backlog_ends: dict[SourcePartition, int] = {}
        """The end offset of each partition when the source first told it."""

    async def run(self, began_s: float) -> CopyCycle:
        """Return the last cycle, or raise its error. `began_s` is when the source was first asked.

        A cycle makes progress if it copies records of the backlog, even if it then fails. Later
        records do not count, because producers may go on writing for ever.
        """
        network, give_up_s = self._network, began_s + self._patience_s
        while True:
            bytes_before, reached_before = self.progress.bytes, self._reached()
            try:
                done: CopyCycle | Exception = await self.cycle()
            except (ClientError, CopyUnavailable) as error:
                if isinstance(error, ClientError) and not error.retriable:
                    raise
                done = error
            self.target.refuse_exposed()
            if self.progress.bytes > bytes_before and self._reached() > reached_before:
                give_up_s = network.now_s() + self._patience_s
            is_late = network.now_s() + PAUSE_S >= give_up_s
            if isinstance(done, Exception):
                if is_late:
                    raise done
            elif is_late or not unread(done):
                return done
            await network.sleep(PAUSE_S)

    async def _describe(self) -> ClusterDescription:
        description = await super()._describe()
        for topic in description.topics:
            for partition, span in topic.spans():
                if span:
                    self._backlog_ends.setdefault(partition, span.end)
        return description

    def _reached(self) -> int:
        """Return the sum of the offsets up to which the backlog is copied."""
        ends = self._backlog_ends
        return sum(min(at.offset, ends.get(each, 0)) for each, at in self.positions.items())


def unread(done: CopyCycle) -> list[CopyFault]:
    """Return the faults of a cycle that a later one may not have."""
    return [fault for fault in done.faults if fault.kind is CopyFaultKind.UNAVAILABLE]


def without_silent_brokers(client: Client) -> Client:
    """Return a new client of the same cluster, which gives up a broker that is silent at first."""
    network = _ImpatientNetwork(client.network)
    return Client(network, client.routes.bootstrap, timeout_s=client.timeout_s, retry=client.retry)


class _ImpatientNetwork:
    """A `Network` in which all connections to a broker fail if opening the first has timed out.

    Later timeouts do not count, because a congested link or a short outage causes them too.
    """

    def __init__(self, network: Network) -> None:
        self._network = network
        self._is_silent: dict[Address, bool] = {}

    def connection(self, address: Address) -> ClientConnection:
        return _ImpatientConnection(self._network.connection(address), address, self._is_silent)

    def now_s(self) -> float:
        return self._network.now_s()

    def wall_ms(self) -> int:
        return self._network.wall_ms()

    async def sleep(self, seconds: float) -> None:
        await self._network.sleep(seconds)

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        return await self._network.gather(works)


class _ImpatientConnection:
    def __init__(
        self, connection: ClientConnection, address: Address, is_silent: dict[Address, bool]
    ) -> None:
        self._connection = connection
        self._address = address
        self._is_silent = is_silent

    @property
    def is_receiving_records(self) -> bool:
        return self._connection.is_receiving_records

    @property
    def is_closed(self) -> bool:
        return self._connection.is_closed

    async def open(self, timeout_s: float) -> None:
        if self._is_silent.get(self._address):
            raise ConnectionError("it has not answered in time, and is not asked again")
        try:
            await self._connection.open(timeout_s)
        except TimeoutError:
            self._is_silent.setdefault(self._address, True)
            raise
        self._is_silent[self._address] = False

    async def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> R:
        return await self._connection.request(request, version, timeout_s, alone)

    def close(self) -> None:
        self._connection.close()
