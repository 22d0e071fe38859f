"""Administrative commands against simulated brokers."""

import json
import re
import subprocess
import sys

import pytest

from cli.exits import ExitCode, exit_code
from metadata.cluster.settings.security import AUTHORIZER
from partitions.clients.kafka import (
    Client,
    ClientError,
    FailureStage,
    LeaderDestination,
    TopicPartition,
    records,
)
from partitions.clients.kafka.groups import resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import REJECT, ClientShareSession, PartitionId
from partitions.clients.tools.admin.topic_partitions import offsets_failure
from partitions.clients.tools.security.acls import STANDARD
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch

ACLS = {AUTHORIZER: STANDARD, "super.users": "User:ANONYMOUS"}


@pytest.fixture
def ask(quorate, simulated):
    """The JSON of a command that succeeds."""

    def succeeds(line):
        result = quorate(*line.split(), "-o", "json")
        assert result.code == ExitCode.OK, result
        return json.loads(result.out or "null")

    return succeeds


def later(simulated, delay_us, action):
    async def act():
        await simulated.sleep(delay_us)
        action()

    simulated.spawn(act())


def test_a_topic_lives_from_create_to_delete(ask, quorate, simulated):
    ask("topic create orders -p 2 -r 3 -c retention.ms=7d")
    again = quorate("topic", "create", "orders")
    assert (again.code, again.out) == (ExitCode.FAILED, "")
    assert "creating topic 'orders'" in again.err and "--if-not-exists" in again.err
    outcomes = [row["outcome"] for row in ask("topic create orders other --if-not-exists")]
    assert outcomes == ["exists already", "created"]
    ask("topic delete other")
    ask("topic add-partitions orders --total 3")
    assert ask("topic list") == [{"name": "orders", "partitions": 3, "replication_factor": 3}]
    assert ask("config describe --topic orders retention.ms")[0]["value"] == "604800000"

    batch = bytes(build_batch([Record(value=b"v")] * 5, base_timestamp=1))
    client = Client(simulated.network(), simulated.bootstrap)
    simulated.run(records.produce(client, TopicPartition("orders", 1), batch))
    assert ask("topic trim orders -p 1 --before 2")[0]["first_offset"] == 2
    assert "orders still takes" in quorate("topic", "trim", "orders", "-p1", "--before=2").err
    assert re.search(r"\norders +9 +\d+ B +\d +\d+ B\n", quorate("log", "dirs").out)
    rows = ask("topic describe orders --offsets")
    assert [(row["first_offset"], row["next_offset"]) for row in rows] == [(0, 0), (2, 5), (0, 0)]
    assert "OFFSET_OUT_OF_RANGE" in quorate("topic", "trim", "orders", "-p1", "--before=9").err
    assert "still takes" not in quorate("topic", "trim", "orders", "-p1", "--before=5").err
    assert quorate("topic", "trim", "orders", f"--before={2**63}").code == ExitCode.USAGE

    result = quorate("topic", "delete", "missing", "orders", "-o", "json")
    missing, there = json.loads(result.out)
    assert (missing["outcome"], "UNKNOWN_TOPIC" in missing["error"]) == ("failed", True)
    assert (there["outcome"], there["error"]) == ("deleted", None)
    assert (result.code, "1 of 2 failed" in result.err) == (ExitCode.FAILED, True)
    assert ask("topic delete orders --if-exists")[0]["outcome"] == "did not exist"


def test_stuck_dead_letters_are_a_warning_until_their_topic_exists(ask, quorate, simulated):
    ask("queue create jobs")
    ask("topic delete dlq.jobs")
    client, image = simulated.client(), simulated.brokers[1].broker.metadata.image

    async def reject():
        batch = build_batch([Record(value=b"bad")], base_timestamp=client.network.wall_ms())
        await client.produce("jobs", 0, bytes(batch))
        partition = PartitionId(image.topic("jobs").topic_id, 0)
        await resets.set_offsets(
            client, "jobs", GroupProtocol.SHARE, {TopicPartition("jobs", 0): 0}
        )
        leader = await client.locate(LeaderDestination("jobs", 0))
        session = ClientShareSession(client, leader, "jobs", "member", 5)
        while not (await session.fetch({partition}, 100, 3000)).messages:
            pass
        await session.acknowledge(partition, [(0, REJECT)])
        session.close()

    def warnings():
        simulated.run(sleep())
        told = quorate("cluster", "health"), quorate("queue", "list")
        assert [each.code for each in told] == [ExitCode.OK] * 2
        return [bool(re.search(r"are stuck: .*dlq\.jobs", each.out + each.err)) for each in told]

    async def sleep():
        await simulated.sleep(15_000_000)

    simulated.run(reject())
    assert warnings() == [True, True]
    ask("queue create jobs --if-not-exists")
    assert warnings() == [False, False]


def test_an_impossible_replication_factor_is_refused_with_a_reason(quorate, simulated):
    result = quorate("topic", "create", "t", "--replication-factor", "4")
    assert (result.code, "INVALID_REPLICATION_FACTOR" in result.err) == (ExitCode.FAILED, True)


@pytest.mark.parametrize("delay_us", [0, 3_000, 6_000])
def test_the_controller_fails_over_while_a_topic_is_created(ask, simulated, delay_us):
    controller = simulated.controller()
    later(simulated, delay_us, controller.kill)
    ask(
        f"topic create t -r 2 --if-not-exists -b {simulated.bootstrap[controller.node - 1]},"
        f"{simulated.bootstrap[controller.node % 3]}"
    )
    assert not controller.running
    assert [row["name"] for row in ask("topic list")] == ["t"]


