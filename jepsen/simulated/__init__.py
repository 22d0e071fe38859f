"""Simulated runs: real brokers on a virtual network, clock and disk (`partitions.testing`).

    quorate jepsen simulate --scenario storm --seeds 100

Workloads, checkers and histories are those of live runs, and so are most faults. Everything that
could differ between two runs depends on the seed, so runs are reproducible to the byte.

Start reading at `run`. `schedule` says when faults happen, `faults` has those that need a
simulation, and `system` applies them to the brokers. `client` and `member` replace client
libraries; the other clients are those of live runs, over `network`. `tiering` adds an object store.
`operator` administers the cluster, and `mistakes` has what an operator can do wrong. `health`
compares what leaders say about their replicas with the truth. `swarm` mixes all of it.
"""

from __future__ import annotations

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
