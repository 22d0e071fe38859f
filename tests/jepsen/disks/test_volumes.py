"""Whatever mounts runs in a process of its own, since it enters a mount namespace for good."""

import fcntl
import json
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from unittest import mock

import pytest

from jepsen.clients.client import Unsuitable
from jepsen.disks import mounts, volumes
from jepsen.disks.volumes import ImageVolume, Volumes
from jepsen.faults import inconclusive
from jepsen.live import runs
from jepsen.live.runner import LivePlan
from jepsen.systems.processes import Processes
from jepsen.workloads.register import RegisterWorkload
from raftlog import launcher
from tests.kits.live.waiting import wait_for
from tests.kits.own_process import in_own_process

ROOT = Path(__file__).parents[3]


@in_own_process
def missing(directory):
    return volumes.missing(directory)


@pytest.fixture
def mountable(tmp_path):
    if reason := missing(tmp_path):
        pytest.skip(reason)
    yield tmp_path
    wait_for(lambda: not loop_devices(tmp_path), 30, "the loop devices to be freed")
    assert str(tmp_path) not in Path("/proc/self/mountinfo").read_text()


def loop_devices(directory):
    images = []
    for path in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(OSError):  # It has just been freed.
            images.append(path.read_text())
    return [image for image in images if str(directory) in image]


def write_synced(path, content):
    with path.open("ab", buffering=0) as file:
        file.write(content)
        os.fsync(file.fileno())


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


# --- one volume


@in_own_process
def lose_twice(data):
    data.mkdir(0o700)
    (data / "installed").write_bytes(b"before")
    with closing(ImageVolume(data)) as volume:
        assert not volume.is_used()
        write_synced(data / "log", b"synced")
        write_synced(data / "page", b"old")
        with (data / "log").open("ab") as log, (data / "page").open("r+b") as page:
            log.write(b" and not")
            page.write(b"new")
        (data / "unsynced").write_bytes(b"1")
        (data / "installed").rename(data / "renamed")
        assert volume.is_used()
        assert volume.lose_power() == 3
        assert contents(data) == {"installed": b"before", "log": b"synced", "page": b"old"}
        write_synced(data / "log", b" twice")
        assert volume.lose_power() == 0
        volume.close_keeping_files()
    assert not data.is_mount()


def test_only_what_was_synced_survives_and_is_kept_after_the_run(mountable):
    data = mountable / "data"
    lose_twice(data)
    assert contents(data) == {"installed": b"before", "log": b"synced twice", "page": b"old"}
    assert data.stat().st_mode & 0o777 == 0o700
    assert list(mountable.iterdir()) == [data]


@in_own_process
def shut_down_under_another(data):
    """If the check were broken, the shutdown would hit the upper volume, which is the test's."""
    with closing(ImageVolume(data)) as lower:
        with (data.parent / "image").open("w+b") as image:
            image.truncate(16 << 20)
            subprocess.run(["mkfs.ext4", "-q", image.name], check=True)
            upper = mounts.MountedImage(image.fileno(), data)
            with pytest.raises(OSError, match="no longer mounted at"):
                lower.lose_power()
            write_synced(data / "works", b"1")
            upper.unmount()
            upper.close()
        write_synced(data / "works", b"1")


def test_no_other_file_system_is_shut_down(mountable):
    shut_down_under_another(mountable / "data")


@in_own_process
def replace_node(directory):
    disks = Volumes(directory, [1], lambda node: Path("data"))
    with closing(disks):
        assert disks.prepare() == ""
        disks.provide(1)
        write_synced(directory / "data" / "log", b"1")
        disks.erase(1)
        assert disks.lose_power([1]) is None
        disks.provide(1)
        assert contents(directory / "data") == {}
        (directory / "data" / "log").write_bytes(b"2")
        assert disks.lose_power([1]) == 1
        assert not disks.are_unused


def test_a_replaced_node_gets_an_empty_volume(mountable):
    replace_node(mountable)


@in_own_process
def cut_while_in_use(directory):
    disks = Volumes(directory, [1], lambda node: Path("data"))
    with closing(disks), mock.patch.object(mounts, "BUSY_S", 0):
        assert disks.prepare() == ""
        disks.provide(1)
        with (directory / "data" / "log").open("wb"):
            with pytest.raises(Unsuitable, match=r"node 1 cannot be shut down.*busy"):
                disks.lose_power([1])
    assert not (directory / "data").is_mount()


def test_a_process_that_survives_ends_the_run_with_the_cause(mountable):
    cut_while_in_use(mountable)


