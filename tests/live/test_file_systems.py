"""A broker on real file systems uses the space that there is, and stops before a write fails."""

import fcntl
import os
import shutil
import struct
import subprocess
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import DirectoryLock
from tests.kits.live.clients.confluent_client import silent
from tests.kits.live.cluster import exists, running
from tests.kits.live.load import read_all
from tests.kits.live.raw import wait_for_leaders
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.live, pytest.mark.guard]

MIB = 1024 * 1024
RESERVE = 32 * MIB
TOPIC, PARTITIONS = "orders", 5
SHUT_DOWN, WITHOUT_FLUSH = 0x8004587D, 2
"""XFS_IOC_GOINGDOWN, and its flag that drops everything that is not on the device yet."""


class LoopVolume:
    def __init__(self, image, path):
        self.image, self.path = image, path

    def mount(self):
        subprocess.run(["mount", "-o", "loop", self.image, self.path], check=True)

    def unmount(self):
        # The threads of a process that has just ended may still hold files.
        wait_for(lambda: subprocess.call(["umount", self.path]) == 0, 60, "the unmount")

    def cut_power(self):
        descriptor = os.open(self.path, os.O_RDONLY)
        device = os.fstat(descriptor).st_dev  # The ioctl would also stop the machine's own disk.
        backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
        assert self.image.samefile(backing.read_text().rstrip("\n"))
        fcntl.ioctl(descriptor, SHUT_DOWN, struct.pack("I", WITHOUT_FLUSH))
        os.close(descriptor)

    def unused_bytes(self):
        unused = self.capacity
        for path in self.path.rglob("*"):
            with suppress(FileNotFoundError):  # The broker deletes files meanwhile.
                unused -= path.stat().st_size if path.is_file() else 0
        return unused


@pytest.fixture
def kind():
    return "xfs"


@pytest.fixture
def mkfs_options():
    return []


@pytest.fixture
def volume(kind, mkfs_options, tmp_path):
    if os.geteuid():
        pytest.skip("needs root")
    if not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"needs mkfs.{kind}")
    made = LoopVolume(tmp_path / "image", tmp_path / "data" / "broker-1")
    made.path.mkdir(parents=True)
    with made.image.open("wb") as file:
        file.truncate(320 * MIB)
    subprocess.run([f"mkfs.{kind}", "-q", *mkfs_options, made.image], check=True)
    try:
        made.mount()
    except subprocess.CalledProcessError:
        pytest.skip(f"no image with {kind} can be mounted here")
    made.capacity = shutil.disk_usage(made.path).free
    yield made
    subprocess.run(["umount", "--lazy", made.path], check=True)
    made.image.unlink()


