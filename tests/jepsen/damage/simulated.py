"""The history of a simulated run with faults, for each workload."""

import json
from functools import cache
from random import Random

from jepsen.histories.operation import INFO, NEMESIS, RUN, Op
from jepsen.live import runs
from jepsen.simulated import run_seed
from jepsen.workloads import WORKLOADS
from partitions.testing.logs import quiet_logs
from tests.jepsen.damage import store_runs
from tests.jepsen.workloads.loop import Loop, sound
from tests.kits.clients import registry_runs

SEED = 1
SCENARIOS = {
    "queue": "leader",
    "admin": "topics",
    "table": "compaction",
    "share": "share",
    "delay": "delays",
    **dict.fromkeys(("subscribe", "offsets", "copy"), "groups"),
    **dict.fromkeys(("txn", "copy-once"), "transactions"),
}


@cache
def history_of(workload: str, seed: int = SEED) -> list[Op]:
    """As it is read from a file."""
    if workload in SCENARIOS:
        history = run_seed(workload, SCENARIOS[workload], seed).history
    elif workload == "schemas":
        with quiet_logs():
            history = registry_runs.history_of(seed)
    elif workload == "total-queue":
        ops = Loop(WORKLOADS[workload](), sound(workload)).run(Random(seed))
        history = [Op(INFO, NEMESIS, RUN), *ops, Op(INFO, NEMESIS, RUN, "done", ops[-1].time)]
    else:
        history = store_runs.history_of(workload, seed)
    history = [Op(*each) for each in json.loads(json.dumps(history))]
    assert runs.judge(history, workload).valid
    return history
