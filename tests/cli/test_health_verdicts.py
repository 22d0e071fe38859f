"""Health fails when a person is needed, and names only the topics that the user may describe."""

import json
from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest

from metadata.input.partition_names import some_of
from partitions.broker.ops.warnings import of_grown_cluster
from partitions.clients.kafka import pending_operations
from partitions.protocol import wire
from partitions.protocol.health_causes import HealthCause, HealthWarning, of_partitions, told
from partitions.testing import SimCluster
from raftlog.boundary import watching
from tests.cli.acl_settings import ACLS
from tests.cli.pending_operations import level, scene, slow_down_copies
from tests.kits.cli.runner import send_commands_to

__all__ = ["level", "scene"]

OPEN_WITHOUT_ACLS = {**ACLS, "allow.everyone.if.no.acl.found": "true"}
with_acls = pytest.mark.parametrize("simulated", [OPEN_WITHOUT_ACLS], indirect=True)


def health(quorate):
    return json.loads(quorate("cluster", "health", "-o", "json").out)


def test_lists_begin_with_the_topics_of_users():
    names = ["(hidden)-7", "__consumer_offsets-0", "orders-10", "orders-9", "(hidden)-8"]
    hidden = "2 partitions that you may not describe"
    assert some_of(names, 2) == f"orders-9, orders-10 and 1 more and {hidden}"


def test_a_hidden_topic_takes_no_cause_away():
    warnings = [
        HealthWarning(
            HealthCause.DELAY_TOPIC_STUCK, "the target secret of open is gone", ["open", "secret"]
        ),
        HealthWarning(HealthCause.MOVE, "open-0 cannot move", ["open"]),
        of_partitions(HealthCause.WRITES_REFUSED, "writes fail", [("secret", 0), ("open", 1)]),
    ]
    assert dict(told(2, warnings, lambda topic: topic == "open")) == {
        HealthCause.DELAY_TOPIC_STUCK: "broker 2 finds waiting_room_stuck for 1 topic that "
        "you may not describe",
        HealthCause.MOVE: "open-0 cannot move",
        HealthCause.WRITES_REFUSED: "writes fail: open-1 and 1 partition that you may not describe",
    }


def test_a_move_is_healthy_while_the_former_replicas_are(scene, quorate):
    slow_down_copies(scene)
    scene.cluster.run(scene.client.reassign("t", 0, [1, 2, 4]))
    scene.wait(3)
    assert json.loads(scene.ask("cluster status -o json").out)["under_replicated"] == []
    assert scene.partition().former
    scene.damage(3)
    scene.wait(1)
    assert health(quorate)["verdict"] == "degraded"


def test_a_re_replication_is_degraded_until_its_copy_is_complete(scene, quorate):
    slow_down_copies(scene)
    scene.damage(3)
    scene.cluster.run(pending_operations.request(scene.client, "refill", 3))
    scene.until(lambda: [each.node for each in scene.partition().adding] == [3])
    scene.wait(2)
    assert "broker 3 has not caught up with 1 partition" in health(quorate)["reasons"]


def test_a_filling_disk_is_a_warning(scene, quorate):
    assert health(quorate)["warnings"] == []
    disk = scene.brokers[4].disk
    scene.ask("config set --cluster auto.replica.rebalance.disk.percent.max=20")
    scene.leave_space(4, disk.root.used_bytes())
    found = health(quorate)
    (warning,) = found["warnings"]
    assert found["verdict"] == "ok" and warning.startswith("broker 4: its disk is")


def test_two_replicas_are_a_warning(quorate, simulated):
    assert quorate("topic", "create", "three", "-r", "3").err == ""
    assert "tolerate no failure" in quorate("topic", "create", "two", "-r", "2").err
    found = health(quorate)
    (warning,) = found["warnings"]
    assert found["verdict"] == "ok" and ": two;" in warning
    assert quorate("topic", "reassign", "two", "--brokers", "1,2,3").code == 0
    assert health(quorate)["warnings"] == []
    assert "tolerate no failure" in quorate("topic", "reassign", "two", "--brokers", "1,2").err


@pytest.mark.parametrize("simulated", [{"default.replication.factor": "2"}], indirect=True)
def test_two_replicas_by_default_are_a_warning_too(quorate, simulated, tmp_path):
    (tmp_path / "topics.toml").write_text("[topics.declared]\n")
    for words in ("topic create t", "queue create jobs", f"apply {tmp_path}/topics.toml"):
        assert "tolerate no failure" in quorate(*words.split()).err


