"""The suite's workload `schemas` in simulation, while instances and brokers are killed."""

from contextlib import aclosing
from random import Random
from typing import Any

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.schemas import number_of, text_of
from jepsen.histories.operation import INFO, NEMESIS, RUN, Op
from jepsen.workloads import WORKLOADS
from jepsen.workloads.workers import ClientWorker, RunContext
from partitions.clients.registry.checks import SchemaDraft
from partitions.clients.registry.codes import NOT_CHANGED, RegistryRefusal
from tests.kits.clients.registry import SECOND_US, TOPIC, Instance, Killed, started

WORKERS, RATE = 4, 5


def history_of(seed: int, faults: int = 4, instances: int = 2) -> list[Op]:
    run = _Run(seed, instances)
    run.cluster.run(run.main(faults), limit_us=600 * SECOND_US)
    return run.history


class _Run(RunContext):
    def __init__(self, seed: int, instances: int) -> None:
        self.history: list[Op] = []
        super().__init__(WORKLOADS["schemas"](), RATE, self.history.append)
        self.cluster = started(seed, {"segment.bytes": "4000"})
        self.instances = [Instance(self.cluster) for _ in range(instances)]
        self._random = Random(seed)

    def now_ns(self) -> int:
        return self.cluster.reactor.now_us() * 1000

    async def pause(self, seconds: float) -> None:
        await self.cluster.sleep(round(seconds * SECOND_US))

    def new_client(self, number: int) -> _Client:
        return _Client(self.instances, number % len(self.instances))

    async def main(self, faults: int) -> None:
        self.record(INFO, NEMESIS, (RUN, None))
        workers = [self.cluster.spawn(self._work(n, ClientWorker.work)) for n in range(WORKERS)]
        for _ in range(faults):
            await self.pause(self._random.uniform(0.3, 1))
            await self._disturb()
        self.healed = True
        for worker in workers:
            assert await worker, "a client cannot write after the heal"
        for number in range(len(self.instances)):
            await self._work(number, ClientWorker.read_all)
        self.record(INFO, NEMESIS, (RUN, "done"))

    async def _work(self, number: int, work: Any) -> Any:
        async with aclosing(ClientWorker(self, number, Random(self._random.random()))) as worker:
            return await work(worker)

    async def _disturb(self) -> None:
        cluster, random = self.cluster, self._random
        number = random.randrange(len(self.instances))
        victim = self.instances[number]

        async def restart() -> None:
            await victim.kill()
            self.instances[number] = Instance(cluster)

        hooks = random.choice([victim.before, victim.after])
        hooks[random.choice(["PRODUCE", "END_TXN"])] = restart
        await self.pause(random.uniform(0, 0.5))
        any_broker = random.choice(cluster.running())
        broker = random.choice([cluster.leader(TOPIC, 0) or any_broker, any_broker])
        fault = random.choice(["crash", "cut", "all"])
        if fault == "cut":
            cluster.cut_off(broker.node)
        for each in {"crash": [broker], "all": cluster.running()}.get(fault, ()):
            each.crash()
        await self.pause(random.uniform(0.2, 2.5))
        cluster.heal()
        cluster.start()


class _Client:
    def __init__(self, instances: list[Instance], number: int) -> None:
        self._instances, self._number = instances, number

    async def invoke(self, f: str, value: Any) -> Any:
        try:
            return await self._invoke(self._instances[self._number], f, value)
        except (Killed, RegistryRefusal) as error:
            is_refused = f == "register" and str(error).startswith(NOT_CHANGED)
            raise (Failed if is_refused or f in ("read", "look") else Unknown)(str(error)) from None

    async def _invoke(self, instance: Instance, f: str, value: Any) -> Any:
        if f == "register":
            done = await instance.registry.register(value[0], SchemaDraft(text_of(value[1])))
            return [*value, done.schema.id, done.version]
        if f == "delete":
            await instance.delete(value)
            return value
        if f == "look":
            found = (await instance.reader.recent()).schemas.get(value[0])
            found = found or (await instance.reader.current()).schemas.get(value[0])
            return [value[0], found and number_of(found.value.schema)]
        versions = (await instance.reader.current()).versions(value[0])
        rows = [[v.number, v.schema.id, number_of(v.schema.value.schema)] for v in versions]
        return [value[0], rows]

    async def close(self) -> None:
        """Nothing to close."""
