"""A replica counts only if it has caught up: in health, in the metrics, and before a stop."""

from functools import partial
from random import Random

import pytest

from cli.exits import ExitCode
from jepsen.simulated.mistakes import until
from partitions.broker.ops import endpoints, http, stopping
from partitions.broker.ops.health import CertificateExpiry
from partitions.broker.replicas import broken_links, redundancy
from partitions.broker.replicas.redundancy import RiskCause, StopRisk, is_in_sync
from partitions.broker.replicas.reliability import LAG_MAX_US, find_flaw
from partitions.testing import SimCluster
from tests.kits.broker.storage import batch
from tests.kits.cli.runner import send_commands_to
from tests.partitions.clients.tools.admin.health_reports import SECOND_US, counted, document
from tests.partitions.sim.restarts import restart_on

CLOSED = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


def risks_of(found: dict) -> list[tuple[str, str]]:
    return [(each["topic"], each["cause"]) for each in found["risks"]]


def falling_behind(cluster: SimCluster) -> tuple[int, int]:
    """A follower of t stays connected while its disk takes 20 s for a sync. Returns it and the
    other follower."""
    client = cluster.client()

    async def story():
        await client.create_topic("t", 1, 3)
        await client.produce("t", 0, batch(-1, -1))
        await cluster.sleep(SECOND_US)
        leader = cluster.leader("t", 0).node
        slow = min(cluster.brokers.keys() - {leader, cluster.controller().node})
        usual = cluster.brokers[slow].latency
        cluster.brokers[slow].slow(lambda *_: 20 * SECOND_US)
        await client.produce("t", 0, batch(-1, -1))
        await cluster.sleep(LAG_MAX_US + 1)
        cluster.brokers[slow].slow(usual)
        return slow, min(cluster.brokers.keys() - {slow, leader})

    return cluster.run(story())


def test_a_replica_that_is_behind_is_not_healthy_and_its_peers_may_not_stop(quorate, simulated):
    slow, other = falling_behind(simulated)
    code, status = document(quorate, "cluster status")
    assert (code, status["under_replicated"], status["behind"]) == (1, ["t-0"], [slow])
    assert status["reasons"] == [f"broker {slow} has not caught up with 1 partition"]
    assert document(quorate, "cluster health")[1]["verdict"] == "degraded"
    code, found = document(quorate, f"broker can-stop {other}")
    assert (code, found["can_stop"], risks_of(found)) == (1, False, [("t", "others_behind")])
    assert found["risks"][0]["reason"] == f"broker {slow} has not caught up"
    assert quorate("broker", "can-stop", str(slow)).code == ExitCode.OK
    waited = quorate("broker", "can-stop", str(other), "--wait", "1m")
    assert waited.code == ExitCode.OK and "still need broker" in waited.err
    disk = simulated.brokers[slow].broker.slow_disk.watch
    simulated.run(until(simulated, lambda: not disk.hangs, 5 * SECOND_US))
    assert quorate("cluster", "status").code == ExitCode.OK


def test_a_mutant_that_counts_every_connected_replica_is_caught(quorate, simulated, monkeypatch):
    monkeypatch.setattr(redundancy, "find_flaw", partial(find_flaw, is_close=lambda *given: True))
    with pytest.raises(AssertionError):
        test_a_replica_that_is_behind_is_not_healthy_and_its_peers_may_not_stop(quorate, simulated)


