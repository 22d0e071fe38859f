"""Restores from snapshots of different moments, and clones, never mix two histories."""

from random import Random

import pytest

from jepsen.mutants import MUTANTS
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.histories import CloneScript, RestoreDraw, RestoreScript
from metadata.cluster.feature_levels import TIMELINES
from metadata.cluster.quorum import controller
from partitions.broker.recover import examine
from partitions.broker.recover.restoring import plan_restore
from partitions.clients.kafka import pending_operations
from partitions.clients.tools.admin import brokers, cluster_description, log_dirs
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.copies import Violation, check_copies, settle
from partitions.testing.network import address_of
from partitions.testing.reading import visible
from raftlog.codec import encode
from raftlog.disk import peer_rounds, stale_directory
from raftlog.engine.network import first_vote, frames
from raftlog.engine.network.handshake import (
    HELLO_BYTES_MAX,
    decode_hello,
    encode_hello,
    hello_bytes,
)
from raftlog.engine.network.identities import REPAIR_A_SPLIT, Identities
from raftlog.engine.network.refusals import PeerRefusal
from raftlog.errors import Misconfigured
from raftlog.messages import AppendReply
from raftlog.testing.disk import PowerCut
from raftlog.types import TERM_JUMP, ReplicaId
from tests.kits.sim.stories import assert_catches, wait, within
from tests.kits.soak import first
from tests.levels import ROOT
from tests.partitions.sim.disk_snapshots import WAL_SEGMENT_BYTES, prepare, put_back, snapshots_of

PROCEDURE = "quorate cluster recover --restored-as"


def started(settings=None, configs=None):
    cluster = SimCluster(1, settings=settings, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic("t", 1, 3, configs))
    write(cluster, b"first")
    return cluster


def write(cluster, value, topic="t"):
    batch = build_batch([Record(value=value)], base_timestamp=cluster.reactor.wall_ms())
    return cluster.run(cluster.client().produce(topic, 0, bytes(batch)))


def read(cluster, topic="t"):
    return [bytes(each.value) for each in cluster.run(visible(cluster.client(), topic))]


def start(cluster, *nodes, seconds=3):
    for node in nodes:
        cluster.brokers[node].start()
    wait(cluster, seconds)


def assert_equal_replicas(cluster, topic="t"):
    cluster.run(settle(cluster, topic, 1))
    check_copies(cluster, topic, 1)


# --- with the step of the manual

STORIES = {
    "restore-without-new-terms": RestoreDraw(between=((), ("restart", "write"))),
    "reuse-forgotten-group-ids": RestoreDraw(between=((), ("topic",))),
    "trust-committed-entries": RestoreDraw(between=((), ("trim",))),
    "answer-a-commit-before-its-markers": RestoreDraw(between=((), ()), producers=4, gap_us=1),
}


@pytest.mark.parametrize("mutant", STORIES)
def test_the_latest_snapshot_may_start_last(mutant, monkeypatch):
    RestoreScript(1, Random(1), STORIES[mutant], {}).run(Findings())
    MUTANTS[mutant].patch(monkeypatch)
    with pytest.raises(Violation):
        RestoreScript(1, Random(1), STORIES[mutant], {}).run(Findings())


def test_a_topic_that_only_the_latest_snapshot_has_continues_in_new_terms():
    """Its metadata wins. The others then begin its group, while that broker is away."""
    cluster = started()
    early = snapshots_of(cluster, 1, 2)
    cluster.run(cluster.client().create_topic("late", 1, 3))
    write(cluster, b"old", "late")
    put_back(cluster, early | snapshots_of(cluster, 3))
    prepare(cluster)
    latest = cluster.brokers[3]
    latest.start()
    held = latest.broker.manager.running()
    late = next(each.group_handle for each in held if each.topic == "late")
    del latest.broker.engine.groups[late.id]
    start(cluster, 1)
    latest.kill()
    start(cluster, 2, seconds=5)
    write(cluster, b"new", "late")
    logs = [each.log.last()[:2] for each in cluster.replicas("late", 0).values()]
    assert min(term for _, term in logs) > 1 << 20, "an old term is used again"
    start(cluster, 3, seconds=5)
    assert_equal_replicas(cluster, "late")
    assert read(cluster, "late") == [b"new"]


