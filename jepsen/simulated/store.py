"""Checks that the brokers' embedded key-value store stays linearizable while the voters change,
with the workload `register`."""

from collections.abc import Callable
from random import Random
from typing import Any, Final

from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op
from jepsen.simulated.background_tasks import change_voters
from jepsen.simulated.context import SimulatedContext
from jepsen.workloads.register import KEYS, RegisterWorkload
from metadata.store import values
from metadata.store.errors import NoSpace, StoreError
from metadata.store.member import StoreMember
from metadata.store.operations import Txn
from metadata.store.state.rows import VALUE
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation
from partitions.testing.tasks import Promise

SETTINGS: Final = {"store.listener": "127.0.0.1:7001"}
CLIENTS: Final = 3
TIMEOUT_US: Final = 1_000_000
PAUSE_US: Final = 100_000
PATIENCE_US: Final = 30_000_000
"""After the last fault, the Raft group of the brokers' embedded key-value store has this long to
get the same voters as the metadata quorum."""


async def follow_voters(context: SimulatedContext, random: Random) -> None:
    """Keep changing the voters of the metadata quorum, while clients read and write the brokers'
    embedded key-value store, whose own voters must follow."""
    changing = context.cluster.spawn(change_voters(context, Random(random.random())))
    await use_store(context.cluster, random, lambda: changing.done)


async def use_store(cluster: SimCluster, random: Random, is_over: Callable[[], bool]) -> None:
    """Read and write the brokers' embedded key-value store until `is_over()`. Raises Violation
    unless its Raft group then gets the same voters as the metadata quorum, and all operations,
    including a final round of reads, are linearizable."""
    clients = _Clients(cluster, random)
    for task in [cluster.spawn(clients.work(is_over)) for _ in range(CLIENTS)]:
        await task
    due_us = cluster.reactor.now_us() + PATIENCE_US
    unread = sorted({op.value[0] for op in clients.history} or range(KEYS))
    while unread or not follows(cluster):
        if cluster.reactor.now_us() > due_us:
            raise Violation(
                "stranded-store",
                "after the faults, the key-value store does not serve reads, or its voters "
                "differ from the voters of the metadata quorum",
            )
        await cluster.sleep(PAUSE_US)
        if unread and follows(cluster) and await clients.invoke("read", [unread[-1], None]):
            unread.pop()
    verdict = clients.workload.judge(clients.history)
    if not verdict.valid:
        raise Violation(
            "nonlinearizable-store", f"the store is not linearizable: {verdict.anomalies}"
        )


def follows(cluster: SimCluster) -> bool:
    """Return whether the Raft leader of the brokers' embedded key-value store has the same voters
    as the metadata quorum."""
    controller = cluster.controller()
    if controller is None:
        return False
    wanted = controller.broker.metadata.group.node.configuration
    views = {broker.node: broker.broker.store_copy.view() for broker in cluster.running()}
    return any(
        view is not None and view.leader == node and {*view.voters} == {*wanted.voters}
        for node, view in views.items()
    )


class _Clients:
    """Simulated clients of the brokers' embedded key-value store. Each operation is its own Jepsen
    process, and goes to a random broker that serves the store."""

    def __init__(self, cluster: SimCluster, random: Random) -> None:
        self.workload = RegisterWorkload()
        self.history: list[Op] = []
        self._cluster = cluster
        self._random = random

    async def work(self, is_over: Callable[[], bool]) -> None:
        while not is_over():
            await self._cluster.sleep(self._random.randrange(PAUSE_US))
            await self.invoke(*self.workload.next(self._random.randrange(CLIENTS), self._random))

    async def invoke(self, f: str, value: Any) -> bool:
        """Run one operation on the brokers' embedded key-value store, record it in the history, and
        return whether it has succeeded."""
        copies = [broker.broker.store_copy for broker in self._cluster.running()]
        members = [copy.member for copy in copies if copy.member is not None and copy.is_open]
        if not members:
            return False
        member, reactor = self._random.choice(members), self._cluster.reactor
        process, ended = len(self.history), Promise[tuple[str, Any]]()
        self.history.append(Op(INVOKE, process, f, value, reactor.now_us() * 1000))
        give_up = _read(member, value, ended) if f == "read" else _write(member, f, value, ended)
        late = (FAIL if f == "read" else INFO, value)
        reactor.post_at(reactor.now_us() + TIMEOUT_US, lambda: ended.resolve(late))
        kind, result = await ended
        give_up()
        self.history.append(Op(kind, process, f, result, reactor.now_us() * 1000))
        self.workload.ended(self.history[-1])
        return kind == OK


def _read(member: StoreMember, value: Any, ended: Promise[tuple[str, Any]]) -> Callable[[], object]:
    def current() -> None:
        row = member.machine.keys.get(b"%d" % value[0])
        ended.resolve((OK, [value[0], None if row is None else int(row[VALUE])]))

    member.reads.confirm(current)
    return lambda: member.reads.forget(current)


def _write(
    member: StoreMember, f: str, value: Any, ended: Promise[tuple[str, Any]]
) -> Callable[[], object]:
    def done(result: Any, error: StoreError | None) -> None:
        ended.resolve((INFO if error else OK if result[1][0] else FAIL, value))

    key, new = str(value[0]), value[1][1] if f == "cas" else value[1]
    when = (values.value(key) == str(value[1][0]),) if f == "cas" else ()
    try:
        member.write(Txn(when, (values.put(key, str(new)),)), done)
    except NoSpace:
        ended.resolve((FAIL, value))
    return lambda: member.session.give_up(done)
