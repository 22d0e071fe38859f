"""A broker's event loop waits neither for Raft's reads, nor for removals, nor for the disk."""

from dataclasses import replace

import pytest

from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.storage import removal
from partitions.broker.storage.log import saved_states
from partitions.protocol.records import parse_header
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from raftlog.engine.pacing import log_reads
from raftlog.testing.disk import PowerCut
from tests.kits.broker.storage import batch
from tests.kits.soak import first
from tests.kits.waiting import run_until
from tests.partitions.sim.compacted_replicas import (
    caught_up,
    compact_on,
    one_away,
    records,
    run,
    started,
    write,
)
from tests.partitions.sim.topic_kit import SECOND_US, SMALL, TOPIC, leader_of


def replica_of(cluster: SimCluster, broker: SimBroker):
    """Also before a restarted broker's image has the topic."""
    return next(each for each in broker.broker.manager.running() if each.topic == TOPIC)


def chill(broker: SimBroker) -> None:
    broker.disk.keeps_pages = False
    broker.disk.evict(PARTITIONS_DIRECTORY)


def never_waited(cluster: SimCluster) -> None:
    assert [place for each in cluster.brokers.values() for place in each.waits_for_disk] == []
    assert not cluster.offline(TOPIC, 0)


def segments(broker: SimBroker) -> list[str]:
    directories = broker.disk.listdir(PARTITIONS_DIRECTORY)
    paths = [f"{PARTITIONS_DIRECTORY}/{name}" for name in directories if TOPIC in name]
    return [
        f"{p}/{name}" for p in paths for name in broker.disk.listdir(p) if name.endswith(".log")
    ]


# --- reads


def test_no_sync_runs_on_the_loop_while_the_disk_is_read() -> None:
    cluster, client = started(1, 5)
    cluster.run(write(client, 5, 30))
    leader = leader_of(cluster)
    chill(leader)
    leader.read_latency = lambda random: 2 * SECOND_US
    before = leader.broker.engine.statistics().rounds_in_place
    cluster.spawn(cluster.client().fetch(TOPIC, 0, 0))
    run_until(cluster, lambda: leader.broker.manager.readers.running)
    cluster.run(write(client, 35, 5))
    assert leader.broker.manager.readers.running
    assert leader.broker.engine.statistics().rounds_in_place == before > 0


@pytest.mark.parametrize("snapshot", [False, True])
def test_a_follower_catches_up_from_a_disk_that_hangs_and_fails(snapshot: bool) -> None:
    cluster, client, leader, away = one_away()
    if snapshot:
        run(cluster, 2)
        compact_on(cluster, leader)
    epoch = replica_of(cluster, leader).leader_epoch
    chill(leader)
    leader.read_latency = lambda random: 3 * SECOND_US
    away.start()
    run(cluster, 2)
    cluster.run(write(client, 40, 3))
    assert replica_of(cluster, away).log.end == 5 and leader.broker.manager.readers.running
    leader.read_latency = lambda random: 5_000
    leader.disk.fail_read(2)
    caught_up(cluster)
    never_waited(cluster)
    assert replica_of(cluster, leader).leader_epoch == epoch
    assert records(replica_of(cluster, away)) == records(replica_of(cluster, leader))


def test_groups_that_catch_up_take_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_reads, "TURN_BYTES", 1)
    monkeypatch.setattr(log_reads, "RESUMED_PER_TURN", 2)
    cluster, client = started(1, 0)
    cluster.run(client.create_topic("many", 9, 3))
    away = cluster.brokers[3]
    away.kill()
    for partition in range(9):
        cluster.run(client.produce("many", partition, batch(-1, -1)))
    reads, right = [], log_reads.LogReads.count

    def count(self, group, size):
        reads.extend([(id(self), cluster.reactor.events)] if group else [])
        right(self, group, size)

    monkeypatch.setattr(log_reads.LogReads, "count", count)
    away.start()
    run_until(cluster, lambda: sum(each.log.end for each in away.broker.manager.running()) == 9)
    assert len(set(reads)) == len(reads) >= 9, "one read in a pass"