def test_a_mutant_that_begins_new_groups_in_old_terms_is_caught():
    story = test_a_topic_that_only_the_latest_snapshot_has_continues_in_new_terms
    with pytest.MonkeyPatch.context() as patch:
        MUTANTS["begin-new-groups-in-old-terms"].patch(patch)
        with pytest.raises(AssertionError):
            story()


def test_a_broker_whose_metadata_is_ahead_fetches_it_again_and_keeps_its_partitions():
    cluster = started()
    early = snapshots_of(cluster, 1, 2)
    for number in range(20):
        cluster.run(cluster.client().create_topic(f"forgotten-{number}", 1, 3))
    metadata = cluster.brokers[3].broker.metadata
    assert within(cluster, 60, lambda: metadata.hasten_snapshot(metadata.applied))
    put_back(cluster, early | snapshots_of(cluster, 3))
    prepare(cluster)
    start(cluster, 1, 2)
    start(cluster, 3)
    late = cluster.brokers[3]
    assert not late.running and "Start it again" in late.failure
    late.disk.crash()
    late.start()
    assert late.broker.metadata.group.node.is_learner, "it may campaign with an empty log"
    wait(cluster, 5)
    assert late.broker.registered and [each.topic for each in late.broker.manager.running()] == [
        "t"
    ]
    assert_equal_replicas(cluster)


@pytest.mark.parametrize("every", first(1, (5, 1)))
def test_a_replica_that_is_ahead_is_replaced_whenever_its_broker_loses_power(every):
    cluster = started({"log.retention.check.interval.ms": "500"}, {"segment.bytes": "1024"})
    early = snapshots_of(cluster, 1, 2)
    for _ in range(10):
        write(cluster, b"forgotten" * 50)
    cluster.run(cluster.client().delete_records("t", 0))
    wait(cluster, 2)
    cluster.run(cluster.brokers[3].stop())
    put_back(cluster, early | snapshots_of(cluster, 3))
    prepare(cluster)
    start(cluster, 1, 2)
    write(cluster, b"new")
    late = cluster.brokers[3]
    late.start()
    assert cluster.reactor.run_until(lambda: late.broker.manager.offline, limit_us=10**8)
    for events in range(1, 60, every):  # Each start comes a little further than the last.
        left = iter(range(events, -1, -1))
        cluster.reactor.run_until(lambda left=left: not next(left, 0), limit_us=10**9)
        late.crash()
        late.start()
    wait(cluster, 8)
    assert_equal_replicas(cluster)
    assert len(cluster.replicas("t", 0)) == 3 and read(cluster) == [b"first", b"new"]


def test_the_step_can_be_interrupted_at_any_call_and_no_broker_starts_halfway():
    cluster = started()
    (snapshot,) = snapshots_of(cluster, 1).values()
    stale_directory.mark_stale(snapshot, "refused before")
    broker, recoveries = cluster.brokers[1], set()
    for call in range(1, 1000):
        put_back(cluster, {1: snapshot.copy(Random(call))})
        broker.disk.cut_at_call = broker.disk.calls + call
        try:
            recoveries.add(prepare(cluster, nodes=[1]).properties.recovery)
            break
        except PowerCut:
            broker.disk.crash()
        here = examine(broker.disk, WAL_SEGMENT_BYTES)
        if here.properties.recovery and not plan_restore(here, "drill").is_done:
            with pytest.raises(Exception, match=r"old-copy|repeat the same"):
                broker.start()
            broker.kill()
        recoveries.add(prepare(cluster, nodes=[1]).properties.recovery)
        terms = [
            copy.hard_state.term >> 22 for copy in examine(broker.disk, WAL_SEGMENT_BYTES).copies
        ]
        assert terms == [1, 1] and not broker.disk.exists(stale_directory.FILE_NAME)
    assert 10 < call < 999 and len(recoveries) == 1