@in_own_process
def mount_elsewhere(data):
    def mount():
        mounts._call("unshare", mounts._CLONE_NEWNS)
        ImageVolume(data)

    with ThreadPoolExecutor(1) as thread, pytest.raises(OSError, match="cannot see the run's"):
        thread.submit(mount).result()


def test_a_thread_of_another_namespace_mounts_nothing(mountable):
    mount_elsewhere(mountable / "data")


# --- what is not injectable


def left_out(tmp_path, data_directory, *, are_named=True, is_local=True):
    adapter = type("Adapter", (Processes,), {"data_directory": data_directory})
    system = adapter(tmp_path, mock.Mock(is_local=is_local))
    try:
        plan = LivePlan(["power"], 1, seed=1, are_named=are_named)
        return runs.injectable(plan, system, RegisterWorkload())[1]["power"]
    finally:
        system.stop()


def own(system, node):
    return system.directory / str(node)


@pytest.mark.parametrize(
    ("data_directory", "options", "reason"),
    [
        (Processes.data_directory, {}, "names no data directory"),
        (own, {"are_named": False}, "--nemesis has to name it"),
        (own, {"is_local": False}, "only on this machine"),
        (own, {}, "only root"),
        (lambda system, node: system.directory, {}, "is not below"),
        (lambda system, node: f"../{node}", {}, "is not below"),
        (lambda system, node: f"link/{node}", {}, "is not below"),
        (lambda system, node: "data", {}, "nodes 1 and 2 share"),
        (lambda system, node: "data/" * node, {}, "nodes 2 and 1 share"),
    ],
)
def test_the_run_says_why_power_is_left_out(tmp_path, monkeypatch, data_directory, options, reason):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "link").symlink_to(tmp_path)
    assert reason in left_out(tmp_path / "run", data_directory, **options)


@pytest.mark.parametrize(
    ("data_directory", "said"), [("data", "must be a method"), (lambda _, node: node, "not a path")]
)
def test_a_mistaken_data_directory_is_explained(tmp_path, data_directory, said):
    with pytest.raises(Unsuitable, match=said):
        left_out(tmp_path, data_directory)


@in_own_process
def without_loop_devices(directory):
    with mock.patch.object(fcntl, "ioctl", side_effect=OSError("No such device")):
        return volumes.missing(directory)


def test_a_machine_without_loop_devices_says_so(mountable):
    assert without_loop_devices(mountable).endswith("can be mounted here: No such device")
    assert not list(mountable.iterdir())


# --- whole runs


@contextmanager
def running(store, *options):
    command = [
        *(*launcher.quorate(), "jepsen", "run", f"--store={store}", "--output=json", "--nodes=1"),
        *("--system=tests.jepsen.disks.numbers_adapter:NumbersInFile", "--workload=set"),
        *("--nemesis=power:all", "--seed=1", *options),
    ]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def verdict_of(store, *options):
    with running(store, "--each=1", *options) as process:
        process.wait(120)
    return json.loads((store / "latest" / "results.json").read_text())["verdict"]


@pytest.mark.live
def test_a_program_that_does_not_sync_loses_writes(mountable):
    verdict = verdict_of(mountable)
    assert verdict["valid"] is False
    assert "lost" in verdict["anomalies"]
    assert (mountable / "latest" / "data" / "numbers").read_bytes()


@pytest.mark.live
def test_a_program_that_syncs_is_valid(mountable):
    assert verdict_of(mountable, "-Osyncs=true")["valid"] is True


@pytest.mark.live
def test_data_outside_the_named_directory_is_not_tested(mountable):
    verdict = verdict_of(mountable, "-Ofile=numbers", "--nemesis=power:all,kill:all", "--pace=4")
    assert verdict["valid"] is None
    assert inconclusive.NO_DATA.text(is_built_in=False) in verdict["figures"]["untested"]


@pytest.mark.live
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_run_that_is_ended_leaves_no_mount_and_no_loop_device(mountable, number):
    with running(mountable, "--time-limit=600") as process:
        wait_for((mountable / "latest" / "history.jsonl").exists, 60, "the start")
        assert len(loop_devices(mountable)) == 1
        assert str(mountable) in Path(f"/proc/{process.pid}/mountinfo").read_text()
        assert str(mountable) not in Path("/proc/self/mountinfo").read_text()
        process.send_signal(number)
        process.wait(60)
    assert (mountable / "latest" / "data" / "numbers").exists() == (number == signal.SIGINT)
