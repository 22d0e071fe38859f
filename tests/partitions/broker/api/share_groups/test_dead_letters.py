"""Dead letters: from a record that failed to the topic that keeps it."""

from typing import Any

import pytest
from structlog.testing import capture_logs

from metadata.cluster.settings import BrokerLayers, topic_config
from partitions.broker.api.share_groups.batch_parts import BatchParts
from partitions.broker.api.share_groups.dead_letters import TIMEOUT_US
from partitions.broker.coordinators.groups.share import dead_letter_batch
from partitions.broker.coordinators.groups.share.dead_letters import (
    AGAIN_MAX_US,
    PATIENCE_US,
    REPEAT_US,
)
from partitions.broker.coordinators.groups.share.share_partition import (
    AcknowledgeType,
    DurableState,
    RecordState,
    ShareLimits,
    StateBatch,
)
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import Record, iter_records
from tests.kits.broker.fakes import FakeReplica, FakeServices
from tests.kits.broker.groups import go_on
from tests.partitions.broker.api.share_groups.kit import GROUP, Member, error_of, sharing

RELEASE, REJECT = AcknowledgeType.RELEASE, AcknowledgeType.REJECT
ENABLED = "errors.deadletterqueue.group.enable"
DEAD_LETTER_TOPIC = "dlq.t"
T = b"t".ljust(16, b"\0")
ORIGIN = {"topic": b"t", "partition": b"0", "group": GROUP.encode(), "delivery.count": b"1"}
REJECTED = b"Offset rejected by client."


def burying(records: int = 10, **rules: Any) -> tuple[FakeServices, FakeReplica, FakeReplica]:
    """Topic `t`, and the topic for its dead letters."""
    limits = ShareLimits(deliveries=2, dead_letters=True)
    given = {
        "dead_letter_topic": DEAD_LETTER_TOPIC,
        "copies_records": True,
        "limits": limits,
        **rules,
    }
    services, replica = sharing(records, **given)
    services.topic_settings[DEAD_LETTER_TOPIC] = {ENABLED: "true"}
    (dead_letters,) = services.add_topic(DEAD_LETTER_TOPIC)
    return services, replica, dead_letters


def durable(services: FakeServices) -> DurableState:
    """What the next leader would read."""
    (coordinator,) = services.share_states.all()
    return coordinator.committed[ShareKey(GROUP, T, 0)].state


def found(dead_letters: FakeReplica) -> list[Record]:
    return [record for batch in dead_letters.batches for record in iter_records(batch)]


def about(dead_letter: Record) -> dict[str, bytes | None]:
    """What the broker has added."""
    prefix = "__dlq.errors."
    return {k.removeprefix(prefix): v for k, v in dead_letter.headers if k.startswith(prefix)}


def reject(services: FakeServices, first: int, last: int) -> Member:
    member = Member(services, "a", 1)
    member.fetch(records=last + 1)
    member.acknowledge(first, last, REJECT)
    assert error_of(member.receive()) == 0
    return member


def test_a_rejected_record_is_archived_when_its_dead_letter_is_durable() -> None:
    services, replica, dead_letters = burying(records=0)
    own = (("color", b"red"), ("__dlq.errors.topic", b"another"))
    replica.keep([Record(-1, 1000, b"key", b"value", own), Record(-1, 1000, b"k", None, ())])
    member = Member(services, "a", 1)
    member.fetch()
    member.acknowledge(0, 0, REJECT)
    services.reactor.settle()
    assert dead_letters.batches == [], "the record may still be delivered again"
    (states,) = [each for each in services.replicas.values() if each.topic.startswith("__share")]
    states.commit()
    services.reactor.settle()
    (dead_letter,) = found(dead_letters)
    states.commit()
    assert durable(services) == DurableState(0, (StateBatch(0, 0, RecordState.ARCHIVING, 1),))
    go_on(services)
    assert durable(services).start == 1
    assert (dead_letter.key, dead_letter.value, dead_letter.headers[0]) == (
        b"key",
        b"value",
        ("color", b"red"),
    )
    assert about(dead_letter) == {**ORIGIN, "offset": b"0", "message": REJECTED}
    assert len(dead_letter.headers) == 7