@pytest.mark.parametrize(("sync_us", "verdicts"), [(300_000, {True}), (3_000_000, {True, False})])
def test_in_sync_means_all_that_was_committed_within_the_bound(simulated, sync_us, verdicts):
    """A follower that is always a little behind a steady producer stays in sync."""
    cluster, client, commits, seen = simulated, simulated.client(), [], set()

    async def story():
        await client.create_topic("t", 1, 3)
        await client.produce("t", 0, batch(-1, -1))
        await cluster.sleep(10 * SECOND_US)
        leader = cluster.leader("t", 0)
        slow = cluster.brokers[min({1, 2, 3} - {leader.node, cluster.controller().node})]
        slow.slow(lambda *_: sync_us)
        group = cluster.replicas("t", 0)[leader.node].group_handle
        for _ in range(80):
            await client.produce("t", 0, batch(-1, -1))
            now_us = leader.broker.engine.reactor.now_us()
            commits.append((now_us, group.node.commit))
            due = max([index for at_us, index in commits if at_us < now_us - LAG_MAX_US] or [0])
            seen.add(verdict := is_in_sync(leader.broker.engine, group, slow.replica))
            assert not verdict or group.node.progress[slow.replica].match >= due
            await cluster.sleep(SECOND_US // 10)

    cluster.run(story())
    assert seen == verdicts


def test_a_broker_that_returns_within_the_bound_must_first_catch_up(simulated):
    """Otherwise a rolling restart would go on to the next broker."""
    cluster, client = simulated, simulated.client()

    async def story():
        await client.create_topic("t", 1, 3)
        await client.produce("t", 0, batch(-1, -1))
        await cluster.sleep(10 * SECOND_US)
        leader = cluster.leader("t", 0)
        away = cluster.brokers[min({1, 2, 3} - {leader.node, cluster.controller().node})]
        group, replica = cluster.replicas("t", 0)[leader.node].group_handle, away.replica
        away.kill()
        await cluster.sleep(SECOND_US // 10)
        await client.produce("t", 0, batch(-1, -1))
        away.start()
        for _ in range(50_000):
            if is_in_sync(leader.broker.engine, group, replica):
                break
            await cluster.sleep(100)
        assert group.node.progress[replica].match >= group.node.commit

    cluster.run(story())


def test_with_a_broker_down_the_others_are_needed_and_it_is_not(quorate, simulated):
    simulated.run(simulated.client().create_topic("t", 2, 3))
    down, other = sorted({1, 2, 3} - {simulated.controller().node})
    simulated.brokers[down].kill()
    code, found = document(quorate, f"broker can-stop {other} --wait 15s")
    needing = [(topic, "others_behind") for topic in ("__cluster_metadata", "t", "t")]
    assert (code, risks_of(found)) == (ExitCode.FAILED, needing)
    assert {tuple(each["brokers"]) for each in found["risks"]} == {(down,)}
    assert quorate("broker", "can-stop", str(down)).code == ExitCode.OK
    assert "no broker 9" in quorate("broker", "can-stop", "9").err


def test_many_partitions_with_one_cause_are_one_line_that_names_the_broker(quorate, simulated):
    simulated.run(simulated.client().create_topic("t", 12, 3))
    down, other = sorted({1, 2, 3} - {simulated.controller().node})
    simulated.brokers[down].kill()
    assert quorate("broker", "can-stop", str(other), "--wait", "15s").out == (
        f"broker {down} is down: t-0, t-1, t-2, t-3, t-4 and 8 more\n"
    )


def test_brokers_that_stop_together_are_judged_together(simulated):
    found = []
    for query in ("", "ignore-unreplicated&with=1&with=2"):
        nodes = stopping.nodes_of(1, query)
        simulated.brokers[1].broker.partitions.redundancy.risks(nodes, found.append)
        simulated.run(until(simulated, lambda: False, SECOND_US))
    assert found == [[], [StopRisk("__cluster_metadata", 0, RiskCause.TOO_FEW_REPLICAS)]]
    with pytest.raises(ValueError, match="needs the id of a broker"):
        stopping.nodes_of(1, "with=two")


def test_a_partition_that_needs_all_replicas_still_keeps_its_majority(quorate, simulated):
    words = "topic create t -p 1 -r 3 --config min.insync.replicas=3"
    assert quorate(*words.split()).code == ExitCode.OK
    slow = min({1, 2, 3} - {simulated.leader("t", 0).node})
    simulated.brokers[slow].kill()
    _, found = document(quorate, f"broker can-stop {slow % 3 + 1} --ignore-unreplicated --wait 15s")
    assert ("t", "others_behind") in risks_of(found)
    assert quorate("broker", "can-stop", str(slow), "--ignore-unreplicated").code == ExitCode.OK


def test_min_insync_replicas_that_only_a_joint_stop_breaks_is_not_ignored(
    quorate, quiet, monkeypatch
):
    cluster, found = SimCluster(1, 5, voters=(1, 2, 3)), []
    cluster.start()
    cluster.run(cluster.all_alive())
    send_commands_to(cluster, monkeypatch)
    for minimum in (3, 4, 5):
        words = f"topic create t{minimum} -p 1 -r 5 --config min.insync.replicas={minimum}"
        assert quorate(*words.split()).code == ExitCode.OK
    cluster.run(until(cluster, lambda: False, 2 * SECOND_US))
    cluster.brokers[4].broker.partitions.redundancy.risks([4, 5], found.extend, machine=[4])
    cluster.run(until(cluster, lambda: bool(found), 5 * SECOND_US))
    assert found == [
        StopRisk("t4", 0, RiskCause.STOPPED_TOGETHER),
        StopRisk("t5", 0, RiskCause.TOO_FEW_REPLICAS),
    ]


def test_groups_without_a_leader_need_every_broker(quorate, simulated):
    simulated.run(simulated.client().create_topic("t", 1, 3))
    for node in (2, 3):
        simulated.brokers[node].kill()
    code, found = document(quorate, "broker can-stop 1 --wait 10s")
    assert (code, risks_of(found)) == (1, [("__cluster_metadata", "no_leader"), ("t", "no_leader")])


@pytest.mark.parametrize("options", ["-r 2", "-r 3 --config min.insync.replicas=3"])
def test_no_wait_helps_a_partition_without_a_spare_replica(quorate, simulated, options):
    assert quorate("topic", "create", "t", "-p", "1", *options.split()).code == ExitCode.OK
    node, began_us = simulated.leader("t", 0).node, simulated.reactor.now_us()
    code, found = document(quorate, f"broker can-stop {node} --wait 1h")
    assert (code, risks_of(found)) == (ExitCode.FAILED, [("t", "too_few_replicas")])
    assert simulated.reactor.now_us() - began_us < 60 * SECOND_US
    code, found = document(quorate, f"broker can-stop {node} --ignore-unreplicated --wait 5s")
    assert (code, found["can_stop"], len(found["risks"])) == (ExitCode.OK, True, 1)


@pytest.mark.parametrize(
    ("cause", "query", "status"),
    [
        (RiskCause.TOO_FEW_REPLICAS, "", 503),
        (RiskCause.TOO_FEW_REPLICAS, "?ignore-unreplicated", 200),
        (RiskCause.OTHERS_BEHIND, "?ignore-unreplicated", 503),
    ],
)
def test_the_route_has_the_verdict_in_its_status(cause, query, status):
    request = http.parse(f"GET /can-stop{query} HTTP/1.0\r\n\r\n".encode())
    answer = endpoints.stop_answer(1, request, [StopRisk("t", 0, cause)])
    assert answer.status == status and f"{cause.value}: t-0" in next(answer.body).decode()


@pytest.mark.parametrize("simulated", [CLOSED], indirect=True)
def test_what_a_user_may_not_check_is_no_alarm(quorate, simulated):
    code, health = document(quorate, "cluster health")
    assert (code, health["verdict"], health["reasons"]) == (ExitCode.OK, "ok", [])
    assert [each["cause"] for each in health["unchecked"]] == ["denied"]
    status = quorate("cluster", "status")
    assert status.code == ExitCode.OK and "lacks DESCRIBE on the cluster" in status.err
    refused = quorate("broker", "can-stop", "1")
    assert refused.code == ExitCode.FAILED and "CLUSTER_AUTHORIZATION_FAILED" in refused.err


def test_a_majority_in_one_rack_is_a_warning(quorate, quiet, monkeypatch):
    cluster = SimCluster(seed=1)
    for broker, rack in zip(cluster.brokers.values(), "aab", strict=True):
        broker.settings["broker.rack"] = rack
    cluster.start()
    cluster.run(cluster.all_alive())
    send_commands_to(cluster, monkeypatch)
    cluster.run(cluster.client().create_topic("t", 2, 3))
    status = quorate("cluster", "status")
    assert status.code == ExitCode.OK
    assert "warning: 2 partitions with a majority in one rack" in status.err
    assert "warning: the metadata quorum has a majority in one rack" in status.err
    assert counted(cluster) == {"majority_in_one_rack": 3}


def test_certificates_that_end_soon_are_a_warning(quorate, simulated):
    day_s = 86_400
    now_s = simulated.brokers[2].broker.engine.reactor.wall_ms() // 1000
    simulated.brokers[2].broker.certificates = lambda: [
        CertificateExpiry("A", now_s + 13 * day_s, now_s + 15 * day_s),
        CertificateExpiry("B", now_s + 13 * day_s, None),
        CertificateExpiry("C", None, now_s - 1),
    ]
    code, health = document(quorate, "cluster health")
    assert (code, health["verdict"]) == (ExitCode.OK, "ok")
    assert [each.partition(" on ")[0] for each in health["warnings"]] == [
        "broker 2: the certificate of A, B expires",
        "broker 2: a trusted certificate of C has expired",
    ]
    assert counted(simulated) == {"certificate_expires": 2}


def test_health_says_that_a_broker_has_come_with_a_stale_copy(quorate, simulated):
    broker = simulated.brokers[simulated.controller().node % 3 + 1]
    copy = broker.disk.copy(Random(1))
    simulated.run(simulated.client().create_topic("t", 1, 3))
    simulated.run(until(simulated, lambda: False, SECOND_US))
    restart_on(simulated, broker, copy)
    code, status = document(quorate, "cluster status")
    (warning,) = status["warnings"]
    assert (
        code == ExitCode.FAILED and f"broker {broker.node} was started on a stale copy" in warning
    )
    assert set(counted(simulated)) == {"old_copy"}


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_broker_that_has_just_frozen_does_not_count(simulated, monkeypatch, is_mutant):
    if is_mutant:
        monkeypatch.setattr(redundancy.Redundancy, "_needed_among", lambda *given: [])
    simulated.run(simulated.all_alive())
    frozen, other = sorted({1, 2, 3} - {simulated.controller().node})
    simulated.brokers[frozen].process.pause(simulated.reactor.now_us() + 10 * SECOND_US)
    found = []
    simulated.controller().broker.partitions.redundancy.risks([other], found.append)
    simulated.run(until(simulated, lambda: bool(found), 5 * SECOND_US))
    assert [each.reason for each in found[0]] == ([] if is_mutant else [f"broker {frozen} is down"])


def cut_between_followers(cluster: SimCluster) -> None:
    """Broker 1 leads everything and reaches all others, but 2 and 3 do not reach each other."""

    async def story():
        for broker in cluster.running()[1:]:
            broker.broker.draining.want(True)
        await cluster.sleep(3 * SECOND_US)
        cluster.cut_link(2, 3)
        await cluster.sleep(3 * SECOND_US)

    cluster.run(story())


@pytest.mark.parametrize("earlier", [(), (2,), (2, 3)])
def test_the_brokers_that_stay_must_reach_each_other(quorate, simulated, earlier):
    words = "topic create t -p 1 -r 3 --config min.insync.replicas=3"
    assert quorate(*words.split()).code == ExitCode.OK
    for node in earlier:
        del simulated.brokers[node].broker.rpc._handlers[broken_links.OPERATION]
    cut_between_followers(simulated)
    code, found = document(quorate, "broker can-stop 1 --ignore-unreplicated")
    if earlier == (2, 3):
        assert code == ExitCode.OK
        return
    needing = [("__cluster_metadata", "others_behind"), ("t", "others_behind")]
    assert (code, risks_of(found), found["risks"][1]["brokers"]) == (1, needing, [2, 3])
    assert found["risks"][1]["reason"].startswith("brokers 2 and 3 cannot connect to each other")
    simulated.heal()
    assert document(quorate, "broker can-stop 1 --ignore-unreplicated --wait 9s")[0] == ExitCode.OK


def test_a_broken_link_is_no_risk_if_a_majority_can_do_without_it(quorate, quiet, monkeypatch):
    cluster = SimCluster(1, 5)
    cluster.start()
    cluster.run(cluster.all_alive())
    send_commands_to(cluster, monkeypatch)
    cut_between_followers(cluster)
    assert quorate("broker", "can-stop", "1").code == ExitCode.OK
    cluster.brokers[5].kill()
    refused = quorate("broker", "can-stop", "1")
    assert refused.code == ExitCode.FAILED and "2 and 3 cannot connect" in refused.out


def test_a_full_disk_is_named_as_the_reason_not_to_stop(quorate, simulated):
    simulated.run(simulated.client().create_topic("t", 1, 3))
    simulated.run(simulated.client().produce("t", 0, batch(-1, -1)))
    full = simulated.brokers[3]
    free = full.broker.manager.disk.minimum() // 4
    full.disk.capacity_bytes = full.disk.root.used_bytes() + free
    simulated.run(until(simulated, lambda: False, 2 * SECOND_US))
    result = quorate("broker", "can-stop", "2")
    assert (result.code, result.out) == (1, "the disk of broker 3 is full or hangs: t-0\n")
    assert "start" not in result.err
