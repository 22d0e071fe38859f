"""When a starved broker, or one whose appends do not arrive, leaves the leading to others."""

from contextlib import suppress
from dataclasses import replace
from random import Random

import pytest

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.lone_faults import PARTITIONS, TOPIC, produce
from jepsen.simulated.swarm.sick_brokers import FAULTS, SickBrokers, SicknessDraw
from partitions.broker.assembly.operations import facts_of
from partitions.broker.ops.health import readiness
from partitions.broker.replicas.breaking_links import BreakingLinks
from partitions.broker.replicas.draining import decision
from partitions.broker.replicas.draining.decision import next_wait_us
from partitions.broker.replicas.draining.lost_appends import LostAppends
from partitions.broker.replicas.draining.slow_broker import SlowBroker
from partitions.broker.replicas.draining.step_down import StepDowns
from partitions.clients.kafka import CONTROLLER, ClientError, configs, topics
from partitions.clients.tools.admin import draining
from partitions.protocol import wire
from partitions.testing.network import US
from raftlog import system
from raftlog.metrics.pauses import LongPauses, Pauses
from raftlog.testing.reactor import VirtualReactor

pytestmark = pytest.mark.sim


def leads(story, node):
    leaders = [story.cluster.leader(TOPIC, number) for number in range(PARTITIONS)]
    return story.cluster.brokers[node] in leaders


def said(story, node, cause):
    found = story.cluster.brokers[node].broker.warnings()
    return " ".join([each.text for each in found if each.cause.value == cause])


def anomalies(draw, seed=1):
    findings = Findings()
    SickBrokers(seed, {}, draw.brokers).run(draw, findings)
    return findings.verdict().anomalies


@pytest.mark.parametrize(
    ("count", "pause_ms", "processor_ms", "since_s", "is_starved"),
    [
        (20, 800, 0, 1, True),
        (3, 10_000, 0, 0, True),
        (18, 800, 0, 0, False),
        (20, 800, 700, 0, False),
        (30, 800, 0, 6, False),
        (1, 40_000, 0, 0, False),
    ],
)
def test_starvation_needs_idle_pauses_that_go_on(
    count, pause_ms, processor_ms, since_s, is_starved
):
    pauses, now_us = Pauses(), 0
    for _ in range(count):
        now_us += (pause_ms + 200) * 1000
        pauses.add(now_us, pause_ms * 1000, processor_ms * 1000)
    watch = SlowBroker(VirtualReactor(1).process("broker"), 1)
    watch.start(lambda: pauses.long(now_us + since_s * US))
    assert watch.is_starved() is is_starved


def test_the_wait_doubles_up_to_an_hour_and_starts_anew_after_an_hour_of_leading():
    waits = [0]
    for led_s in [10] * 8 + [3600]:
        waits.append(next_wait_us(waits[-1], led_s * US))
    assert [each // (60 * US) for each in waits[1:]] == [1, 2, 4, 8, 16, 32, 60, 60, 1]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("nodes", [(2,), pytest.param((1, 2, 3), marks=pytest.mark.soak)])
def test_writes_go_on_and_leaderships_do_not_flap(fault, nodes):
    assert not anomalies(SicknessDraw(fault, nodes, 2))


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(12))
def test_drawn_sicknesses_cause_no_anomaly(seed):
    assert not anomalies(SicknessDraw.draw(Random(seed)), seed)


@pytest.mark.guard
@pytest.mark.parametrize(
    ("owner", "method", "result", "fault", "nodes", "anomaly"),
    [
        (SlowBroker, "is_starved", False, "starved", (2,), "unavailable-majority"),
        (StepDowns, "check", None, "mtu", (2,), "unavailable-majority"),
        (decision, "_may_begin", True, "starved", (1, 2, 3), "flapping-leaders"),
    ],
)
def test_mutants_are_caught(monkeypatch, owner, method, result, fault, nodes, anomaly):
    monkeypatch.setattr(owner, method, lambda *_: result)
    assert anomaly in anomalies(SicknessDraw(fault, nodes, 2))


@pytest.mark.guard
def test_a_bad_link_that_neither_detector_names_is_caught(monkeypatch):
    monkeypatch.setattr(LostAppends, "peers", lambda *_: [])
    monkeypatch.setattr(BreakingLinks, "peers", lambda _: frozenset())
    assert "wrong-health" in anomalies(SicknessDraw("mtu-link", (1, 2), 2))


@pytest.mark.guard
def test_a_starved_broker_stays_ready_says_why_and_waits_longer_after_a_relapse():
    story = SickBrokers(1, {})
    for minutes in (1, 2):
        story.starved.add(2)
        story.wait(25)
        story.starved.clear()
        story.wait(60 * minutes)
        assert not leads(story, 2) and readiness(facts_of(story.cluster.brokers[2].broker)).ready
        assert "is starved" in (text := said(story, 2, "draining")) and f"{minutes} min" in text
        story.wait(10)
        assert leads(story, 2) and not said(story, 2, "draining")