def test_one_dead_letter_although_others_acknowledge_meanwhile() -> None:
    services, _, dead_letters = burying()
    states = next(each for each in services.replicas.values() if each.topic.startswith("__share"))
    member = Member(services, "a", 1)
    member.fetch()
    for offset, kind in ((0, REJECT), (1, AcknowledgeType.ACCEPT)):
        member.acknowledge(offset, offset, kind)
        services.reactor.settle()
        if offset == 0:
            states.commit()
            services.reactor.settle()
    dead_letters.commit()
    services.reactor.settle()
    for _ in range(3):
        go_on(services)
    assert durable(services).start == 2
    assert len(found(dead_letters)) == 1


def test_a_record_that_fails_too_often() -> None:
    services, _, dead_letters = burying(records=1)
    member = Member(services, "a", 1)
    member.fetch()
    assert member.fetch((0, 0, RELEASE)) == [(0, 0)]
    member.fetch((0, 0, RELEASE))
    go_on(services)
    (dead_letter,) = found(dead_letters)
    why = b"Offset delivery count exceeded the threshold."
    assert about(dead_letter) == {**ORIGIN, "offset": b"0", "message": why, "delivery.count": b"2"}


def test_a_dead_letter_without_the_record() -> None:
    services, _, dead_letters = burying(copies_records=False)
    reject(services, 3, 4)
    go_on(services)
    assert [(each.key, each.value, about(each)["offset"]) for each in found(dead_letters)] == [
        (None, None, b"3"),
        (None, None, b"4"),
    ]


def test_dead_letters_are_written_in_batches() -> None:
    services, _, dead_letters = burying(records=300)
    reject(services, 0, 299)
    go_on(services)
    assert len(dead_letters.batches) == 1
    assert [about(each)["offset"] for each in found(dead_letters)] == [
        b"%d" % n for n in range(300)
    ]


@pytest.mark.parametrize("size", [400, 1000])
def test_the_limit_of_the_topic_keeps_no_record_out(size: int) -> None:
    services, replica, dead_letters = burying(records=0)
    dead_letters.max_message_bytes = size
    services.topic_settings[DEAD_LETTER_TOPIC]["max.message.bytes"] = str(size)
    values = [b"small", b"x" * size, b"small"]
    for value in values:
        replica.keep([Record(-1, 1000, b"key", value, ())])
    reject(services, 0, 2)
    for _ in range(3):
        go_on(services)
    assert durable(services).start == 3
    assert [each.value for each in found(dead_letters)] == values
    assert [len(each) > size for each in dead_letters.batches] == [False, True, False]


def test_parts_of_a_batch_are_joined_in_order_and_within_limits() -> None:
    reactor = FakeServices().reactor
    parts = BatchParts(reactor, 10, 1000)
    assert [parts.add("a", 6, at, b"ab") for at in (0, 2, 0, 2, 4)] == [None] * 4 + [b"ababab"]
    parts.add("a", 6, 0, b"ab")
    with pytest.raises(KafkaError, match="other large batches"):
        parts.add("b", 6, 0, b"ab")
    reactor.advance(1001)
    with pytest.raises(KafkaError, match="missing"):
        parts.add("a", 6, 2, b"ab")
    assert parts.add("b", 6, 0, b"ab") is None


def test_a_record_that_is_deleted_before_its_dead_letter_is_written_is_not_done() -> None:
    services, replica, dead_letters = burying()
    dead_letters.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "too few")
    reject(services, 0, 2)
    replica.log_start_offset, dead_letters.refusal = 2, None
    services.reactor.advance(AGAIN_MAX_US)
    for _ in range(3):
        go_on(services)
    stored = services.share_states.all()[0].committed[ShareKey(GROUP, T, 0)]
    assert (stored.state.start, stored.deleted, len(found(dead_letters))) == (3, 2, 1)