def test_a_mistyped_name_can_be_corrected_and_the_right_one_changes_nothing_later():
    cluster = started()
    put_back(cluster, snapshots_of(cluster, 1, 2, 3))
    prepare(cluster, nodes=[1, 2])
    prepare(cluster, "dril", nodes=[3])
    start(cluster, 1, 2, 3)
    assert "--restored-as" in cluster.brokers[3].mesh.refused[1]
    cluster.brokers[3].kill()
    prepare(cluster, nodes=[3])
    start(cluster, 3)
    assert cluster.brokers[3].mesh.connected() == [1, 2]
    # Its terms have jumped twice, so the running brokers had to register once more.
    assert cluster.controller().broker.metadata.image.position.term > 2 * TERM_JUMP
    assert len(hosts_named(cluster)) == 3 and all(b.broker.registered for b in cluster.running())
    cluster.brokers[3].kill()
    assert prepare(cluster, nodes=[3]).is_done
    assert prepare(cluster, "the next", nodes=[3]).properties.recovery.startswith("2.")


def test_a_directory_without_a_log_is_no_snapshot():
    with pytest.raises(Misconfigured, match="no broker has run"):
        prepare(SimCluster(1))


def restored_without_broker_3():
    cluster = started()
    for node in (1, 2, 3):  # each broker is the only replica of one, and cannot be replaced
        cluster.run(cluster.client().create_topic(f"alone-{node}", 3, 1))
    put_back(cluster, snapshots_of(cluster, 1, 2, 3))
    prepare(cluster)
    start(cluster, 1, 2, seconds=0)
    assert within(cluster, 5, lambda: all(b.broker.registered for b in cluster.running()))
    return cluster


def hosts_named(cluster):
    """The hosts in all responses that list brokers."""
    client, to = cluster.client(), address_of(1)
    quorum = wire.describe_quorum.DescribeQuorumRequest(
        topics=[
            wire.describe_quorum.RequestTopicData(
                topic_name="__cluster_metadata",
                partitions=[wire.describe_quorum.RequestPartitionData(partition_index=0)],
            )
        ]
    )
    listed = [
        *cluster.run(client.metadata(None, to)).brokers,
        *cluster.run(cluster_description.describe(client, to)).brokers,
        *(
            each
            for node in cluster.run(client.request(to, quorum)).nodes
            for each in node.listeners
        ),
    ]
    return {each.host for each in listed if each.host}


def test_a_late_broker_has_no_address_until_it_registers():
    cluster = restored_without_broker_3()
    for _ in range(4):  # also once it is fenced, and while leaders are guessed
        assert hosts_named(cluster) == {address_of(1).host, address_of(2).host}, "an old address"
        wait(cluster, 4)
    topics = cluster.run(cluster.client().metadata(None, address_of(1))).topics
    codes = {part.error_code for topic in topics for part in topic.partitions}
    assert codes == {0, ErrorCode.LEADER_NOT_AVAILABLE.value}
    start(cluster, 3)
    assert address_of(3).host in hosts_named(cluster)
    cluster.controller().kill()
    wait(cluster, 3)
    assert all(
        each.has_listeners for each in cluster.controller().broker.metadata.image.brokers.values()
    )


def test_a_mutant_that_lists_brokers_from_before_a_restore_is_caught():
    story = test_a_late_broker_has_no_address_until_it_registers
    assert_catches("list-brokers-from-before-a-restore", "an old address", story)


def test_commands_still_know_a_broker_that_has_not_come_back_from_a_restore():
    cluster = restored_without_broker_3()
    client = cluster.client()
    row = cluster.run(brokers.listed(client))[2]
    assert (row["id"], row["state"], row["address"]) == (3, "down", "an unknown address")
    assert "has not registered since" in cluster.run(log_dirs.collect(client, ()))[2]["reason"]


def test_producer_ids_of_the_forgotten_history_are_not_given_out_again():
    cluster = started()
    early = snapshots_of(cluster, 1, 2, 3)
    forgotten = cluster.run(cluster.client().init_producer_id())
    put_back(cluster, early)
    start(cluster, 1, 2, 3)
    assert cluster.run(cluster.client().init_producer_id())[0] > forgotten[0], "repeated"


