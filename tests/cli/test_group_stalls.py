"""`quorate group describe` says why a group does not advance."""

import pytest

from cli.exits import ExitCode
from partitions.clients.kafka import offsets, topics
from partitions.clients.kafka.groups.share_consumer import JOINS, LEAVES, heartbeat
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey
from partitions.testing.transactions import SimCommitter, TransactionalProducer
from tests.cli.groups import described
from tests.kits.broker.streams_groups import heartbeat_request
from tests.kits.cli.simulated_groups import SETTINGS, T0, T1, Broker
from tests.kits.sim.stories import wait

NAME = "import\x1b[2J"


@pytest.fixture
def broker(quorate, quiet, monkeypatch):
    monkeypatch.setitem(SETTINGS, "transaction.state.log.replication.factor", "1")
    return Broker(monkeypatch)


@pytest.fixture
def producer(broker):
    """Its open transaction has offset 50 of `t`-1, and a commit of group `g` in `t`-0."""
    producer = TransactionalProducer(broker.cluster.network(), [1], NAME)
    broker.commit("g", {T0: 100, T1: 50})
    broker.run(producer.start())
    broker.run(producer.add([T1]))
    who = {"producer_id": producer.identity.producer_id, "producer_epoch": producer.identity.epoch}
    batch = build_batch([Record()], base_timestamp=1, base_sequence=0, transactional=True, **who)
    broker.run(producer.produce(*T1, bytes(batch)))
    broker.run(producer.commit_offsets(SimCommitter("g"), {T0: 99}))
    broker.write(T1, [1] * 5)
    wait(broker.cluster, 7)
    return producer


def test_the_rebalances_of_a_classic_group_are_counted_for_ten_minutes(quorate, broker):
    for _ in range(3):
        member = broker.join("g")
        leaving = wire.leave_group.MemberIdentity(member_id=member, reason=NAME)
        broker.ask(wire.leave_group.LeaveGroupRequest(group_id="g", members=[leaving]), 5)
    found = described(quorate, "g")["rebalances"]
    assert (found["count"], found["last"]["cause"]) == (6, "a member left")
    assert (found["last"]["member"], found["last"]["client_reason"]) == (member, NAME)
    text = quorate("group", "describe", "g").out
    assert "3 x a member joined; 3 x a member left" in text and "under 1 s ago" in text
    assert "6 in the last" in text and f"{member} (client " in text and r"import\x1b[2J" in text
    broker.commit("g", {T0: 20})
    wait(broker.cluster, 601)
    found = described(quorate, "g")["rebalances"]
    assert (found["count"], found["last"]["s_ago"] // 60) == (0, 10)
    assert 540 <= found["window_s"] <= 600
    quorate("group", "delete", "g")
    broker.commit("g", {T0: 20})
    assert described(quorate, "g")["rebalances"]["last"] is None


def test_groups_of_the_other_protocols_tell_theirs(quorate, broker):
    fields = {"rebalance_timeout": 60_000, "subscribed_topic_names": ["t"], "topic_partitions": []}
    made = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest
    broker.ask(made(group_id="consumer", member_id="m", **fields))
    broker.ask(heartbeat_request("streams", "m", 0))
    for epoch in JOINS, LEAVES:
        broker.run(heartbeat(broker.client, "share", "m", epoch, ["t"]))
    for group, cause in ("consumer", "joined"), ("streams", "joined"), ("share", "left"):
        last = described(quorate, group)["rebalances"]["last"]
        assert (last["member"], last["cause"]) == ("m", f"a member {cause}")


def test_an_open_transaction_is_named_until_it_ends(quorate, broker, producer):
    own = {"producer_id": producer.identity.producer_id, "transactional_id": NAME, "open_s": 7}
    assert described(quorate, "g")["open_transactions"] == [
        {"topic": "t", "partition": 1, "holds": "records", "from_offset": 50, **own},
        {"topic": "t", "partition": 0, "holds": "commit", "from_offset": None, **own},
    ]
    result = quorate("group", "describe", "g")
    assert (result.code, result.out.count(r"import\x1b[2J")) == (ExitCode.OK, 2)
    broker.commit("uncommitted-reader", {T1: 53})
    assert not described(quorate, "uncommitted-reader")["open_transactions"]
    broker.run(producer.end(commits=True))
    broker.run(producer.start())
    assert not described(quorate, "g")["open_transactions"]


def test_deleting_the_offsets_of_a_topic_covers_pending_ones(quorate, broker, producer):
    broker.run(producer.commit_offsets(SimCommitter("new"), {T1: 7}))
    result = quorate("group", "delete-offsets", "new", "--topic", "t")
    assert (result.code, result.out.split()[3:]) == (ExitCode.OK, ["t", "1", "deleted"])
    broker.run(producer.end(commits=True))
    broker.run(producer.start())
    assert not broker.committed("new")


def test_what_a_broker_does_not_tell_is_unknown(quorate, broker, producer):
    def as_released(response):
        response.api_keys = [
            x for x in response.api_keys if x.api_key != ApiKey.DESCRIBE_GROUP_ACTIVITY
        ]

    def denied(response):
        response.topics[0].partitions[0].error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED

    broker.tamper(ApiKey.API_VERSIONS, as_released)
    broker.tamper(ApiKey.DESCRIBE_PRODUCERS, denied)
    found = described(quorate, "g")
    (row,) = found["open_transactions"]
    assert (found["rebalances"], row["from_offset"], row["producer_id"]) == (None, 50, None)
    result = quorate("group", "describe", "g")
    assert (result.code, result.err, "rebalances:  unknown" in result.out) == (
        ExitCode.OK,
        "",
        True,
    )


def test_partitions_without_a_commit_say_where_the_group_starts(quorate, broker):
    broker.run(topics.trim(broker.client, {T1: 50}))
    broker.join("g")
    assert described(quorate, "g")["without_commit"] == [
        {"topic": "t", "partition": 0, "starts_at": "auto.offset.reset"},
        {"topic": "t", "partition": 1, "starts_at": "log start"},
    ]
    assert "t      1          log start" in quorate("group", "describe", "g").out
    assert broker.run(offsets.committed(broker.client, "g", [T1]))[T1].offset == 50


def test_an_offset_below_the_start_of_the_log_is_named(quorate, broker):
    broker.commit("g", {T0: 25, T1: 40})
    assert "MISSED" not in quorate("group", "describe", "g").out
    broker.run(topics.trim(broker.client, {T0: 40, T1: 40}))
    assert described(quorate, "g")["below_log_start"] == [
        {"topic": "t", "partition": 0, "offset": 25, "start": 40, "missed": 15}
    ]
    result = quorate("group", "describe", "g")
    assert (result.code, result.out.split()[-3:]) == (ExitCode.OK, ["25", "40", "15"])