def test_the_setting_turns_the_hand_over_off():
    story = SickBrokers(1, {"broker.drain.automatic.enable": "false"})
    story.starved.add(2)
    story.wait(25)
    assert said(story, 2, "broker_slow") and not story.hand_overs


@pytest.mark.soak
def test_a_slow_disk_and_a_starved_process_count_together():
    story = SickBrokers(1, {})
    story.starved.add(2)
    for _ in range(30):
        story.cluster.brokers[1].broker.engine._sync.took_us.add(50 * US)
        story.wait(1)
    assert said(story, 2, "broker_slow") and not story.hand_overs


@pytest.mark.guard
def test_a_recovering_broker_makes_way_for_one_whose_appends_are_lost():
    story = SickBrokers(1, {})
    story.starved.add(2)
    story.wait(25)
    story.starved.clear()
    story.wait(25)
    story.drop_large_packets(1, 2)
    story.wait(25)
    assert story.hand_overs == [2, 1] and story.were_writes_quick(3)
    assert not said(story, 2, "draining")


@pytest.mark.guard
def test_a_link_is_trusted_again_only_after_a_large_message():
    story = SickBrokers(1, {})
    story.drop_large_packets(2, 2, both_ways=False)
    story.wait(100)
    assert "appends do not arrive" in said(story, 2, "draining")
    assert all(f"to broker {peer} carries" in said(story, 2, "broken_link") for peer in (1, 3))
    assert not any(said(story, node, "writes_refused") for node in (1, 2, 3))
    story.cluster.heal()
    story.wait(80)
    assert leads(story, 2) and story.hand_overs == [2]


def test_a_leader_that_nobody_can_replace_stays_and_reports_refused_writes():
    story = SickBrokers(1, {})
    story.cluster.cut_link(1, 3)
    story.wait(5)
    story.drop_large_packets(2, 3, both_ways=False)
    story.wait(12)
    for _ in range(20):
        story.wait(1)
        assert leads(story, 2) and TOPIC in said(story, 2, "writes_refused")


@pytest.mark.soak
def test_followers_whose_disks_hang_do_not_count_against_their_leader():
    story = SickBrokers(1, {})
    for node in (1, 3):
        story.cluster.brokers[node].hang_disk()
    story.wait(25)
    assert not story.were_writes_quick(1)
    assert 2 not in story.hand_overs and not said(story, 2, "broken_link")


def test_a_narrow_link_that_advances_does_not_count():
    story = SickBrokers(1, {})
    for peer in (1, 3):
        link = story.cluster.world.network.link(2, peer)
        link.quality = replace(link.quality, bytes_per_s=10_000)
    story.record_bytes = 200_000
    story.wait(2)
    story.record_bytes = 10
    story.wait(15)
    assert not story.were_writes_quick(1) and not story.hand_overs


def require_all_replicas(story):
    changes = {TOPIC: {"min.insync.replicas": "3"}}
    story.cluster.run(configs.alter(story.cluster.client(), configs.ConfigOwnerType.TOPIC, changes))


@pytest.mark.guard
@pytest.mark.parametrize("fault", ["mtu-link", "mtu-tunnel"])
def test_bad_links_are_named_and_writes_go_on(fault):
    assert not anomalies(SicknessDraw(fault, (1, 2), 0.3))


@pytest.mark.guard
def test_a_leader_that_has_stepped_down_leads_again_only_when_its_link_works():
    story = SickBrokers(1, {"leader.imbalance.check.interval.seconds": "5"})
    require_all_replicas(story)
    story.drop_large_packets(1, 0, [3], both_ways=False)
    story.wait(25)
    assert not leads(story, 1) and story.were_writes_quick(2)
    terms = story.terms()
    story.wait(80)
    assert story.terms() == terms and not story.hand_overs
    assert "to broker 2 carries" in said(story, 1, "broken_link")
    story.cluster.heal()
    story.wait(70)
    assert leads(story, 1) and not said(story, 1, "broken_link")


@pytest.mark.soak
@pytest.mark.parametrize(("automatic", "spared"), [("true", []), ("false", [3])])
def test_nothing_moves_if_nobody_can_meet_the_minimum_or_the_setting_is_off(automatic, spared):
    story = SickBrokers(1, {"broker.drain.automatic.enable": automatic})
    require_all_replicas(story)
    terms = story.terms()
    story.drop_large_packets(1, 3, spared)
    story.wait(35)
    assert "min.insync.replicas" in said(story, 1, "writes_refused")
    assert "to broker 2 carries" in said(story, 1, "broken_link") and story.terms() == terms