def test_a_mutant_that_repeats_producer_ids_is_caught():
    story = test_producer_ids_of_the_forgotten_history_are_not_given_out_again
    assert_catches("reuse-forgotten-producer-ids", "repeated", story)


# --- without it


def forked(*, frozen=True, down=None, restarted=False):
    """Brokers 1 and 2 have gone on from their snapshots; that of broker 3 has later elections."""
    cluster = started()
    if down:
        cluster.run(cluster.brokers[down].stop())
        wait(cluster, 5)
    wait(cluster, 2)
    early = snapshots_of(cluster, 1, 2, frozen=frozen)
    cluster.run(cluster.brokers[3].stop())
    start(cluster, 3, seconds=5)
    write(cluster, b"forgotten")
    put_back(cluster, early | snapshots_of(cluster, 3, frozen=frozen))
    for broker in cluster.brokers.values():
        peer_rounds.forget_rounds(broker.disk)
    start(cluster, 1, 2)
    for _ in range(100 if restarted else 1):
        write(cluster, b"new")
    if restarted:
        cluster.run(cluster.brokers[1].stop())
        start(cluster, 1)
    return cluster


@pytest.mark.parametrize("how", [{}, {"frozen": False}, {"restarted": True}, {"down": 2}], ids=str)
def test_a_majority_that_has_gone_on_stays_and_the_latest_snapshot_is_refused(how):
    cluster = forked(**how)
    start(cluster, 3, seconds=5)
    late = cluster.brokers[3]
    assert "another history" in (late.failure or ""), "it has joined"
    assert "put the snapshots of all nodes in place again" in late.failure
    assert PROCEDURE in late.failure
    assert not any(each.disk.exists(stale_directory.FILE_NAME) for each in cluster.brokers.values())
    assert (3, PeerRefusal.FORK) in cluster.brokers[1].mesh.identities.refusals()
    assert read(cluster)[:2] == [b"first", b"new"]


@pytest.mark.parametrize(
    ("mutant", "how"),
    [("store-no-timelines", {"frozen": False}), ("check-only-the-peer-itself", {"down": 2})],
)
def test_a_mutant_that_misses_a_fork_is_caught(mutant, how, monkeypatch):
    MUTANTS[mutant].patch(monkeypatch)
    with pytest.raises(AssertionError, match=r"it has joined|two leaders"):
        test_a_majority_that_has_gone_on_stays_and_the_latest_snapshot_is_refused(how)


def test_the_step_does_not_join_two_sides_that_have_forked_before_it():
    cluster = forked()
    for broker in cluster.running():
        broker.kill()
    prepare(cluster)
    start(cluster, 3, 1, 2, seconds=5)
    assert not cluster.brokers[3].running and read(cluster) == [b"first", b"new"]


@pytest.mark.parametrize("level", [TIMELINES - 1, TIMELINES])
def test_snapshots_of_running_disks_are_refused_and_work_after_the_step(level, monkeypatch):
    monkeypatch.setattr(controller, "LEVEL_MAX", level)
    cluster, snapshots = started(), {}
    for node in cluster.brokers:
        for _ in range(2):
            write(cluster, b"more")
            wait(cluster, 1)
        snapshots |= snapshots_of(cluster, node, frozen=False)
    put_back(cluster, snapshots)
    start(cluster, 1, 2, 3)
    assert all(PROCEDURE in (cluster.brokers[node].failure or "") for node in (1, 2)), "accepted"
    cluster.brokers[3].kill()
    prepare(cluster)
    start(cluster, 1, 2, 3)
    write(cluster, b"new")
    assert_equal_replicas(cluster)
    assert len(cluster.running()) == 3


def test_a_mutant_that_does_not_sync_the_rounds_of_peers_is_caught(monkeypatch):
    story = test_snapshots_of_running_disks_are_refused_and_work_after_the_step
    assert_catches("leave-peer-rounds-unsynced", "accepted", story, TIMELINES - 1, monkeypatch)