def test_a_grown_cluster_warns_until_its_commands_are_run(quorate, quiet, monkeypatch):
    settings = {"offsets.topic.replication.factor": "1", "offsets.topic.num.partitions": "4"}
    cluster = SimCluster(1, 4, voters=(1,), settings=settings)
    cluster.start()
    cluster.run(cluster.all_alive())
    send_commands_to(cluster, monkeypatch)
    for words in ("topic create t -r 1", "group reset-offsets g --topic t --to-earliest --execute"):
        assert quorate(*words.split()).code == 0
    assert quorate("cluster", "health").code == 0
    reassign, vote = [text.split("`")[1] for text in health(quorate)["warnings"]]

    image = cluster.controller().broker.metadata.image
    first = image.brokers[1]
    workers = {
        node: replace(first, registration=replace(first.registration, node=node))
        for node in (1, 1001, 2001, 2)
    }
    assert list(of_grown_cluster(SimpleNamespace(brokers=workers), "_schemas")) == []

    for words in (reassign, vote.replace("ID", "2"), vote.replace("ID", "3")):
        assert health(quorate)["warnings"]
        assert quorate(*words.split()[1:]).code == 0
    assert health(quorate)["warnings"] == []
    rows = json.loads(quorate("topic", "describe", "__consumer_offsets", "-o", "json").out)
    held = Counter(node for row in rows for node in row["replicas"])
    assert held.total() == 12 and len(held) == 4 and min(held.values()) >= 2
    refusal = quorate("topic", "reassign", "t", "--replication-factor", "5")
    assert refusal.code == 1 and "4 of 5 replicas" in refusal.err


def test_under_replicated_partitions_are_those_that_have_lost_a_replica(scene):
    def described(option=""):
        return [x["topic"] for x in json.loads(scene.ask(f"topic describe {option} -o json").out)]

    scene.create("u", "1,2,5")
    slow_down_copies(scene)
    scene.cluster.run(scene.client.reassign("t", 0, [1, 2, 4]))
    assert described() == ["t", "u"]
    assert described("--under-replicated-partitions") == []
    scene.lose(5)
    assert described("--under-replicated-partitions") == ["u"]


@with_acls
def test_hidden_topics_count_without_their_names(quorate, simulated):
    client = simulated.client()
    for name, brokers in (("payroll", "3"), ("salaries", "1,2")):
        simulated.run(client.create_topic(name, 1, 1))
        assert quorate("topic", "reassign", name, "--brokers", brokers).code == 0
        assert quorate("acl", "create", "alice", "--produce", name).code == 0
    refusal = quorate("broker", "can-stop", "3")
    assert refusal.code == 1 and "1 partition that you may not describe" in refusal.out
    assert "stopping broker 3 could stop the writes to " in refusal.err
    simulated.brokers[3].kill()
    simulated.run(simulated.network().sleep(12))
    simulated.run(pending_operations.request(client, "decommission", 3))
    simulated.run(simulated.network().sleep(6))

    simulated.run(client.reassign("payroll", 0, [1]))
    assert "1 partition that you may not describe" in quorate("topic", "reassign", "--list").err
    found = health(quorate)
    assert found["verdict"] == "unavailable"
    assert {"broker 3: down", "1 partition without a leader"} <= set(found["reasons"])
    assert "move_stuck for 1 topic that you may not describe" in " ".join(found["reasons"])
    said = ""
    for words in (
        "cluster health",
        "cluster status",
        "cluster operations list",
        "broker can-stop 1",
    ):
        for output in ("table", "json"):
            result = quorate(*words.split(), "-o", output)
            said += result.out + result.err
    for address in simulated.bootstrap[:2]:
        request = wire.describe_health.DescribeHealthRequest()
        said += repr(simulated.run(client.request(address, request)))
    assert "it has no majority" in said and "two replicas" in said
    assert "payroll" not in said and "salaries" not in said


@with_acls
def test_the_verdict_needs_no_permission_for_details(quorate, simulated):
    words = "acl create ANONYMOUS --operation describe --cluster"
    assert quorate(*words.split()).code == 0
    with watching(expected="duty test"):
        simulated.brokers[1].broker.engine.boundary.contain("duty test", KeyError())
    found = health(quorate)
    assert found["verdict"] == "degraded" and "KeyError" not in str(found)
