"""`quorate dev` and the fixture on a small disk, and without a home directory."""

import subprocess
import sys
from types import SimpleNamespace

import pytest

from cli.dev import plan as plans
from cli.dev.directories import prepare
from metadata.cluster.settings.loading import load_settings
from partitions.clients.tools.errors import PreconditionFailed
from partitions.clients.tools.provisioning import small_disks
from partitions.clients.tools.provisioning.small_disks import MIB, RESERVE, SEGMENT


@pytest.fixture
def prepared(tmp_path, monkeypatch):
    def run(free_mib, nodes, of_test=None):
        usage = SimpleNamespace(free=free_mib * MIB)
        monkeypatch.setattr(small_disks, "disk_usage", lambda path: usage)
        plan = plans.obtain(tmp_path, nodes, 9092)
        assert not prepare(plan, tmp_path / plans.PLAN_FILE, fsync=False, of_test=of_test)
        settings = load_settings(plan.brokers[0].config.read_text())
        return settings.integer(SEGMENT) // MIB, settings.integer(RESERVE) // MIB

    return run


@pytest.mark.parametrize("nodes", [1, 3, 9])
@pytest.mark.parametrize("free_mib", [200, 300, 700])
def test_most_of_a_small_disk_is_left_for_records(prepared, nodes, free_mib):
    segment, reserve = prepared(free_mib, nodes)
    assert 2 * nodes * segment + reserve <= free_mib / 4


def test_a_large_disk_has_the_usual_settings(prepared):
    assert prepared(2000, 3) == (16, 256)


def test_a_test_may_make_its_disk_count_as_full(prepared):
    assert prepared(200, 1, {RESERVE: str(500 * MIB)})[1] == 500


@pytest.mark.parametrize("free_mib, of_test", [(40, {}), (200, {SEGMENT: str(64 * MIB)})])
def test_a_new_cluster_that_cannot_fit_is_refused(prepared, free_mib, of_test):
    with pytest.raises(PreconditionFailed, match=f"for 3 brokers: .* has {free_mib} MiB free"):
        prepared(free_mib, 3, of_test)


def test_a_cluster_with_data_starts_on_a_full_disk(prepared, monkeypatch):
    warnings = []
    monkeypatch.setattr("cli.dev.directories.note", warnings.append)
    prepared(2000, 3)
    prepared(10, 3)
    assert len(warnings) == 1 and "10 MiB free" in warnings[0]


HOMELESS = """
import os, pwd
os.environ.pop("HOME", None)
os.environ.pop("XDG_CONFIG_HOME", None)
os.environ.pop("XDG_CACHE_HOME", None)
pwd.getpwuid = {}.__getitem__
import jepsen.live.fixture_brokers
from partitions.clients.tools.client_settings import dev_registry
try:
    dev_registry.published("http://127.0.0.1:1").__enter__()
except OSError as error:
    print(error.strerror)
"""


def test_without_a_home_nothing_fails_or_writes_to_a_folder_named_tilde(tmp_path):
    said = subprocess.check_output([sys.executable, "-c", HOMELESS], cwd=tmp_path, text=True)
    assert (said, list(tmp_path.iterdir())) == ("there is no home directory\n", [])
