"""Commands and snapshots of the sizes at which the engine and its logs change their way."""

from functools import partial
from hashlib import sha256
from random import Random

import pytest

from raftlog.core import Timing, send_budget
from raftlog.disk import segment_log, segments, snapshot_file
from raftlog.disk.segment_format import FRAME_BYTES, SNAPSHOT_HEADER_BYTES
from raftlog.engine import Outcome, snapshot_transfer, snapshots, state_machine, stepwise, wal_sync
from raftlog.testing import VirtualService, service
from raftlog.wal import format as wal_format
from raftlog.wal import replay, scan

pytestmark = pytest.mark.sim

GROUP = 1
COMMANDS = {
    1,
    wal_format.SECTOR_BYTES,
    wal_sync.INLINE_BYTES_MAX,
    send_budget.UNSENT_BYTES,
    service.WAL_SEGMENT_BYTES,
    stepwise.READ_BYTES,
    Timing().max_append_bytes,
    replay.BATCH_BYTES,
    scan.CHUNK_BYTES,
    segments.CHUNK_BYTES,
    segment_log.TAIL_BYTES,
    state_machine.COMMAND_BYTES_MAX,
}
HEADERS = (0, FRAME_BYTES, wal_format.GROUP_COMMIT_HEADER_BYTES + wal_format.ROW_BYTES)
SNAPSHOTS = {
    snapshot_transfer.SNAPSHOT_CHUNK_BYTES,
    2 * snapshot_transfer.SNAPSHOT_CHUNK_BYTES,
    snapshot_transfer.SPOOLED_BYTES,
    snapshots.BATCH_BYTES,
    snapshot_file._PIECE_BYTES,
    stepwise.READ_BYTES,
}
LARGE_SNAPSHOTS = {
    snapshots.AHEAD_BYTES,
    snapshot_transfer.WAITING_BYTES_MAX,
    snapshots.LARGE_BYTES,
}


class Digest:
    """The hash of all commands. Its snapshot has `size` bytes."""

    def __init__(self, size):
        self.size, self.state = size, bytes(32)

    def apply(self, command, position):
        self.state = sha256(self.state + command).digest()

    def snapshot(self):
        return self.state + bytes(self.size - 32)

    def restore(self, snapshot):
        assert snapshot[32:] == bytes(self.size - 32)
        self.state = snapshot[:32]


class InSteps(Digest):
    """Its snapshot has parts, and is received into a file."""

    in_steps, _chunks = False, None

    def snapshot(self):
        data, part = super().snapshot(), snapshot_transfer.SNAPSHOT_CHUNK_BYTES
        return iter([data[at : at + part] for at in range(0, len(data), part)])

    def begin_restore(self, chunks):
        self._chunks, self._read = chunks, []

    def step(self):
        if self._chunks is None:
            return False
        if (chunk := next(self._chunks, None)) is not None:
            self._read.append(chunk)
        else:
            self._chunks = None
            self.restore(b"".join(self._read))
        return True


def walk(kind, commands, snapshot_bytes, snapshot_entries):
    """One node misses the commands, and gets them from a leader that has lost its power."""
    made = VirtualService(
        1, lambda: {GROUP: kind(snapshot_bytes)}, snapshot_entries=snapshot_entries
    )
    nodes, expected = list(made.nodes.values()), Digest(32)
    away = made.nodes[made.wait_leader(GROUP).id.node % 3 + 1]
    away.kill()
    made.run(2)
    for command in commands:
        asked = made.wait_leader(GROUP).propose(GROUP, command)
        made.run_until(lambda asked=asked: asked.outcome is Outcome.DONE)
        expected.apply(command, None)
    for node in nodes:
        if node is not away and len(commands) > snapshot_entries:
            made.run_until(partial(node.replicas[GROUP].hasten_snapshot, len(commands)))
    made.run(1)
    for _ in range(2):
        for node in nodes:
            if node.process is not None:
                node.crash()
        for node in nodes:
            node.start()
        made.run_until(lambda: all(each.machine(GROUP).state == expected.state for each in nodes))
    return away.replicas[GROUP].log.snapshot_size()


@pytest.mark.parametrize("kind", [Digest, InSteps])
def test_commands(kind):
    sizes = {each - header + more for each in COMMANDS for header in HEADERS for more in (-1, 0, 1)}
    random, most = Random(1), state_machine.COMMAND_BYTES_MAX
    walk(kind, [random.randbytes(size) for size in sorted(sizes) if 0 <= size <= most], 32, 1000)


def check_snapshots(kind, threshold):
    for size in (threshold - SNAPSHOT_HEADER_BYTES, threshold - 1, threshold, threshold + 1):
        assert walk(kind, [b"command"] * 4, size, 3) == size


@pytest.mark.parametrize("kind", [Digest, InSteps])
@pytest.mark.parametrize("threshold", sorted(SNAPSHOTS))
def test_snapshots(kind, threshold):
    check_snapshots(kind, threshold)


@pytest.mark.guard
@pytest.mark.parametrize("kind", [Digest, InSteps])
@pytest.mark.parametrize("threshold", sorted(LARGE_SNAPSHOTS))
def test_large_snapshots(kind, threshold):
    check_snapshots(kind, threshold)
