"""A sync fails, the broker restarts on the same page cache, and the power fails later."""

from contextlib import suppress
from functools import partial
from random import Random

import pytest

from jepsen.mutants import MUTANTS
from partitions.broker.recover import audit
from partitions.clients.kafka import ClientError
from partitions.testing import SimCluster, SimConsumer
from raftlog.disk.peer_rounds import PeerRound, write_rounds
from raftlog.errors import DiskFailed
from raftlog.testing.disk import VirtualDisk
from tests.kits.sim.clusters import batch_of

TOPIC = "orders"


def lost_records(suffix, *, has_checkpoint=True, reference_bytes=0):
    """Fail the first sync of a file with this suffix, if any, and count the lost records."""
    cluster = SimCluster(1, 1, settings={"wal.reference.min.bytes": str(reference_bytes)})
    cluster.start()
    broker, client, acknowledged = cluster.brokers[1], cluster.client(), set()
    client.patience_us = 3_000_000

    async def write():
        for _ in range(3):
            value = b"%5000d" % len(acknowledged)
            await client.produce(TOPIC, 0, batch_of(value))
            acknowledged.add(value)

    async def checkpoint():
        engine = broker.broker.engine
        for group in engine.groups.values():
            engine.checkpoint(group)
        await cluster.sleep(500_000)

    def fail(disk, path):
        if suffix and path.endswith(suffix) and not disk.faults.raised:
            disk.fail_sync()

    async def story():
        await client.create_topic(TOPIC, 1, 1)
        await write()
        if has_checkpoint:
            await checkpoint()
            broker.kill()  # The next term's first entry goes to the sidecar.
            broker.start()
            await write()
        broker.disk.on_sync = partial(fail, broker.disk)
        with suppress(ClientError):
            await write()
            await checkpoint()
        if not suffix:
            broker.kill()
        broker.start()
        await write()
        await checkpoint()
        broker.crash()
        broker.start()
        reader = SimConsumer(client, TOPIC, 1)
        with suppress(ClientError):
            await reader.read_to_end()
        return len(acknowledged - set(reader.values[0]))

    return cluster.run(story())


@pytest.mark.parametrize("suffix", [".log", ".raft", ".seg", ".wal"])
@pytest.mark.parametrize(("has_checkpoint", "reference_bytes"), [(False, 0), (True, 0), (True, 1)])
def test_start_after_a_failed_sync_makes_records_durable(suffix, has_checkpoint, reference_bytes):
    assert not lost_records(suffix, has_checkpoint=has_checkpoint, reference_bytes=reference_bytes)


def test_mutant_that_rewrites_in_place_loses_records_only_after_a_failed_sync(monkeypatch):
    MUTANTS["rewrite-in-place"].patch(monkeypatch)
    assert not lost_records("")
    assert lost_records(".log")


@pytest.mark.parametrize(
    "write",
    [
        lambda disk: write_rounds(disk, {2: PeerRound(b"d" * 16, 1, 7)}, sync=True),
        lambda disk: audit.record(disk, 0, "begun", {}),
    ],
    ids=["peer-rounds", "recovery.log"],
)
def test_small_file_is_durable_when_written_after_a_failed_sync(write):
    disk = VirtualDisk(Random(1))
    disk.fail_sync()
    with pytest.raises((OSError, DiskFailed)):
        write(disk)
    write(disk)
    (name,) = disk.listdir("")
    written = disk.open(name).pread(1000, 0)
    disk.crash()
    assert disk.open(name).pread(1000, 0) == written
