"""Runs Jepsen tests against real brokers on a virtual network, clock and disk
(`partitions.testing`).

    quorate jepsen simulate --scenario storm --seeds 100

Workloads, checkers and histories are those of live runs, and so are most faults. Everything that
could differ between two runs depends on the seed, so runs are reproducible to the byte.

- Start reading at `run`, which is one run of a `plan`. `context` is its shared state, and `runner`
  gives its verdict. `sweep` runs many seeds, `shrinking` removes the faults that a failure does not
  need, and `stored_runs` saves a run.
- `scenarios` names the schedules of faults, `schedule` says when faults happen, and `scripts` has
  exact sequences of them. `faults` and `starts` have the faults that need a simulation, and
  `system` applies them to the brokers.
- `client`, `member` and `transactions` replace client libraries. The other clients are those of
  live runs, over `partitions.testing.network`.
- `background_tasks`, `rejoining`, `delays`, `store` and `tiering` add activity during the faults.
  `operator` administers the cluster, and `mistakes` has what an operator can do wrong.
- `health` compares what leaders report about their replicas with the truth.
- The folder `swarm` mixes all of it, as `draw` chooses for each seed.
- `life_run` has no workload: an operator takes the steps of the folder `life`, whose model says
  which records remain. It and the swarm collect their anomalies in `findings`.
"""

from typing import Final

from jepsen import workloads
from jepsen.simulated.context import CLIENT_POOLS
from jepsen.simulated.plan import SimulationPlan, default_workloads
from jepsen.simulated.runner import RunOutcome, run_seed, simulate
from jepsen.simulated.scenarios import SCENARIOS

WORKLOADS: Final = [
    name for name, made in workloads.WORKLOADS.items() if made().client in CLIENT_POOLS
]
"""Workloads whose clients can run on virtual time."""

__all__ = [
    "SCENARIOS",
    "WORKLOADS",
    "RunOutcome",
    "SimulationPlan",
    "default_workloads",
    "run_seed",
    "simulate",
]