def test_a_replica_of_a_forgotten_topic_serves_no_other_where_nothing_shows_the_fork(monkeypatch):
    """So it is with snapshots of feature level 9, if their `peer-rounds` were deleted."""
    monkeypatch.setattr(Identities, "remember", lambda self: None)
    cluster = started()
    early = snapshots_of(cluster, 1, 2)
    cluster.run(cluster.client().create_topic("salaries", 1, 3))
    write(cluster, b"a salary", "salaries")
    put_back(cluster, early | snapshots_of(cluster, 3))
    start(cluster, 1, 2)
    start(cluster, 3)
    cluster.run(cluster.client().create_topic("news", 1, 3))
    wait(cluster, 3)
    topics = [each.topic for each in cluster.brokers[3].broker.manager.running()]
    assert topics == ["t"], "it serves"
    write(cluster, b"news", "news")
    assert read(cluster, "news") == [b"news"]


def test_a_mutant_that_knows_replicas_by_their_group_is_caught(monkeypatch):
    story = test_a_replica_of_a_forgotten_topic_serves_no_other_where_nothing_shows_the_fork
    assert_catches("know-replicas-by-their-group-alone", "it serves", story, monkeypatch)


def test_a_bad_message_of_one_group_leaves_the_connection_alone():
    cluster = started()
    leader = cluster.leader("t", 0)
    group = cluster.replicas("t", 0)[leader.node].group_handle
    frame = b"".join(encode(group.id, AppendReply(group.node.term, True, 99)))
    leader.broker.receive(cluster.brokers[leader.node % 3 + 1].replica, memoryview(frame)[4:])
    assert "ack of index 99" in cluster.world.bad_messages[0][1]
    assert write(cluster, b"next") == 1


def test_a_hello_stays_within_its_limit_in_a_large_cluster():
    mesh = started().brokers[1].mesh
    known = mesh.identities._timelines
    for node in range(4, 300):
        known.all[ReplicaId(node, bytes(16))] = known.own
    frame = encode_hello(mesh._hello(0, ReplicaId(299, bytes(16))))
    assert HELLO_BYTES_MAX - 100 < hello_bytes(frame[:4]) <= HELLO_BYTES_MAX
    assert ReplicaId(299, bytes(16)) in decode_hello(frame[4:]).timelines


# --- clones


@pytest.mark.parametrize("seed", first(2, range(60)))
def test_drawn_restores_and_clones(seed):
    findings, random = Findings(), Random(seed)
    RestoreScript(seed, random, RestoreDraw.draw(random), {}).run(findings)
    CloneScript(seed, random, {}).run(findings)
    assert findings.checked.total() == 2


def test_the_original_stays_and_votes_only_when_it_has_what_its_clone_has_acknowledged():
    """Only broker 3 and the clone have the record. Broker 3 meets no other process of broker 1."""
    cluster = started()
    original, second, third = cluster.brokers.values()
    cluster.run(original.stop())
    assert within(cluster, 20, lambda: cluster.leader("t", 0))
    while cluster.leader("t", 0) is not third:
        cluster.replicas("t", 0)[2].group_handle.transfer(third.replica)
        wait(cluster, 1)
    clone = original.clone(cluster.new_address())
    clone.find_disk(original.disk.copy(Random(1)), is_copy=True)
    cluster.cut_link(original.address, 3)
    cluster.cut_link(clone.address, 2)
    cluster.cut_link(2, 3)  # for less than an election time-out
    original.start()
    wait(cluster, 0.01)
    clone.start()
    wait(cluster, 0.05)
    write(cluster, b"acknowledged")
    cluster.world.network.heal()
    cluster.cut_link(original.address, 3)
    cluster.cut_link(clone.address, 2)
    assert within(cluster, 5, lambda: not clone.running) and original.running
    assert clone.disk.exists(stale_directory.FILE_NAME) and not original.disk.exists(
        stale_directory.FILE_NAME
    )
    third.kill()
    node = cluster.replicas("t", 0)[1].group_handle.node
    assert node.is_catching_up, "it votes"
    original.kill()
    original.start()
    assert within(cluster, 1, lambda: second.mesh.connected() == [1])
    wait(cluster, 5)
    groups = [group for each in (original, second) for group in each.broker.engine.groups.values()]
    assert len(groups) == 4 and not any(group.node.confirmed for group in groups), "it votes"
    cluster.heal()
    start(cluster, 3, seconds=10)
    assert read(cluster) == [b"first", b"acknowledged"]
    assert_equal_replicas(cluster)
    third.kill()
    write(cluster, b"with its vote")


