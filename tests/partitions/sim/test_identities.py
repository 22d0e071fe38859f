"""A stale copy of a directory counts as a lost disk, and of two brokers the first one stays."""

from random import Random

import pytest
from structlog.testing import capture_logs

from jepsen.mutants import MUTANTS
from jepsen.simulated.mistakes import until
from partitions.testing import SimCluster
from raftlog.disk import peer_rounds, stale_directory
from raftlog.engine.network import identities, timelines
from raftlog.engine.network.known_timelines import forget_timelines
from raftlog.engine.network.refusals import PeerRefusal
from raftlog.errors import CorruptLog
from raftlog.testing.disk import VirtualDisk
from raftlog.wal import Wal
from tests.kits.broker.storage import batch
from tests.kits.sim.stories import assert_catches
from tests.partitions.sim.restarts import US, restart_on, wait


def with_topic(seed: int = 1, settings=None):
    """A cluster with a record in t, its client, and a broker that leads nothing."""
    cluster = SimCluster(seed, settings=settings or {})
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 1, 3))
    cluster.run(client.produce("t", 0, batch(-1, -1)))
    wait(cluster, US)
    idle = min({1, 2, 3} - {cluster.leader("t", 0).node, cluster.controller().node})
    return cluster, client, cluster.brokers[idle]


def acknowledge_one_more(cluster, client, broker):
    """Returns in the very pass in which the leader gets this broker's acknowledgement."""
    node = cluster.replicas("t", 0)[cluster.leader("t", 0).node].group_handle.node
    progress, before = node.progress[broker.replica], node.last_index
    cluster.spawn(client.produce("t", 0, batch(-1, -1)))
    limit_us = cluster.reactor.now_us() + US
    assert cluster.reactor.run_until(lambda: progress.match > before, limit_us=limit_us)


def assert_is_lost(cluster, broker):
    assert not broker.running and "this directory is stale" in broker.failure
    assert f"quorate broker re-replicate {broker.node}" in broker.failure
    refusals = [each for other in cluster.running() for each in other.mesh.identities.refusals()]
    assert set(refusals) == {(broker.node, PeerRefusal.STALE_DIRECTORY)}


def test_a_copy_that_lacks_one_acknowledged_entry_is_a_lost_disk():
    cluster, client, broker = with_topic()
    copy = broker.disk.copy(Random(1))
    acknowledge_one_more(cluster, client, broker)
    restart_on(cluster, broker, copy)
    assert_is_lost(cluster, broker)