@pytest.fixture
def cluster(volume, tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_WAL_PART_BYTES", str(4 * MIB))
    monkeypatch.setenv("QUORATE_LOG_DIRS_FREE_BYTES_MIN", str(RESERVE))
    with running(tmp_path, nodes=1) as started:
        subprocess.run(["sync", "-f", volume.path], check=True)  # for the broker's settings file
        admin = AdminClient({"bootstrap.servers": started.bootstrap, "logger": silent})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(60)
        wait_for_leaders(started, TOPIC)
        yield started


def produce(cluster, acknowledged, until):
    """Write small and large batches, and return while some are under way."""

    def delivered(error, message):
        if error is None:
            acknowledged.add(message.key())

    producer = Producer({"bootstrap.servers": cluster.bootstrap, "logger": silent})
    deadline = time.monotonic() + 180
    while not until():
        assert exists(cluster.brokers[1].pid), "the broker has ended"
        assert time.monotonic() < deadline
        for _ in range(4 * PARTITIONS - len(producer)):
            key = os.urandom(8)
            value = bytes(200_000 if key[0] % 3 else 9_000)
            producer.produce(TOPIC, value, key, on_delivery=delivered)
        producer.poll(0.05)
    producer.purge()
    producer.poll(0)


def fill_and_check(cluster, volume, acknowledged):
    log = cluster.brokers[1].log
    produce(cluster, acknowledged, lambda: b"disk nearly full" in log.read_bytes())
    stored = read_all(cluster, TOPIC, PARTITIONS)
    assert acknowledged <= {record.key for partition in stored for record in partition}
    assert RESERVE // 2 < volume.unused_bytes() < 2 * RESERVE
    assert b"No space left" not in log.read_bytes()


@pytest.mark.parametrize("kind", ["ext4", "btrfs"])
def test_a_full_disk(cluster, volume):
    fill_and_check(cluster, volume, set())


def test_a_power_cut_and_a_full_disk_on_xfs(cluster, volume):
    def has_lost_power():
        if shutil.disk_usage(volume.path).free > 2 * RESERVE:
            return False
        volume.cut_power()
        return True

    acknowledged = set()
    produce(cluster, acknowledged, has_lost_power)
    wait_for(lambda: not exists(cluster.brokers[1].pid), 60, "the broker to end")
    volume.unmount()
    volume.mount()
    cluster.keep_up(1)
    cluster.wait_ready()
    fill_and_check(cluster, volume, acknowledged)


@pytest.mark.parametrize("event", ["none", "many files", "another process", "power cut"])
def test_what_counts_as_free_on_xfs_can_be_written(volume, event, monkeypatch):
    if event == "many files":
        monkeypatch.setattr("raftlog.disk.preallocation.FILES_AT_ONCE", 4)
    fs = measuring = OsFileSystem(volume.path)
    if event == "another process":
        measuring = OsFileSystem(volume.path)
        measuring.has_other_writer = True
    measuring.free_bytes()
    fs.mkdir("log")
    files = [fs.open(f"log/{number}", create=True) for number in range(12)]
    for position in range(0, 9 * MIB, MIB):
        for file in files:
            file.pwrite([bytes(MIB)], position)
    for file in files:
        file.sync()
    if event == "power cut":
        volume.cut_power()
        with pytest.raises(OSError, match="Input/output error"):
            OsFileSystem(volume.path)
        fs.opened.close()
        volume.unmount()
        volume.mount()
    with closing(fs.opened):
        assert shutil.disk_usage(volume.path).free < volume.unused_bytes() - 16 * MIB
        if event == "power cut":
            with DirectoryLock(volume.path):
                assert shutil.disk_usage(volume.path).free > volume.unused_bytes() - 2 * MIB
        free = volume.unused_bytes()
        wait_for(lambda: abs(measuring.free_bytes() - free) < 2 * MIB, 30, "the right count")
        rest = fs.open("rest", create=True)
        for position in range(0, free - 4 * MIB, MIB):
            rest.pwrite_direct([bytes(MIB)], position)
        wait_for(lambda: measuring.free_bytes() < 6 * MIB, 30, "a full volume")


@pytest.mark.parametrize(
    ("mkfs_options", "cause"),
    [
        (["-d", "extszinherit=1024"], "hint"),
        (["-d", "su=2m,sw=1,agcount=2"], "stripe"),
        ([], "fallocate"),
    ],
)
def test_blocks_that_xfs_keeps_behind_a_file_count_as_used(volume, cause):
    fs = OsFileSystem(volume.path)
    fs.free_bytes()
    fs.mkdir("log")
    with closing(fs.opened):
        files = [fs.open(f"log/{number}", create=True) for number in range(12)]
        for file in files:
            file.pwrite_direct([bytes(12 * MIB)], 0)
            os.close(os.open(file.path, os.O_RDWR))  # Only a file's first close frees blocks.
            file.pwrite_direct([bytes(MIB // 4)], 12 * MIB)
            os.close(os.open(file.path, os.O_RDWR))
            file.pwrite_direct([bytes(MIB // 4)], 12 * MIB + MIB // 4)
            if cause == "fallocate":
                subprocess.run(["fallocate", "--keep-size", "-l", "16M", file.path], check=True)
        free = fs.free_bytes()
        assert free < volume.unused_bytes() - 12 * MIB
        rest = fs.open("rest", create=True)
        for position in range(0, free - 10 * MIB, MIB):
            rest.pwrite([bytes(MIB)], position)
