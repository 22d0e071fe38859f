"""Takes the steps of a cluster's life, and checks the cluster after each."""

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import INFO, NEMESIS
from jepsen.simulated.life import brokers, checks
from jepsen.simulated.life.state import Life
from jepsen.simulated.life.steps import STEPS
from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.run import SimulatedRun
from jepsen.simulated.schedule import ScheduledFault
from raftlog.testing.network import LinkQuality


class LifeRun(SimulatedRun):
    """One run of the scenario `life`. Its history has only the steps."""

    def __init__(self, plan: SimulationPlan) -> None:
        super().__init__(plan)
        self.cluster.world.network.set_quality(LinkQuality())
        self._first_file = brokers.first_file(plan.random("file"))
        self.life = Life(self.cluster, self._first_file)

    def verdict(self) -> Verdict:
        return self.life.findings.verdict()

    async def _story(self) -> None:
        self.cluster.world.note(-1, "file", self._first_file)
        await brokers.start_cluster(self.life, self._first_file)
        self.context.begin()
        for number, step in self._plan.steps():
            await self._take(number, step)
            if not self.verdict().valid:
                return  # The model no longer knows the cluster's state.
        await checks.erasure(self.life)

    async def _take(self, number: int, drawn: ScheduledFault) -> None:
        life, step, note = self.life, STEPS[drawn.fault], self.cluster.world.note
        if life.trouble is not None and life.trouble not in step.tolerates:
            note(-1, "end", life.trouble.value)
            await brokers.end_trouble(life)
        note(-1, "step", number, drawn.fault)
        done = await step.take(life, self._plan.random(f"step {number}"))
        note(-1, "done", done)
        self.context.record(INFO, NEMESIS, (drawn.fault, done))
        life.model.apply_rules()
        await self.context.pause(drawn.lasts_s)
        await checks.records(life)
        self.context.check_processes()
