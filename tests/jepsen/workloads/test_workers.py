"""After the last heal, a client that fails tries again later, and is replaced if that lasts."""

from random import Random
from typing import Any

from jepsen.clients.client import AsyncClient, Failed
from jepsen.histories.operation import OK, Op
from jepsen.workloads.admin import Admin
from jepsen.workloads.bases import ReadsAll
from jepsen.workloads.lock import LockWorkload
from jepsen.workloads.queue import KEYS, QueueWorkload
from jepsen.workloads.workers import RETRY_S, ClientWorker, RunContext


class Refusing:
    """A client of a broker that has no image yet."""

    async def invoke(self, f: str, value: Any) -> Any:
        raise Failed("LEADER_NOT_AVAILABLE")

    async def close(self) -> None:
        pass


class Context(RunContext):
    slept_s = 0.0

    def now_ns(self) -> int:
        return int(self.slept_s * 1e9)

    async def pause(self, seconds: float) -> None:
        self.slept_s += seconds

    def new_client(self, number: int) -> AsyncClient:
        return Refusing()


async def test_reads_that_fail_at_once_are_spread_over_time() -> None:
    history: list[Op] = []
    context = Context(Admin(), 10, history.append)
    await ClientWorker(context, 0, Random(1)).read_all()
    assert len(history) > 100
    assert context.slept_s >= RETRY_S * len(history) / 2 - RETRY_S


async def test_final_reads_go_on_while_they_succeed():
    class Numbers(ReadsAll):
        def final_reads(self):
            return [("read", number) for number in range(300)]

    class Slow(Refusing):
        async def invoke(self, f, value):
            await context.pause(1)
            return value

    history = []
    context = Context(Numbers(), 10, history.append)
    context.new_client = lambda number: Slow()
    await ClientWorker(context, 0, Random(1)).read_all()
    assert {op.value for op in history if op.type == OK} == set(range(300))


def test_only_quiet_keys_need_no_write_after_the_heal():
    workload = QueueWorkload()
    context = Context(workload, 10, lambda op: None)
    context.healed = True
    for key in KEYS[2:]:
        context.record(OK, 0, ("send", [["send", key, [0, 1]]]))
    workload.quiet_keys.add(0)
    assert not context.awaited.is_over()
    workload.quiet_keys.add(1)
    assert context.awaited.is_over()


async def test_a_dead_client_is_replaced_but_not_at_every_failure():
    class Granting(Refusing):
        async def invoke(self, f, value):
            return 1

    clients, history = [Refusing(), Refusing(), Granting()], []
    context = Context(LockWorkload(), 10, history.append)
    context.new_client = lambda number: clients.pop(0)
    context.healed, context.client_grace_s = True, 2
    assert await ClientWorker(context, 0, Random(1)).work()
    assert history[-1].process == 2 and 4 <= context.slept_s < 5
