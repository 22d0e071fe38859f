"""A process that simulates whole brokers for each line of its input, and answers with its speed.

It also runs with the packages of an earlier commit, so it uses only what that has.
"""

import gc
import json
import sys
import time

from jepsen import simulated

SEED = 5000
RUNS = (("queue", "leader"), ("subscribe", "groups"), ("txn", "transactions"))
"""Workloads and scenarios."""
_PLAN = vars(simulated).get("Plan") or simulated.SimulationPlan
"""Up to release 0.4.0, the class is called `Plan`."""


def measure() -> dict[str, float]:
    """Simulated seconds for each second of processor time, the checks included."""
    gc.collect()
    begin, simulated_us = time.process_time(), 0
    for workload, scenario in RUNS:
        outcome = simulated.simulate(_PLAN(workload, scenario, SEED))
        if not outcome.verdict.valid:
            raise SystemExit(f"this simulation fails: {outcome.plan.command()}")
        simulated_us += outcome.simulated_us
    simulated_s = simulated_us / 1e6
    return {
        "simulated_per_second": simulated_s / (time.process_time() - begin),
        "simulated_s": simulated_s,
    }


if __name__ == "__main__":
    print(json.dumps({}), flush=True)
    for _ in sys.stdin:
        print(json.dumps(measure()), flush=True)