def test_a_record_that_cannot_be_decoded() -> None:
    services, replica, dead_letters = burying(records=2)
    broken = bytearray(replica.batches[0])
    broken[61:] = b"\xff" * len(broken[61:])
    replica.batches[0] = bytes(broken)
    reject(services, 0, 1)
    go_on(services)
    assert [each.value for each in found(dead_letters)] == [None, b"v" * 10]
    assert b"cannot be decoded" in (about(found(dead_letters)[0])["message"] or b"")


def test_a_header_name_that_is_not_utf8_is_copied() -> None:
    services, replica, dead_letters = burying(records=0)
    replica.keep([Record(-1, 1000, None, value, (("caf?", b"1"),)) for value in (b"a", b"b")])
    replica.batches[0] = bytes(replica.batches[0]).replace(b"caf?", b"caf\xe9", 1)
    reject(services, 0, 1)
    go_on(services)
    copies = iter_records(dead_letters.batches[0], errors="surrogateescape")
    assert [(each.value, each.headers[0][0]) for each in copies] == [
        (b"a", "caf\udce9"),
        (b"b", "caf?"),
    ]


Change = dict[str, Any]


@pytest.mark.parametrize(
    ("topic", "configs", "reason"),
    [
        ("dlq.none", {}, "there is no topic dlq.none: create it with"),
        (DEAD_LETTER_TOPIC, {}, f"does not accept dead letters: set its {ENABLED}=true"),
        ("t", {ENABLED: "true"}, "its name has to begin with dlq."),
        ("__share_group_state", {ENABLED: "true"}, "are internal"),
    ],
)
def test_a_topic_that_is_not_allowed(topic: str, configs: dict[str, str], reason: str) -> None:
    services, _, dead_letters = burying(dead_letter_topic=topic)
    services.topic_settings[topic] = configs
    with capture_logs() as logs:
        reject(services, 0, 0)
        services.reactor.advance(PATIENCE_US + 2 * AGAIN_MAX_US + REPEAT_US)
    (line,) = [each for each in logs if "dead letters" in each["event"]]
    assert reason in line["reason"]
    assert (line["log_level"], line["group"]) == ("error", GROUP)
    assert durable(services).batches == (StateBatch(0, 0, RecordState.ARCHIVING, 1),)
    assert dead_letters.batches == []

    services.topic_settings[DEAD_LETTER_TOPIC] = {ENABLED: "true"}
    services.share_rules = services.share_rules._replace(dead_letter_topic=DEAD_LETTER_TOPIC)
    with capture_logs() as logs:
        services.reactor.advance(AGAIN_MAX_US)
        go_on(services)
        go_on(services)
    assert durable(services).start == 1
    assert len(found(dead_letters)) == 1
    assert [each["event"] for each in logs] == ["no dead letters wait on this broker any more"]


def test_a_group_must_not_get_its_own_dead_letters() -> None:
    services, replica, _ = burying(dead_letter_topic="t")
    services.settings.dead_letters_prefix = ""
    services.topic_settings["t"] = {ENABLED: "true"}
    reject(services, 0, 0)
    services.reactor.advance(AGAIN_MAX_US)
    assert replica.end_offset == 10


def test_a_compacted_topic_takes_no_records_without_a_key() -> None:
    services, _, dead_letters = burying()
    dead_letters.config = topic_config({"cleanup.policy": "compact"}, BrokerLayers())
    with capture_logs() as logs:
        reject(services, 0, 0)
        services.reactor.advance(2 * PATIENCE_US)
    assert "has no key, and the topic is compacted" in logs[0]["reason"]
    assert durable(services).start == 0


def test_a_full_disk() -> None:
    services, _, dead_letters = burying()
    dead_letters.refusal = KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "the disk is nearly full")
    reject(services, 0, 0)
    services.reactor.advance(AGAIN_MAX_US)
    assert durable(services).start == 0
    dead_letters.refusal = None
    services.reactor.advance(AGAIN_MAX_US)
    go_on(services)
    go_on(services)
    assert durable(services).start == 1
    assert len(found(dead_letters)) == 1