def test_a_stale_copy_does_not_elect_a_replica_that_lacks_a_committed_record():
    """The record is on the leader, which is gone, and on the directory that goes back in time."""
    cluster, client, broker = with_topic()
    leader = cluster.leader("t", 0)
    (third,) = {1, 2, 3} - {leader.node, broker.node}
    copy = broker.disk.copy(Random(1))
    cluster.cut_link(leader.node, third)
    acknowledge_one_more(cluster, client, broker)
    wait(cluster, US // 4)
    leader.kill()
    restart_on(cluster, broker, copy)
    assert cluster.leader("t", 0) is None
    assert_is_lost(cluster, broker)
    cluster.heal()
    leader.start()
    assert cluster.run(until(cluster, lambda: cluster.leader("t", 0), 10 * US))
    assert cluster.replicas("t", 0)[cluster.leader("t", 0).node].high_watermark == 2


def test_a_mutant_that_believes_every_directory_is_caught(monkeypatch):
    monkeypatch.setattr(identities, "judge", lambda hello, other: None)
    with pytest.raises(AssertionError):
        test_a_stale_copy_does_not_elect_a_replica_that_lacks_a_committed_record()


def test_the_copy_stays_out_when_nobody_remembers_until_its_mark_is_removed():
    cluster, client, broker = with_topic()
    copy = broker.disk.copy(Random(1))
    acknowledge_one_more(cluster, client, broker)
    restart_on(cluster, broker, copy)
    for other in cluster.running():
        other.kill()
        peer_rounds.forget_rounds(other.disk)
        wal, _ = Wal.open(other.disk, "wal", random=Random(1))
        forget_timelines(wal, other.replica)
        wal.close()
    with pytest.raises(CorruptLog, match="this directory is stale"):
        broker.start()
    broker.kill()
    broker.disk.unlink(stale_directory.FILE_NAME)
    cluster.start()
    wait(cluster, 5 * US)
    assert [each.high_watermark for each in cluster.replicas("t", 0).values()] == [2, 2, 2]


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_restarted_brokers_still_recognize_a_stale_copy(end):
    cluster, client, broker = with_topic()
    copy = broker.disk.copy(Random(1))
    acknowledge_one_more(cluster, client, broker)
    broker.kill()
    for other in cluster.running() * 2:
        if end == "stop":
            cluster.run(other.stop())
        else:
            wait(cluster, 2 * identities.SAVE_US)
            other.kill()
        other.start()
    broker.find_disk(copy)
    broker.start()
    wait(cluster, 3 * US)
    assert not broker.running, "the copy runs"
    assert_is_lost(cluster, broker)


def test_a_mutant_that_forgets_at_a_restart_is_caught():
    story = test_restarted_brokers_still_recognize_a_stale_copy
    assert_catches("forget-peers-at-a-restart", "the copy runs", story, "kill")


def restored_from_snapshots_of_different_times(settings=None):
    cluster, client, _ = with_topic(settings=settings)
    copies = {}
    for broker in cluster.running():
        cluster.run(client.produce("t", 0, batch(-1, -1)))
        wait(cluster, 2 * identities.SAVE_US)
        copies[broker] = broker.disk.copy(Random(1))
    for broker, copy in copies.items():
        broker.kill()
        broker.find_disk(copy)
    cluster.start()
    wait(cluster, 5 * US)
    return cluster


def test_brokers_that_never_sync_may_all_go_back_in_time():
    cluster = restored_from_snapshots_of_different_times({"unsafe.no.fsync": "true"})
    assert len(cluster.running()) == 3


def test_a_power_loss_just_after_the_rounds_were_saved_condemns_nobody():
    cluster, client, _ = with_topic()
    for delay_us in range(0, 4000, 400):
        cluster.spawn(client.produce("t", 0, batch(-1, -1)))
        cluster.reactor.run_until(cluster.reactor.now_us() + delay_us)
        for broker in cluster.running():
            broker.mesh.identities.close()
            broker.disk.open(peer_rounds.FILE_NAME).sync()
            broker.disk.sync_directory("")
            broker.crash()
        cluster.start()
        cluster.run(client.produce("t", 0, batch(-1, -1)))
        wait(cluster, US)
        assert len(cluster.running()) == 3


def test_idle_brokers_save_no_rounds(monkeypatch):
    cluster, _, _ = with_topic()
    wait(cluster, 20 * US)
    saved = []
    monkeypatch.setattr(identities, "write_rounds", lambda fs, rounds, sync: saved.append(rounds))
    wait(cluster, 20 * US)
    assert saved == []


def test_a_damaged_record_of_a_peer_accuses_nobody():
    disk = VirtualDisk(Random(1))
    rounds = {node: peer_rounds.PeerRound(bytes(16), 1, 7) for node in (1, 2)}
    peer_rounds.write_rounds(disk, rounds)
    for position in range(disk.size(peer_rounds.FILE_NAME) // 2):
        disk.flip_bit(peer_rounds.FILE_NAME, position)
        assert peer_rounds.read_rounds(disk) == {2: rounds[2]}
        disk.flip_bit(peer_rounds.FILE_NAME, position)


def test_a_new_directory_ends_the_refusal():
    cluster, client, broker = with_topic()
    copy = broker.disk.copy(Random(1))
    acknowledge_one_more(cluster, client, broker)
    restart_on(cluster, broker, copy)
    broker.lose_disk()
    broker.format(cluster.running())
    broker.start()
    assert cluster.run(until(cluster, lambda: broker.broker.registered, 20 * US))
    assert not any(each.mesh.identities.refusals() for each in cluster.running())


@pytest.mark.parametrize("seed", range(3))
def test_no_crash_makes_a_directory_a_stale_copy(seed):
    cluster, client, broker = with_topic(seed)
    random = Random(seed)
    for _ in range(6):
        acknowledge_one_more(cluster, client, broker)
        if (end := random.choice([broker.crash, broker.kill, None])) is None:
            cluster.run(broker.stop())
        else:
            end()
        broker.start()
        assert cluster.run(until(cluster, lambda b=broker: b.broker.registered, 10 * US))
        wait(cluster, US // 2)
        if cluster.leader("t", 0) is broker:
            broker = cluster.brokers[broker.node % 3 + 1]
    assert cluster.world.endings == []


@pytest.mark.parametrize("directory", ["copy", "older copy", "its own"])
def test_of_two_brokers_with_one_id_the_first_stays_and_both_are_told(directory):
    cluster, client, _ = with_topic()
    first = cluster.brokers[1]
    clone = first.clone(cluster.new_address())
    if directory == "its own":
        clone.format([cluster.brokers[2], cluster.brokers[3]])
    else:
        clone.find_disk(first.disk.copy(Random(1)))
    if directory == "older copy":
        cluster.run(client.produce("t", 0, batch(-1, -1)))
        wait(cluster, US)
    with capture_logs() as lines:
        clone.start()
        wait(cluster, 5 * US)
    assert not any("peer-down" in line for line in cluster.trace.lines())
    assert first.running and clone.running == (directory != "older copy")
    assert "another process has this node.id" in [line["event"] for line in lines]
    assert all("the same node.id" in each for each in clone.mesh.refused.values())
    assert clone.running or "--restored-as" in clone.failure
    refusals = [each for other in cluster.running() for each in other.mesh.identities.refusals()]
    assert clone.mesh.refused and set(refusals) == {(1, PeerRefusal.DUPLICATE_NODE)}


def test_a_broker_that_no_longer_answers_gives_way_to_its_directory_on_another_machine():
    cluster, _, _ = with_topic()
    first = cluster.brokers[1]
    first.crash()  # its connections stay open
    moved = first.clone(cluster.new_address())
    moved.find_disk(first.disk)
    moved.start()
    assert cluster.run(until(cluster, lambda: moved.mesh.connected() == [2, 3], 10 * US))


@pytest.mark.parametrize("leftover", ["duplicate", "stale directory"])
def test_what_is_left_of_a_copy_of_the_cluster_condemns_nobody(leftover):
    cluster, client, _ = with_topic()
    drill = SimCluster(2)
    for node, copy in drill.brokers.items():
        copy.starts = 100
        copy.find_disk(cluster.brokers[node].disk.copy(Random(node)))
    drill.start()
    wait(drill, 5 * US)
    real = cluster.brokers[2]
    if leftover == "duplicate":
        assert not real.mesh.meet(drill.brokers[1].mesh)
    else:
        for _ in range(5):
            cluster.run(client.produce("t", 0, batch(-1, -1)))
        wait(cluster, US)
    cluster.brokers[1].kill()
    wait(cluster, US // 10)
    assert not real.mesh.meet(drill.brokers[1].mesh)
    wait(cluster, US)
    assert real.running and not real.disk.exists(stale_directory.FILE_NAME), "condemned"
    texts = " ".join(each.text for each in real.broker.warnings())
    assert "stale copy of broker 1 was refused" in texts and "re-replicate" not in texts
    cluster.start()
    wait(cluster, 3 * US)
    assert real.mesh.connected() == [1, 3]


def test_a_mutant_that_believes_any_accuser_is_caught(monkeypatch):
    MUTANTS["believe-any-accuser"].patch(monkeypatch)
    with pytest.raises(AssertionError, match="condemned"):
        test_what_is_left_of_a_copy_of_the_cluster_condemns_nobody("duplicate")


def test_news_of_two_directories_of_one_broker_do_not_replace_each_other_in_turn():
    """Each replacement is sent to all peers, so taking turns would flood the cluster."""
    cluster, _, broker = with_topic()
    first, second = (each for each in cluster.brokers.values() if each is not broker)
    known, original = first.mesh.identities._timelines, broker.replica
    twin, older = original._replace(directory=bytes(range(16))), known.all[original]
    newer = (older[-1]._replace(started_ms=older[-1].started_ms + 1),)

    def kept_after(replica, timeline):
        known._receive(second.replica, timelines.encode({replica: timeline}))
        return [each for each in known.all if each.node == broker.node]

    assert kept_after(twin, newer) == [original]
    broker.kill()
    wait(cluster, US)
    assert kept_after(twin, newer) == kept_after(original, older) == [twin]
    broker.start()
    wait(cluster, 3 * US)
    assert kept_after(twin, newer) == [original]
