"""Runs of the store's workloads on virtual members, whose leader is killed and cut off."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager
from random import Random
from typing import Any

import trio

import metadata
from jepsen.clients.client import Failed, Unknown
from jepsen.clients.key_value import CLIENTS
from jepsen.histories.operation import INFO, NEMESIS, RUN, Op
from jepsen.workloads import WORKLOADS, semaphore
from jepsen.workloads.workers import ClientWorker, RunContext
from metadata.store.errors import OutcomeUnknown, StoreError
from metadata.store.host.store import Store
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore

WORKERS, RATE = 4, 15
LIMIT_S = 1.5
"""Of an operation."""


def history_of(workload: str, seed: int) -> list[Op]:
    run = _Run(workload, seed)
    virtual_hosts.run(run.store, run.main)
    return run.history


class _Run(RunContext):
    def __init__(self, workload: str, seed: int) -> None:
        self.history: list[Op] = []
        super().__init__(WORKLOADS[workload](), RATE, self.history.append)
        self.store = VirtualStore(seed)
        self._random = Random(seed)

    def now_ns(self) -> int:
        return self.store.service.reactor.now_us() * 1000

    async def pause(self, seconds: float) -> None:
        await trio.sleep(seconds)

    def new_client(self, number: int) -> _Client:
        store = virtual_hosts.local(self.store, 1 + number % 3, self._nursery)
        return _Client(self.workload.client, store)

    async def main(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self.record(INFO, NEMESIS, (RUN, None))
        async with trio.open_nursery() as workers:
            for number in range(WORKERS):
                workers.start_soon(self._work, number, ClientWorker.work)
            await self._disturb()
            self.healed = True
        await self._work(0, ClientWorker.read_all)
        self.record(INFO, NEMESIS, (RUN, "done"))

    async def _work(self, number: int, work: Callable[[ClientWorker], Any]) -> None:
        async with aclosing(ClientWorker(self, number, Random(self._random.random()))) as worker:
            await work(worker)

    async def _disturb(self) -> None:
        service = self.store.service
        for is_killed in True, False:
            await trio.sleep(3)
            node = service.leader(1) or service.nodes[1]
            number = node.id.node
            if is_killed:
                node.crash()
            else:
                service.network.partition([number], sorted(service.nodes.keys() - {number}))
            await trio.sleep(2)
            service.network.heal()
            if is_killed:
                self.store.start(number)


@contextmanager
def _outcomes() -> Iterator[None]:
    try:
        with trio.fail_after(LIMIT_S):
            yield
    except (OutcomeUnknown, trio.TooSlowError) as error:
        raise Unknown(str(error)) from error
    except StoreError as error:
        raise Failed(str(error)) from error


class _Request(Exception):
    """The next one of a blocking client."""


class _Replay:
    """`Keys` that gives the responses so far. A blocking client is run again after each one."""

    def __init__(self, responses: list[Any]) -> None:
        self._responses = responses[::-1]

    def get(self, keys: Sequence[str]) -> Any:
        return self._next([], [metadata.get(key) for key in keys], _found)

    def put(self, values: Mapping[str, str], revisions: Mapping[str, int] | None = None) -> Any:
        when = [metadata.modified(key) == each for key, each in (revisions or {}).items()]
        then = [metadata.put(key, value) for key, value in values.items()]
        return self._next(when, then, lambda done: done.succeeded)

    def _next(self, when: list[Any], then: list[Any], result: Callable[[Any], Any]) -> Any:
        if not self._responses:
            raise _Request(when, then)
        return result(self._responses.pop())

    def close(self) -> None:
        """Nothing to close."""


def _found(done: Any) -> dict[str, tuple[str, int]]:
    rows = [row for found in done.results for row in found]
    return {row.key.decode(): (row.value.decode(), row.modified) for row in rows}


class _Client:
    def __init__(self, kind: str, store: Store) -> None:
        self._kind, self._store = kind, store
        self._token, self._released = 0, trio.Event()

    async def invoke(self, f: str, value: Any) -> Any:
        with _outcomes():
            if self._kind not in CLIENTS:
                return await getattr(self, f"_{f}")(value)
            responses: list[Any] = []
            while True:
                try:
                    return CLIENTS[self._kind](_Replay(responses)).invoke(f, value)
                except _Request as request:
                    responses.append(await self._store.txn(*request.args))

    async def close(self) -> None:
        self._released.set()

    async def _change(self, values: dict[str, int]) -> Any:
        puts = [metadata.put(f"w/{key}", str(value)) for key, value in values.items()]
        return {"revision": (await self._store.txn([], puts)).revision}

    async def _watch(self, after: int) -> Any:
        found = []
        async with self._store.watch(prefix="w/", after=after) as events:
            with trio.move_on_after(0.05):
                async for event in events:
                    found.append([event.revision, event.key.decode()[2:], int(event.value or 0)])
            revision = max(after, events.revision)
        return {"revision": revision, "events": [each for each in found if each[0] <= revision]}

    async def _acquire(self, _: None) -> int:
        self._released = trio.Event()
        await self._store.nursery.start(self._hold, self._released)
        return self._own_token()

    async def _hold(self, released: trio.Event, task_status: Any) -> None:
        token = 0
        try:
            limit = semaphore.LIMIT if self._kind == "semaphore" else 1
            async with self._store.lock("lock", limit=limit, ttl=1, wait=0.5) as held:
                self._held = held
                token = self._token = held.token
                task_status.started()
                await released.wait()
        except StoreError:
            if not token:
                raise
        if self._token == token:
            self._token = 0

    async def _use(self, _: None) -> int:
        if self._kind == "lock":
            return self._own_token()
        if not (await self._store.txn([self._held.is_owner], [metadata.put("user", "")])).succeeded:
            raise Failed("the write was fenced")
        return self._held.token

    def _own_token(self) -> int:
        if not self._token:
            raise Failed("the lock is lost")
        return self._token

    async def _release(self, _: None) -> int:
        self._released.set()
        return self._own_token()
