"""With ten times the tiered partitions, delay topics and queues, no job or command costs more than
its share, and no step of the event loop would take 100 ms at 50,000 replicas of this mix."""

from functools import partial

import pytest

from partitions.broker.api.admin import reports
from partitions.broker.api.discovery import metadata
from partitions.broker.delays import starts
from partitions.broker.ops import tiering
from partitions.broker.tiering import service
from partitions.clients.kafka import pipeline
from partitions.clients.tools.admin import delays
from partitions.clients.tools.admin.queues import lookup
from partitions.clients.tools.admin.tiering import states
from partitions.testing.logs import quiet_logs
from tests.kits.growth import lines_run
from tests.partitions.sim.growth.cluster import LINES_PER_US
from tests.partitions.sim.growth.features import PARTITIONS, FeatureCluster, jobs

SIZE = 2
TOTAL_FACTOR = 15
BACKGROUND_LINES = 50_000
"""Heartbeats and periodic tasks may fall into a job."""
ADDED_REPLICAS = 9 * SIZE * (3 * PARTITIONS + 1)
LINES_PER_REPLICA = 100_000 * LINES_PER_US // 50_000
"""A step that grows by this much reaches 100 ms at 50,000 replicas."""
SLICES = [
    (metadata, "PARTITIONS_PER_PASS"),
    (reports, "PARTITIONS_PER_PASS"),
    (service, "REPLICAS_PER_PASS"),
    (starts, "STARTS_PER_TURN"),
    (tiering, "PAUSE_EVERY"),
    (states, "AT_ONCE"),
    (delays, "TOPICS_PER_REQUEST"),
    (lookup, "_SETTINGS_AT_ONCE"),
    (pipeline, "IN_FLIGHT_MAX"),
]
"""These are made so small that both clusters fill them."""
OTHER_SLICES = {
    "uploads": 20_000,
    "sweeps and audits": 30_000,
    "deliveries": 20_000,
    "deletion": 50_000,
    "metrics": 20_000,
    "cluster status": 6_000,
}
"""Up to these lines, steps may grow by work that `test_steps` covers, such as checkpoints, or the
encoding of a Metadata response."""


def measure(size):
    """Return each job's meter of the broker, and the lines that its client has run."""
    found = {}
    with quiet_logs():
        cluster = FeatureCluster(size)

        def run(name, work):
            found[name] = cluster.measure(work)

        clients = {
            name: lines_run(partial(run, name, work), "/partitions/", without="/testing/")
            for name, work in jobs(cluster)
        }
    return found, clients


@pytest.mark.guard
def test_work_grows_with_its_job_and_steps_do_not(monkeypatch):
    for module, name in SLICES:
        monkeypatch.setattr(module, name, 8)
    (small, small_clients), (large, large_clients) = measure(SIZE), measure(10 * SIZE)
    assert large_clients["queue list"] > 10 * SIZE * 1000, "commands are not counted"
    faults = []
    for name, work in large.items():
        for where, usual, lines in (
            ("broker", small[name].total, work.total),
            ("client", small_clients[name], large_clients[name]),
        ):
            if lines > TOTAL_FACTOR * usual + BACKGROUND_LINES:
                faults.append(f"{name}: {lines} lines in the {where}, but {usual} at a tenth")
        growth = (work.longest - small[name].longest) // ADDED_REPLICAS
        if growth > LINES_PER_REPLICA and work.longest > OTHER_SLICES.get(name, 0):
            faults.append(f"{name}: a step grows by {growth} lines for each replica")
    assert not faults, "\n".join(faults)