def test_the_next_leader_writes_what_is_missing() -> None:
    services, replica, dead_letters = burying()
    dead_letters.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "too few")
    reject(services, 0, 2)
    replica.leader_epoch = 6
    services.share_groups.leadership(replica)
    dead_letters.refusal = None
    services.reactor.advance(AGAIN_MAX_US)
    assert dead_letters.batches == [], "the former leader has stopped"
    assert Member(services, "b", 2).fetch() == [(3, 9)]
    go_on(services)
    assert len(found(dead_letters)) == 3
    assert durable(services).start == 3


def test_dead_letters_are_written_without_members() -> None:
    services, _, dead_letters = burying()
    dead_letters.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "too few")
    reject(services, 0, 2).client.session.close()
    go_on(services)
    assert len(services.share_groups) == 1
    dead_letters.refusal = None
    services.reactor.advance(AGAIN_MAX_US)
    for _ in range(3):
        go_on(services)
    assert len(found(dead_letters)) == 3
    assert durable(services).start == 3
    assert len(services.share_groups) == 0


def test_a_new_leader_writes_them_without_members() -> None:
    services, replica, dead_letters = burying()
    dead_letters.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "too few")
    reject(services, 0, 2).client.session.close()
    replica.leader_epoch = 6
    services.share_groups.leadership(replica)
    dead_letters.refusal = None
    (states,) = services.share_states.all()
    states.expire()
    for caught_up in services.catching_up:
        caught_up(True)
    for _ in range(5):
        go_on(services)
    assert len(found(dead_letters)) == 3
    assert durable(services).start == 3
    assert len(services.share_groups) == 0


def test_a_deleted_group_needs_no_dead_letters() -> None:
    services, _, _ = burying(dead_letter_topic="dlq.none")
    reject(services, 0, 2).client.session.close()
    go_on(services)
    (states,) = services.share_states.all()
    states.delete(ShareKey(GROUP, T, 0), lambda error: None)
    for _ in range(3):
        services.reactor.advance(AGAIN_MAX_US)
        go_on(services)
    assert len(services.share_groups) == 0
    services.reactor.advance(AGAIN_MAX_US)
    assert not services.dead_letters._troubles


def test_a_group_without_dead_letters_drops_what_waits() -> None:
    services, _, dead_letters = burying(dead_letter_topic="dlq.none")
    reject(services, 0, 0)
    services.share_rules = services.share_rules._replace(dead_letter_topic="")
    services.reactor.advance(AGAIN_MAX_US)
    go_on(services)
    assert durable(services).start == 1
    assert dead_letters.batches == []


def test_a_missing_topic_is_created_if_that_is_wanted() -> None:
    services, _, _ = burying(dead_letter_topic="dlq.new")
    services.settings.create_dead_letters = True
    reject(services, 0, 0)
    services.reactor.advance(AGAIN_MAX_US)
    ((operation, arguments, _),) = services.calls
    assert operation == "create_topics"
    assert arguments["items"][0]["configs"][ENABLED] == "true"


def test_headers_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dead_letter_batch, "HEADERS_MAX", 5)
    services, replica, dead_letters = burying(records=0)
    for count in (6, 5, 1, 0):
        replica.keep([Record(-1, 1000, b"key", b"value", (("h", None),) * count)])
    reject(services, 0, 3)
    for _ in range(3):
        go_on(services)
    assert durable(services).start == 4
    assert [len(list(iter_records(batch))) for batch in dead_letters.batches] == [2, 2]
    assert [each.key for each in found(dead_letters)] == [None, b"key", b"key", b"key"]
    assert b"too many headers" in (about(found(dead_letters)[0])["message"] or b"")


def test_a_write_to_this_broker_has_a_time_limit_too(monkeypatch: pytest.MonkeyPatch) -> None:
    services, _, _ = burying()
    append = FakeReplica.append

    def stuck(replica: FakeReplica, *batch: Any, **how: Any) -> Any:
        return None if replica.topic == DEAD_LETTER_TOPIC else append(replica, *batch, **how)

    monkeypatch.setattr(FakeReplica, "append", stuck)
    reject(services, 0, 0)
    services.reactor.advance(TIMEOUT_US + 1)
    assert services.dead_letters.failures == 1