def test_a_mutant_that_votes_beside_a_clone_is_caught():
    story = test_the_original_stays_and_votes_only_when_it_has_what_its_clone_has_acknowledged
    assert_catches("vote-beside-a-clone", "it votes", story)


def with_a_clone_that_has_voted(monkeypatch):
    """The clone of broker 1 works with broker 2. The original and broker 3 have met nobody."""
    monkeypatch.setattr("partitions.testing.mesh.BACKOFF_MAX_US", 50_000)
    monkeypatch.setattr("partitions.testing.mesh.CONNECT_US", 10_000)
    cluster = started()
    original, second, third = cluster.brokers.values()
    for broker in cluster.running():
        broker.kill()
    clone = original.clone(cluster.new_address())
    clone.find_disk(original.disk.copy(Random(1)), is_copy=True)

    def cut_only(*links):
        cluster.world.network.heal()
        for link in [(2, 3), (clone.address, 3), *links]:
            cluster.cut_link(*link)

    cut_only((1, 2), (1, 3))
    for broker in original, clone, second, third:
        broker.start()
        wait(cluster, 1)
    wait(cluster, 1)  # The clone delays its first vote.
    return cluster, original, third, cut_only


def test_a_handshake_with_no_frame_after_it_is_no_fork(monkeypatch):
    cluster, original, third, cut_only = with_a_clone_that_has_voted(monkeypatch)
    cut_only((1, 2))
    assert cluster.reactor.run_until(lambda: 1 in third.mesh._links, limit_us=20_000_000)
    original.kill()
    cluster.heal()
    assert within(cluster, 5, lambda: third.running and third.mesh.connected() == [1, 2])