@pytest.mark.parametrize("save_bytes", [300, 1 << 20])
def test_a_former_leader_truncates_a_cold_log(save_bytes: int, monkeypatch) -> None:
    monkeypatch.setattr(saved_states, "READ_BYTES", 100)
    monkeypatch.setattr(saved_states, "READS_PER_STEP", 2)
    cluster, client = started(1, 0)
    old = leader_of(cluster)
    replica = replica_of(cluster, old)
    replica.log.config = replace(replica.log.config, producers_save_bytes=save_bytes)
    for sequence in range(12):
        cluster.run(
            client.produce(TOPIC, 0, batch(-1, -1, producer=(sequence % 3, 0, sequence // 3)))
        )
        if sequence == 8:
            old.broker.manager.checkpoint(replica)
    cluster.cut_off(old.node)
    for sequence in (4, 5):
        lost = bytearray(batch(-1, -1, producer=(0, 0, sequence)))
        replica.append(memoryview(lost), parse_header(lost), acks=0, on_done=print)
    run(cluster, 0.1)
    old.kill()
    cluster.run(write(client, 0, 3))
    old.start()
    assert replica_of(cluster, old).log.end == 14
    chill(old)
    cluster.heal()
    caught_up(cluster)
    never_waited(cluster)
    tables = [each.log.producers.written() for each in cluster.replicas(TOPIC, 0).values()]
    assert len(tables[0]) == 3 and tables == [tables[0]] * 3


# --- removals


def test_retention_and_deletion_leave_nothing_and_free_nothing_on_the_loop(monkeypatch) -> None:
    monkeypatch.setattr(removal, "STEP_FILES", 2)
    cluster, client = started(1, 40)
    leader = leader_of(cluster)
    assert len(segments(leader)) > 4
    chill(leader)
    replica_of(cluster, leader).delete_records(39, lambda outcome: None)
    run(cluster, 0.5)
    leader.broker.upkeep.retention_sweep.enforce()
    run_until(cluster, lambda: len(segments(leader)) == 1)
    leader.slow(lambda random, background: 500_000 if background else 100)
    before = segments(leader)
    cluster.run(client.delete_topic(TOPIC))
    cluster.run(client.create_topic(TOPIC, 1, 3, SMALL))
    cluster.run(write(client, 0, 2))
    assert set(before) <= set(segments(leader)), "the new topic does not wait for the old files"
    run_until(cluster, lambda: all(len(segments(each)) == 1 for each in cluster.running()))
    caught_up(cluster)
    assert len(records(replica_of(cluster, leader))) == 2
    never_waited(cluster)


def test_the_simulation_notices_a_removal_on_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    def at_once(self, path, done):
        self._fs.rmtree(path)

    monkeypatch.setattr(removal.Remover, "add_directory", at_once)
    cluster, client = started(1, 1)
    cluster.run(client.delete_topic(TOPIC))
    run(cluster, 0.5)
    assert all(broker.waits_for_disk for broker in cluster.running())


def cut_power(cluster: SimCluster, broker: SimBroker, call: int, is_over) -> bool:
    """Let the power fail in that call of the disk, or when the work is over; False then."""
    broker.disk.cut_at_call = broker.disk.calls + call
    was_cut = False
    try:
        run_until(cluster, is_over)
    except PowerCut:
        was_cut = True
    broker.crash()
    broker.start()
    return was_cut


@pytest.mark.parametrize("call", first(2, [12, 5, *range(1, 40, 2)]))
@pytest.mark.parametrize("whole", [False, True])
def test_a_start_completes_an_interrupted_removal(whole: bool, call: int) -> None:
    cluster, client = started(call, 30)
    leader = leader_of(cluster)
    victim = next(broker for broker in cluster.running() if broker is not leader)
    if whole:
        cluster.spawn(client.delete_topic(TOPIC))
    else:
        replica_of(cluster, leader).delete_records(29, lambda outcome: None)
        run(cluster, 0.5)
        victim.broker.upkeep.retention_sweep.enforce()
    left = 0 if whole else 1
    cut_power(cluster, victim, call, lambda: len(segments(victim)) == left)
    run(cluster, 1)
    victim.broker.upkeep.retention_sweep.enforce()
    run_until(cluster, lambda: len(segments(victim)) == left)
    never_waited(cluster)
    if not whole:
        assert [record.offset for record in records(replica_of(cluster, victim))][-1] == 29


@pytest.mark.parametrize("call", first(2, [9, 20, *range(1, 45)]))
def test_power_may_fail_at_any_call_of_an_installation(call: int) -> None:
    cluster, client, leader, away = one_away(call)
    run(cluster, 2)
    compact_on(cluster, leader)
    away.start()
    group = replica_of(cluster, away).group_handle
    run_until(cluster, lambda: group.sink is not None)
    cut_power(
        cluster, away, call, lambda: group.commit > 30 and not away.broker.manager.remover.is_busy
    )
    cluster.run(write(client, 40, 1))
    caught_up(cluster)
    never_waited(cluster)
    assert records(replica_of(cluster, away)) == records(replica_of(cluster, leader))


def test_a_broker_goes_on_while_it_installs_a_snapshot() -> None:
    cluster, client, leader, away = one_away()
    run(cluster, 2)
    compact_on(cluster, leader)
    away.slow(lambda random, background: 2 * SECOND_US if background else 100)
    away.start()
    replica = replica_of(cluster, away)
    run_until(cluster, lambda: replica.group_handle.replacing)
    away.broker.manager.checkpoint(replica)
    leader.kill()
    run(cluster, 1.5)
    assert replica.log.end == 5 and cluster.controller() is not None
    cluster.run(write(client, 40, 1))
    run_until(cluster, lambda: replica.high_watermark == 36)
    never_waited(cluster)


# --- a disk that is behind


@pytest.mark.parametrize(("leads", "background"), [(True, False), (True, True), (False, True)])
def test_writes_wait_for_the_disk_and_heartbeats_do_not(leads: bool, background: bool) -> None:
    limit, size, count = 40_000, 4_000, 40
    cluster, client = started(1, 0)
    cluster.run(client.create_topic("fast", 1, 3))
    cluster.run(client.produce("fast", 0, batch(-1, -1)))
    leader, replicas = cluster.leader("fast", 0), cluster.replicas("fast", 0)
    epoch = replicas[leader.node].leader_epoch
    slow = next(broker for broker in cluster.running() if (broker is leader) == leads)
    slow.slow(lambda random, thread: SECOND_US if thread == background else 100)
    write_back, seen = slow.broker.engine.write_back, set()
    write_back.limit_bytes, write_back._next_check = limit, 0
    core = replicas[leader.node].group_handle.node._replica
    core.timing = core.timing._replace(max_append_bytes=size)

    async def produce() -> None:
        for _ in range(count):
            await client.produce("fast", 0, batch(-1, -1, value=bytes(size)))

    def is_over() -> bool:
        seen.add(write_back.unsynced_bytes)
        return all(replica.high_watermark == count + 1 for replica in replicas.values())

    cluster.spawn(produce())
    run_until(cluster, lambda: write_back.backlog.is_behind or is_over())
    began_us = cluster.reactor.now_us()
    assert cluster.run(cluster.client().list_offsets("fast", 0)) < count
    assert cluster.reactor.now_us() - began_us < SECOND_US // 10, "other requests are served"
    run_until(cluster, is_over)
    wanted = limit if leads else 2 * limit
    assert (wanted if background else 0) <= max(seen) < wanted + (4 * size if leads else limit)
    assert write_back.behind_us > SECOND_US
    assert replicas[leader.node].is_leader and replicas[leader.node].leader_epoch == epoch
