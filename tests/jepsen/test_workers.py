"""Last reads after the heal: a client that is refused tries again later, not at once."""

from __future__ import annotations

from random import Random
from typing import Any

from jepsen.clients.client import AsyncClient, Failed
from jepsen.histories.operation import Op
from jepsen.workers import RETRY_S, ClientWorker, RunContext
from jepsen.workloads.admin import Admin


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
