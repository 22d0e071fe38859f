"""Simulates the process of a command-line tool, such as a backup, which a test can kill at any
request."""

from collections.abc import Coroutine, Sequence
from typing import Any

from partitions.clients.kafka import Address, Client, RetryPolicy
from partitions.object_stores.seam import BytesContent, ObjectListing, ObjectStoreError
from partitions.protocol import wire
from partitions.testing.cluster import SimCluster
from partitions.testing.network import SimConnection, SimNetwork
from partitions.testing.object_store import MemoryBucket, MemoryObjectStore
from partitions.testing.tasks import Promise
from partitions.testing.world import node_of


class Killed(BaseException):
    """Unwinds the coroutines of a killed command.

    Each further call raises it again, so cleanup code has no effect.
    """


class SimCommand(SimNetwork):
    """The simulated process of a command, such as a backup. It provides the network and the object
    store, and can be killed at any request."""

    def __init__(self, cluster: SimCluster, bucket: MemoryBucket | None = None) -> None:
        super().__init__(cluster.world, cluster.new_address())
        self.is_killed = False
        self.calls = 0
        """Requests so far, to brokers and to the object store."""
        self.killed_at_call: int | None = None
        self.clock_error_ms = 0
        """The wall clock of the command's machine is this far ahead."""
        self._object_store = MemoryObjectStore(self.process, bucket or MemoryBucket())
        self._connections: list[SimConnection] = []

    def client(self, cluster: SimCluster) -> Client:
        """Return a client whose timeout and retries are about those of the real commands."""
        return Client(
            self, cluster.bootstrap, timeout_s=3, retry=RetryPolicy(6, wait_for_cluster=True)
        )

    def wall_ms(self) -> int:
        return super().wall_ms() + self.clock_error_ms

    async def kill(self) -> None:
        """Kill the command and close its connections. Requests that are in flight may still
        arrive."""
        self.is_killed = True
        for connection in self._connections:
            connection.close()

    async def if_alive(self) -> None:
        """Raise Killed if the command has been killed."""
        if self.is_killed:
            raise Killed

    async def calling(self, name: str) -> None:
        """Count a request that is about to be sent, and kill the command if it is number
        `killed_at_call`.

        `name` is the Kafka API or the object store's operation.
        """
        self.calls += 1
        if self.calls == self.killed_at_call:
            await self.kill()
        await self.if_alive()

    def connection(self, address: Address) -> SimConnection:
        self._connections.append(_Connection(self, node_of(address.host)))
        return self._connections[-1]

    async def sleep(self, seconds: float) -> None:
        await super().sleep(seconds)
        await self.if_alive()

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        async def unless_killed(work: Coroutine[Any, Any, T]) -> Any:
            try:
                return await work
            except Killed:
                return None

        results = await super().gather([unless_killed(work) for work in works])
        await self.if_alive()
        return results

    # --- `partitions.clients.copy.backup.repository.Objects`

    async def _ask(self, operation: str, *arguments: object) -> Any:
        await self.calling(operation)
        answer = Promise[object]()
        getattr(self._object_store, operation)(*arguments, answer.resolve)
        result = await answer
        await self.if_alive()
        if isinstance(result, ObjectStoreError):
            raise result
        return result

    async def put(self, key: str, data: bytes) -> None:
        await self._ask("put", key, BytesContent(data))

    async def get(self, key: str, length: int) -> bytes:
        data: bytes = await self._ask("get", key, 0, length)
        return data

    async def delete(self, keys: Sequence[str]) -> None:
        await self._ask("delete", keys)

    async def folders(self, folder: str) -> tuple[str, ...]:
        names: tuple[str, ...] = await self._ask("folders", folder)
        return names

    async def list(self, folder: str, after: str) -> ObjectListing:
        listing: ObjectListing = await self._ask("list", folder, after)
        return listing


class _Connection(SimConnection):
    _network: SimCommand

    async def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> R:
        await self._network.calling(request.API_KEY.name)
        response = await super().request(request, version, timeout_s, alone)
        await self._network.if_alive()
        return response
