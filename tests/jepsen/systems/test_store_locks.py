"""The workload `lock` through each API of the store, and the fixture that stands on the suite."""

import subprocess

import pytest

from jepsen.clients.lock_holders import EMBEDDABLE
from jepsen.live.fixture_store import store_cluster
from jepsen.reports import run_directories
from raftlog import launcher
from tests.kits.store.ways_to_hold import WAYS

pytestmark = pytest.mark.live

GUARD = ("asyncio", "member")


@pytest.mark.soak
@pytest.mark.parametrize(
    ("api", "role", "shared"),
    [
        *(pytest.param(*way, False, marks=[pytest.mark.guard] * (way == GUARD)) for way in WAYS),
        *((api, "member", True) for api in EMBEDDABLE),
    ],
)
def test_locks_hold_under_partitions(api, role, shared, tmp_path):
    command = launcher.quorate(
        *("jepsen", "run", "--system=store-locks", "--workload=lock", f"--store={tmp_path}"),
        *(f"--system-option=api={api}", f"--system-option=embedded={role == 'member'}"),
        f"--system-option=shared_lease={shared}",
        *("--nemesis=partition:one", "--nodes=3", "--clients=3", "--time-limit=12", "--seed=1"),
    )
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert run_directories.read_results(tmp_path / run_directories.LATEST)["verdict"]["valid"]


@pytest.mark.guard
def test_the_faults_of_the_fixture_have_their_effect(tmp_path):
    with store_cluster(tmp_path) as cluster:
        assert cluster.leader() != cluster.change_leader()
        cluster.client.put("leased", "", lease=cluster.client.grant(600))
        cluster.expire("leased")
        assert cluster.client.count() == 0
        with pytest.raises(ValueError, match="nobody holds"):
            cluster.expire("leased")
        for member in cluster.addresses[:2]:
            cluster.cut_off(member)
        with pytest.raises(ValueError, match="majority"):
            cluster.change_leader()
        cluster.heal()
        assert cluster.client.put("again", "")
