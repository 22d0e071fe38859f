"""In a cluster of ten times the size, no job costs more than its share, and no step takes longer.

Work is counted in lines of Python. A step is one callback of the event loop, for which Raft waits.
"""

import pytest

from partitions.broker.api import APIS
from partitions.testing.logs import quiet_logs
from tests.partitions.sim.growth.cluster import PARTITIONS, SizedCluster
from tests.partitions.sim.growth.jobs import jobs
from tests.partitions.sim.growth.requests import DELETIONS, NARROW_KEYS, WIDEST

SIZE = 4
COORDINATORS = 9
TOTAL_FACTOR = 15
"""More than ten, because hashes decide how many of a few groups the measured broker gets."""
WIDER_REQUESTS = {"SHARE_GROUP_HEARTBEAT": 50, "STREAMS_GROUP_HEARTBEAT": 50}
"""Other factors: ten times the members each name ten times the topics."""
SLICE_LINES = 50_000
"""The small cluster does not fill a slice, so any step may grow up to this."""
FULL_SLICES = {
    "loading": 100_000,
    "METADATA": 100_000,
    "metrics": 80_000,
    "DELETE_TOPICS": 80_000,
    "CREATE_TOPICS": 80_000,
    "duty preferred leaders (_check)": 100_000,
}
"""The jobs whose slices are larger."""

ONE_PASS = "one pass of the engine writes to all partitions, so that they share a sync"
ONE_APPEND = "a group's offsets are validated and appended together"
ONE_ENTRY = "the change is one entry of the metadata log"
ASSIGNOR = "one run of the assignor, and one append for the members that arrive together"
ENCODING = "the response is encoded at once"
CHECKS = "all items are validated before the first takes effect"
GROWING = {
    "PRODUCE": (250, ONE_PASS),
    "DELETE_RECORDS": (200, ONE_PASS),
    "END_TXN": (500, ONE_PASS),
    "SHARE_FETCH": (200, "a session's first fetch loads the state of all its partitions"),
    "OFFSET_COMMIT": (80, ONE_APPEND),
    "TXN_OFFSET_COMMIT": (80, ONE_APPEND),
    "OFFSET_DELETE": (80, ONE_APPEND),
    "OFFSET_FETCH": (100, ENCODING),
    "CONSUMER_GROUP_DESCRIBE": (50, ENCODING),
    "SHARE_GROUP_DESCRIBE": (50, ENCODING),
    "STREAMS_GROUP_DESCRIBE": (50, ENCODING),
    "DESCRIBE_CONFIGS": (180, ENCODING),
    "FIND_COORDINATOR": (80, "the request is decoded at once, and the response encoded"),
    "DESCRIBE_TOPIC_PARTITIONS": (160, "one page, up to the request's limit of partitions"),
    "FETCH": (100, "one plan reads all partitions"),
    "ELECT_LEADERS": (100, CHECKS),
    "ALTER_CLIENT_QUOTAS": (100, CHECKS),
    "ALTER_USER_SCRAM_CREDENTIALS": (100, CHECKS),
    "IMPORT_SCRAM_CREDENTIALS": (100, CHECKS),
    "JOIN_GROUP": (60, "all members get their generation together"),
    "CONSUMER_GROUP_HEARTBEAT": (150, ASSIGNOR),
    "SHARE_GROUP_HEARTBEAT": (150, ASSIGNOR),
    "STREAMS_GROUP_HEARTBEAT": (150, ASSIGNOR),
    "assignment": (150, ASSIGNOR),
    "CREATE_ACLS": (150, ONE_ENTRY),
    "DELETE_ACLS": (80, ONE_ENTRY),
    "ALTER_PARTITION_REASSIGNMENTS": (320, f"{ONE_ENTRY}, up to MOVES_PER_ENTRY"),
    "a default of all topics": (80, "a setting holds for all replicas once it is acknowledged"),
}
"""The steps that must grow: by how many lines for each partition of the cluster, and why."""


def measure(size):
    with quiet_logs():
        cluster = SizedCluster(size, COORDINATORS)
        return {name: cluster.measure(work) for name, work in jobs(cluster)}


def test_every_api_has_one_entry():
    assert sorted([*WIDEST, *DELETIONS, *NARROW_KEYS]) == sorted(api.key for api in APIS)


@pytest.mark.guard
def test_work_grows_with_its_job_and_steps_do_not():
    small, large = measure(SIZE), measure(10 * SIZE)
    assert large.keys() >= {*GROWING, *FULL_SLICES}
    assert large["DESCRIBE_LOG_DIRS"].total > 10 * SIZE * PARTITIONS * 5, "handlers are not counted"
    faults = []
    for name, work in large.items():
        usual = small[name].total if name in small else 0
        if work.total > WIDER_REQUESTS.get(name, TOTAL_FACTOR) * usual + SLICE_LINES:
            faults.append(f"{name}: {work.total} lines in all, but {usual} at a tenth of the size")
        per_partition, _ = GROWING.get(name, (0, ""))
        allowed = FULL_SLICES.get(name, SLICE_LINES) + per_partition * 10 * SIZE * PARTITIONS
        if work.longest > allowed:
            faults.append(f"{name}: {work.longest} lines in one step, of {allowed} allowed")
    assert not faults, "\n".join(faults)