def test_a_handshake_is_no_fork_for_a_broker_that_has_other_peers_either(monkeypatch):
    """The clone works with brokers 2 and 3. Brokers 4 and 5 have only met each other."""
    monkeypatch.setattr("partitions.testing.mesh.BACKOFF_MAX_US", 50_000)
    monkeypatch.setattr("partitions.testing.mesh.CONNECT_US", 10_000)
    cluster = SimCluster(1, 5, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    original, *others = cluster.brokers.values()
    for broker in cluster.running():
        broker.kill()
    clone = original.clone(cluster.new_address())
    clone.find_disk(original.disk.copy(Random(1)), is_copy=True)
    cuts = [(a, b) for a in (clone.address, 2, 3) for b in (4, 5)] + [(1, 2), (1, 3), (1, 5)]
    for link in [*cuts, (1, 4)]:
        cluster.cut_link(*link)
    for broker in original, clone, *others:
        broker.start()
        wait(cluster, 1)
    cluster.world.network.heal()
    for link in cuts:
        cluster.cut_link(*link)
    assert cluster.reactor.run_until(lambda: 1 in others[2].mesh._links, limit_us=20_000_000)
    original.kill()
    wait(cluster, 1)
    cluster.heal()
    assert within(cluster, 5, lambda: all(len(each.mesh.connected()) == 4 for each in others))


@pytest.mark.parametrize("gets_timelines", [True, False])
def test_a_broker_that_has_worked_with_the_original_never_joins_the_clone(
    monkeypatch, gets_timelines
):
    """Any frame shows that they have worked together, not only one with the original's timeline."""
    cluster, original, third, cut_only = with_a_clone_that_has_voted(monkeypatch)
    links = original.broker.engine.links
    send_frame = links.send_frame

    def without_timelines(node, kind, *rest, **options):
        return kind != frames.TIMELINES and send_frame(node, kind, *rest, **options)

    if not gets_timelines:
        monkeypatch.setattr(links, "send_frame", without_timelines)
    cut_only((1, 2))
    assert cluster.reactor.run_until(lambda: third.broker.engine.links.spoke, limit_us=20_000_000)
    original.kill()
    cluster.heal()
    wait(cluster, 3)
    assert "another history" in third.mesh.refused.get(2, ""), "it joins"


def test_a_cluster_that_a_clone_has_split_is_whole_after_a_disk_is_replaced(monkeypatch):
    cluster, original, third, cut_only = with_a_clone_that_has_voted(monkeypatch)
    (clone,), second = original.clones, cluster.brokers[2]
    clone.kill()
    cut_only((1, 2))
    cluster.world.rewind()  # The other side's terms are used again.
    write(cluster, b"kept")
    cluster.heal()
    assert within(cluster, 5, lambda: "another history" in third.mesh.refused.get(2, ""))
    assert second.running and not second.mesh.connected()
    second.kill()
    second.lose_disk()
    second.format(cluster.running())
    start(cluster, 2)
    cluster.run(pending_operations.request(cluster.client(), "refill", 2))
    assert within(cluster, 30, lambda: 2 in cluster.replicas("t", 0))
    assert_equal_replicas(cluster)
    assert read(cluster) == [b"first", b"kept"]


def test_the_logs_and_health_of_a_split_cluster_lead_to_its_repair(monkeypatch):
    cluster, original, third, cut_only = with_a_clone_that_has_voted(monkeypatch)
    (clone,), second = original.clones, cluster.brokers[2]
    cut_only((1, 2))
    wait(cluster, 1)
    cluster.world.network.heal()
    cluster.cut_link(clone.address, 3)
    wait(cluster, 0.2)
    assert original.running and clone.running
    for broker, peer in (original, 2), (third, 2), (second, 3):
        assert REPAIR_A_SPLIT in broker.mesh.refused[peer]
        assert "Stop this one" not in broker.mesh.refused[peer]
        warnings = " ".join(warning.text for warning in broker.broker.warnings())
        assert REPAIR_A_SPLIT in warnings and PROCEDURE not in warnings
    _, heading, rest = REPAIR_A_SPLIT.split('"')
    assert f"# {heading}\n" in (ROOT / rest.removeprefix(" in ")).read_text()


def test_an_original_whose_clone_has_not_voted_asks_to_stop_the_clone(monkeypatch):
    monkeypatch.setattr(first_vote, "WAIT_US", 60_000_000)
    cluster, original, _, cut_only = with_a_clone_that_has_voted(monkeypatch)
    cut_only((1, 2))
    wait(cluster, 1)
    cut_only()
    wait(cluster, 1)
    assert original.running and original.mesh.refused[2].endswith("Stop the other one")


def test_a_mutant_that_forgets_every_lost_peer_is_caught(monkeypatch):
    story = test_a_broker_that_has_worked_with_the_original_never_joins_the_clone
    assert_catches("forget-every-lost-peer", "it joins", story, monkeypatch, False)


def test_an_original_that_hears_of_its_clones_votes_forms_no_second_majority(monkeypatch):
    """The original reaches broker 3 just after broker 2 has refused it."""
    cluster, original, third, cut_only = with_a_clone_that_has_voted(monkeypatch)
    cut_only((1, 3))
    assert cluster.reactor.run_until(lambda: 2 in original.mesh.refused, limit_us=20_000_000)
    cut_only()
    wait(cluster, 3)
    assert not original.running, "it stays"
    cluster.heal()
    assert within(cluster, 5, lambda: third.mesh.connected() == [1, 2])


def test_a_mutant_that_stays_beside_a_clone_is_caught(monkeypatch):
    story = test_an_original_that_hears_of_its_clones_votes_forms_no_second_majority
    assert_catches("stay-beside-a-clone", "it stays|two leaders", story, monkeypatch)


def test_replicas_have_not_settled_until_all_have_applied_the_commit():
    cluster = started()
    cluster.run(settle(cluster, "t", 1))
    follower = next(each for each in cluster.replicas("t", 0).values() if not each.is_leader)
    follower.high_watermark = 0
    with pytest.raises(Violation, match="high watermark 0"):
        cluster.run(settle(cluster, "t", 1))