@pytest.mark.soak
def test_step_downs_that_do_not_help_become_rarer(monkeypatch):
    story, times = SickBrokers(1, {}), []
    monkeypatch.setattr("raftlog.Group.step_down", lambda _, now_us, to: times.append(now_us // US))
    require_all_replicas(story)
    story.drop_large_packets(1, 0, [3], both_ways=False)
    story.wait(110)
    first, second, third = times
    assert second - first >= 30 and third - second >= 60


def test_undo_ends_the_wait_only_when_the_cause_is_gone():
    story = SickBrokers(1, {})
    story.starved.add(2)
    story.wait(25)
    (reason,) = story.cluster.run(draining.undo(story.cluster.client(), 2))
    assert "is starved" in reason
    story.starved.clear()
    story.wait(7)
    assert said(story, 2, "draining")
    assert story.cluster.run(draining.undo(story.cluster.client(), 2)) == []
    story.wait(4)
    assert leads(story, 2)


@pytest.mark.guard
@pytest.mark.parametrize(
    ("reason", "bytes_per_s", "least_s", "most_s"),
    [("REQUESTED", 200_000, 2, 9), ("REQUESTED", 30_000, 9, 10.2), ("DISK_FULL", 200_000, 1, 1.4)],
)
def test_only_an_operators_drain_waits_for_a_full_link(reason, bytes_per_s, least_s, most_s):
    story = SickBrokers(1, {"raft.max.append.bytes": "16384"})
    cluster, leader = story.cluster, story.cluster.leader(TOPIC, 0)
    for peer in cluster.brokers.keys() - {leader.node}:
        link = cluster.world.network.link(leader.node, peer)
        link.quality = replace(link.quality, bytes_per_s=bytes_per_s)
    for _ in range(60):
        cluster.spawn(write_once(cluster))
    story.wait(2)
    node = cluster.replicas(TOPIC, 0)[leader.node].group_handle.node
    leader.broker.draining.want(True, decision.DrainReason[reason])
    target, began_us = node.successor, cluster.reactor.now_us()
    assert cluster.reactor.run_until(lambda: node.successor != target, limit_us=20 * US)
    assert least_s < (cluster.reactor.now_us() - began_us) / US < most_s
    story.wait(1)
    assert ("full link" in said(story, leader.node, "hand_over_stuck")) == (most_s > 10)


async def write_once(cluster):
    with suppress(ClientError):
        await produce(cluster.client(), 0, 10_000)


@pytest.mark.parametrize("controllers", ["", "cpu,cpuacct"])
@pytest.mark.parametrize("throttled", [25, 26])
def test_a_cpu_limit_that_throttles_most_periods_is_a_warning(tmp_path, controllers, throttled):
    pod = tmp_path / "sys/fs/cgroup" / controllers / "pod"
    pod.mkdir(parents=True)
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text(f"3:cpuset:/\n0:{controllers}:/pod/broker\n")
    reactor = VirtualReactor(1)
    watch = SlowBroker(reactor.process("broker"), 1)
    watch.start(LongPauses, lambda: system.cpu_throttling(tmp_path))
    for look in range(6):
        (pod / "cpu.stat").write_text(f"nr_periods {50 * look}\nnr_throttled {throttled * look}\n")
        reactor.run_until(reactor.now_us() + 5 * US)
    assert any("CPU limit" in each.text for each in watch.warnings()) == (throttled > 25)
    assert not watch.is_starved() and not watch.is_suspect()
    reactor.run_until(reactor.now_us() + 25 * US)
    assert not list(watch.warnings())


@pytest.mark.guard
@pytest.mark.parametrize("both_ways", [True, False])
def test_each_partition_moves_to_the_site_that_has_its_majority(monkeypatch, both_ways):
    """Broker 2 acknowledges another partition of broker 1, and the needed voter 3 is suspect."""

    async def create(client, name, *_):
        request = topics._creation(client, [name], -1, -1, {})
        request.topics[0].assignments = [
            wire.create_topics.CreatableReplicaAssignment(partition_index=number, broker_ids=nodes)
            for number, nodes in enumerate([[1, 3, 4], [1, 2, 3], [3, 1, 2]])
        ]
        await client.request(CONTROLLER, request)

    monkeypatch.setattr("partitions.testing.client.SimClient.create_topic", create)
    story = SickBrokers(1, {}, 5)
    for node in (1, 2):
        story.drop_large_packets(node, 0.5, [1, 2], both_ways=both_ways)
    story.wait(30)
    terms = story.terms()
    story.wait(45)
    assert story.were_writes_quick(45) and story.terms() == terms and 1 not in story.hand_overs
