"""Writers that are faster than the checkpoints."""

import errno
from itertools import cycle, pairwise

import pytest

from jepsen.mutants.disks import let_the_wal_grow
from raftlog.engine import checkpoints, wal_recycling
from raftlog.types import EntryKind, Role
from raftlog.wal.kept_entries import KeptEntries
from tests.raftlog.engine.rig import Rig

SEGMENT = 1 << 16
JOB_US = 100_000


class Load:
    """A client on each node, which writes 2,000 bytes every 4 ms unless it has to wait. A sweep of
    the first node takes more than a second."""

    def __init__(self, segments=16, nodes=1):
        rig = self.rig = Rig(1, nodes=nodes, groups=24, part_bytes=SEGMENT)
        self.node = rig.nodes[0]
        self.slow_down(segments)
        rig.run(2.0)
        self.sizes, self.written_us = [], []
        self._groups = cycle(rig.group_ids)

    def slow_down(self, segments):
        self.engine = self.node.engine
        self.engine.wal.max_bytes = segments * SEGMENT
        self.node.process.latency = lambda random, background: JOB_US if background else 2000

    def size(self):
        disk, size = self.node.disk, 0
        for name in set(disk.listdir("wal")) - {"witness", "offline"}:
            file = disk.open(f"wal/{name}")
            size += file.size()
            file.close()
        return size

    def run(self, seconds):
        for turn in range(seconds * 250):
            number = next(self._groups)
            leader = self.rig.leader(number)
            if leader and not leader.engine.write_back.backlog.is_behind:
                leader.group(number).propose(EntryKind.DATA, 1, bytes(2000))
                if leader is self.node:
                    self.written_us.append(self.rig.reactor.now_us())
            self.rig.run(0.004)
            if turn % 10 == 0:
                self.sizes.append(self.size())
                assert self.sizes[-1] == self.engine.wal.statistics().file_bytes
        return self

    def longest_gap_us(self):
        return max(b - a for a, b in pairwise([*self.written_us, self.rig.reactor.now_us()]))


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(checkpoints, "LOGS_PER_STEP", 2)


@pytest.mark.parametrize(("segments", "gap_us"), [(0, 300_000), (16, JOB_US)])
def test_clients_are_slowed_evenly_within_the_bound(segments, gap_us):
    load = Load(segments).run(10)
    bound = max(segments, 4) * SEGMENT
    assert bound // 2 < max(load.sizes) <= bound == load.engine.wal.bound_bytes
    assert load.longest_gap_us() < gap_us
    assert 2000 * len(load.written_us) > 1.5 * bound
    assert load.engine.write_back.is_held_back
    load.rig.run(15)
    assert load.size() <= 2 * SEGMENT
    assert not load.engine.write_back.is_held_back


def test_idle_groups_cost_a_sweep_no_turns_of_the_disk(monkeypatch):
    monkeypatch.setattr(wal_recycling, "GROUPS_PER_STEP", 1)
    load = Load(4)
    load._groups = cycle(list(load.rig.group_ids)[:1])
    load.run(4).written_us.clear()
    assert 2000 * len(load.run(4).written_us) > 8 * SEGMENT


def test_a_longer_log_opens_and_shrinks():
    with pytest.MonkeyPatch.context() as patch:
        let_the_wal_grow(patch)
        load = Load().run(5)
    assert load.size() > 32 * SEGMENT
    committed = sum(len(app.payloads) for app in load.node.apps.values())
    load.node.crash()
    load.node.start()
    load.slow_down(4)
    assert load.run(6).size() <= 4 * SEGMENT
    assert sum(len(app.payloads) for app in load.node.apps.values()) > committed


def test_other_leaders_and_own_clients_share_the_space():
    load = Load(nodes=3).run(2)
    for _ in range(3):
        before = {group: group.log.last() for group in load.engine.groups.values()}
        load.run(1)
        for group, last in before.items():
            assert group.log.last() > last or group.node.role is Role.LEADER
    assert max(load.sizes) <= 16 * SEGMENT
    assert load.longest_gap_us() < 300_000
    load.rig.run(6)
    for number, group in load.engine.groups.items():
        assert group.log.last() == load.rig.leader(number).group(number).log.last()


def test_a_full_log_has_space_for_elections_and_commands():
    load = Load(4)
    load.node.process.latency = lambda random, background: 10**9 if background else 2000
    group = load.run(1).node.group(1)
    group.propose(EntryKind.DATA, 1, bytes(load.engine.wal.bytes_for_entries + SEGMENT // 2 + 1))
    load.run(1)
    assert load.engine.write_back.backlog.is_behind
    term = group.node.term
    group.renew_term(load.rig.reactor.now_us())
    load.run(1)
    assert group.node.role is Role.LEADER
    assert group.node.term > term
    assert load.engine.write_back.backlog.is_full
    entry = group.propose(EntryKind.CONTROL, 0, b"trim")
    load.run(1)
    assert group.commit == entry.index


def test_a_round_that_is_larger_than_the_reserve_passes_the_bound_by_its_own_file_only():
    load = Load(4).run(2)
    load.node.group(1).propose(EntryKind.DATA, 1, bytes(3 * SEGMENT))
    load.run(5)
    assert 4 * SEGMENT < max(load.sizes) < (4 + 3) * SEGMENT + 4096
    assert load.sizes[-1] <= 4 * SEGMENT


def test_an_offline_group_pins_nothing_once_there_is_space_for_its_entries():
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    load = Load().run(1)
    load.node.group(1).take_offline("damaged")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(KeptEntries, "_copy", full)
        load.run(8)
    load.rig.run(20)
    assert load.size() <= 2 * SEGMENT
    assert max(load.sizes) <= 16 * SEGMENT


def test_a_sweep_and_a_flood_of_requests_leave_the_thread_to_other_work():
    load, ended = Load().run(2), []
    for group in [*load.engine.groups.values()] * 10:
        load.engine.checkpoint(group)
    load.rig.run(0.01)
    load.engine.reactor.offload(lambda: None, ended.append, background=True)
    load.rig.run(4 * JOB_US / 1e6)
    assert ended


def test_waiting_appends_are_bounded_and_end_with_their_connection():
    load = Load(4, nodes=3)
    write_back = load.engine.write_back
    write_back.limit_bytes = 100_000
    load.node.process.hang_disk()
    load.run(2)
    assert 100_000 <= write_back.held.size_bytes < 200_000
    for other in load.rig.nodes[1:]:
        assert write_back.held.size_bytes
        other.crash()
    assert not write_back.held.size_bytes