@pytest.mark.parametrize("line", ["topic create t", "config set --cluster log.retention.ms=5"])
def test_a_change_without_a_majority_may_still_be_applied(quorate, simulated, line):
    for node in simulated.brokers:
        simulated.cut_link(node, node % 3 + 1)
    result = quorate(*line.split())
    assert (result.code, "may still be applied" in result.err) == (ExitCode.TIMED_OUT, True), result


def test_a_silent_bootstrap_address_does_not_take_the_whole_timeout(ask, simulated):
    simulated.cut_off(1)
    began_us = simulated.reactor.now_us()
    assert ask("topic list --timeout 10") == []
    assert simulated.reactor.now_us() - began_us < 2_000_000


def test_silent_bootstrap_addresses_share_the_timeout(quorate, simulated):
    for broker in simulated.brokers.values():
        broker.process.pause(simulated.reactor.now_us() + 60_000_000)
    began_us = simulated.reactor.now_us()
    result = quorate("topic", "list", "--timeout", "10")
    assert (result.code, result.err.count("no response within")) == (ExitCode.TIMED_OUT, 3), result
    assert simulated.reactor.now_us() - began_us < 14_000_000


@pytest.mark.parametrize("command", ["describe", "delete"])
def test_a_group_without_a_coordinator_is_a_timeout(quorate, simulated, command):
    assert "no such group" in quorate("group", "describe", "g").err
    for node in (1, 2):
        simulated.brokers[node].kill()
    result = quorate("group", command, "g", "--timeout", "2")
    assert (result.code, "connection refused" in result.err) == (ExitCode.TIMED_OUT, True), result


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE), ExitCode.FAILED),
        (ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE), ExitCode.TIMED_OUT),
        (ClientError("connection refused", FailureStage.UNREACHABLE), ExitCode.TIMED_OUT),
    ],
)
def test_the_exit_code_when_a_leader_or_a_coordinator_is_missing(error, code):
    assert exit_code(offsets_failure(TopicPartition("t", 0), error)) == code


def test_trimming_a_partition_without_a_leader_fails(ask, quorate, simulated):
    ask("topic create t -r 3")
    for node in (2, 3):
        simulated.brokers[node].kill()
    simulated.run(simulated.network().sleep(10))
    result = quorate("topic", "trim", "t", "--everything", "--timeout", "2")
    assert (result.code, "has no leader" in result.err) == (ExitCode.FAILED, True), result


def test_the_status_misses_a_broker(ask, quorate, simulated):
    ask("topic create t -r 3")
    assert ask("cluster status")["controller"] == ask("cluster quorum")["leader"]
    victim = simulated.controller().node % 3 + 1
    simulated.brokers[victim].crash()
    for command in (("cluster", "status"), ("log", "dirs")):
        result = quorate(*command)
        assert result.code == ExitCode.FAILED
        assert f"broker {victim}" in result.out + result.err


def test_partitions_move_and_a_broker_is_drained(ask):
    ask("topic create t -p 2 -r 1")
    ask("topic reassign t --brokers 2,3")
    assert [row["replicas"] for row in ask("topic describe t")] == [[2, 3], [3, 2]]
    assert ask("broker drain 2")["leads"] == []
    assert [row["draining"] for row in ask("cluster status")["brokers"]] == [False, True, False]


def test_users_and_quotas(ask):
    ask("user create alice --generate --iterations 4096")
    both = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
    assert ask("user list") == [{"user": "alice", "mechanisms": both, "iterations": 4096}]
    ask("user delete alice")
    assert ask("user list") == []
    ask("quota set --user alice producer_byte_rate=1MB/s")
    assert [(row["user"], row["text"]) for row in ask("quota list")] == [("alice", "1MB/s")]


@pytest.mark.parametrize("simulated", [ACLS], indirect=True)
def test_acls(ask):
    added = ask("acl create alice --consume sales. --transactional-id x --prefix")
    assert [(row["resource"], row["pattern"]) for row in added] == [
        ("topic", "prefixed"),
        ("transactional-id", "prefixed"),
    ]
    (other,) = ask("acl create everybody --operation describe-configs --cluster")
    assert (other["resource"], other["operation"]) == ("cluster", "describe-configs")
    assert ask("acl list --topic sales.eu") == added[:1]
    assert ask("acl delete alice") == added
    assert ask("acl list") == [other]


@pytest.mark.parametrize("simulated", [ACLS], indirect=True)
def test_an_option_without_a_resource_does_not_delete_all_acls(ask, quorate):
    added = ask("acl create alice --produce orders")
    for option in ("--deny", "--prefix", "--host=10.0.0.9", "--operation=read"):
        assert quorate("acl", "delete", "alice", option).code == ExitCode.USAGE
    assert ask("acl list") == added


@pytest.mark.parametrize("simulated", [{"log.retention.bytes": "1000000"}], indirect=True)
def test_dead_letters_are_exempt_from_the_retention_of_the_cluster(ask):
    ask("queue create jobs")
    for name in ("retention.ms", "retention.bytes"):
        assert ask(f"config describe --topic dlq.jobs {name}")[0]["value"] == "-1"


def test_acls_that_are_off_are_not_an_empty_list(quorate, simulated):
    result = quorate("acl", "list")
    assert (result.code, "ACLs are off" in result.err) == (ExitCode.FAILED, True)


def test_administration_loads_neither_librdkafka_nor_an_event_loop(mock):
    program = (
        "import sys; from cli.main import main; assert not main(sys.argv[1:]);"
        "assert not {'confluent_kafka', 'trio'} & sys.modules.keys()"
    )
    arguments = ["topic", "list", "-b", mock.bootstrap, "-X", "linger.ms=5"]
    subprocess.run([sys.executable, "-c", program, *arguments], check=True, capture_output=True)
