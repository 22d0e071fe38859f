"""Each rebalance leaves one line with its cause, whatever the kind of the group."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from structlog.testing import capture_logs

from partitions.broker.coordinators.groups.rebalances import (
    CHARACTERS_MAX,
    GROUP_LINES_MAX,
    MINUTE_US,
    REMEMBERED_MAX,
    Rebalance,
    RebalanceCause,
)
from partitions.protocol import wire
from raftlog.logs import WINDOW_US
from tests.kits.broker.client import Client
from tests.kits.broker.groups import (
    MEMBER,
    SESSION_MS,
    SUBSCRIPTION,
    ask,
    coordinating,
    go_on,
    group_record,
)
from tests.partitions.broker.api.consumer_groups.heartbeats import beat_request, join_request
from tests.partitions.broker.api.share_groups.kit import GROUP, heartbeat, sharing

Taken = Callable[..., list[tuple[Any, ...]]]


@pytest.fixture
def taken() -> Iterator[Taken]:
    """Gives the cause and these fields of each line since the last call."""
    with capture_logs() as lines:

        def take(*fields: str) -> list[tuple[Any, ...]]:
            found = [line for line in lines if line["event"] == "group rebalances"]
            lines.clear()
            return [(RebalanceCause(line["cause"]), *map(line.get, fields)) for line in found]

        yield take


def classic_join(member: str = "", metadata: bytes = SUBSCRIPTION, **fields: Any) -> Any:
    return wire.join_group.JoinGroupRequest(
        group_id="g",
        member_id=member,
        session_timeout=SESSION_MS,
        rebalance_timeout=SESSION_MS,
        protocol_type="consumer",
        protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=metadata)],
        **fields,
    )


def test_members_that_join_a_classic_group_together_share_a_line(taken: Taken) -> None:
    services, _ = coordinating(group_record("g"))
    assert taken() == [], "loading is no rebalance"
    for number in (1, 2):
        Client(services, connection_id=number).send(11, 3, classic_join())
    assert taken("group", "type", "members") == [(RebalanceCause.JOINED, "g", "classic", 2)]


@pytest.mark.parametrize(
    ("metadata", "cause"),
    [(SUBSCRIPTION, RebalanceCause.JOINED_AGAIN), (SUBSCRIPTION + b"\0", RebalanceCause.METADATA)],
)
def test_a_classic_member_joins_again_and_never_syncs(
    taken: Taken, metadata: bytes, cause: RebalanceCause
) -> None:
    services, _ = coordinating(group_record("g"))
    ask(services, 11, 8, classic_join(MEMBER, metadata, reason="x" * 1000))
    assert taken("member", "client_reason") == [(cause, MEMBER, "x" * 255)]
    services.reactor.advance(SESSION_MS * 500)
    beat = wire.heartbeat.HeartbeatRequest(group_id="g", generation_id=2, member_id=MEMBER)
    assert ask(services, 12, 3, beat).error_code == 0
    services.reactor.advance(SESSION_MS * 600)
    assert taken("member") == [(RebalanceCause.NOT_SYNCED, MEMBER)]


def test_a_classic_member_leaves_with_its_reason(taken: Taken) -> None:
    services, _ = coordinating(group_record("g"))
    member = wire.leave_group.MemberIdentity(member_id=MEMBER, reason="poll timeout has expired")
    ask(services, 13, 5, wire.leave_group.LeaveGroupRequest(group_id="g", members=[member]))
    assert taken("client_reason") == [(RebalanceCause.LEFT, "poll timeout has expired")]


def test_a_classic_member_falls_silent(taken: Taken) -> None:
    services, _ = coordinating(group_record("g"))
    services.reactor.advance(SESSION_MS * 1001)
    assert taken("client_id", "client_host") == [
        (RebalanceCause.SESSION_EXPIRED, "client", "/10.0.0.1")
    ]


def test_the_causes_of_a_consumer_group(taken: Taken) -> None:
    services, _ = coordinating()

    def beat(epoch: int, **fields: Any) -> int:
        answer = ask(services, 68, 1, beat_request(epoch, "one", **fields))
        assert answer.error_code == 0
        return answer.member_epoch

    epoch = beat(ask(services, 68, 1, join_request()).member_epoch)
    assert taken("type", "member") == [(RebalanceCause.JOINED, "consumer", "one")]
    epoch = beat(epoch, subscribed_topic_names=["t", "later"])
    assert taken("member") == [(RebalanceCause.SUBSCRIPTION, "one")]
    services.add_topic("later")
    epoch = beat(epoch)
    assert taken("member") == [(RebalanceCause.TOPICS, None)]
    ask(services, 68, 1, join_request(member="two"))
    ask(services, 68, 1, beat_request(-1, "two"))
    epoch = beat(epoch)
    assert taken("member") == [(RebalanceCause.JOINED, "two"), (RebalanceCause.LEFT, "two")]
    ask(services, 68, 1, join_request(member="three"))
    beat(epoch)
    services.reactor.advance(SESSION_MS * 1001)
    assert taken("member") == [
        (RebalanceCause.JOINED, "three"),
        (RebalanceCause.NOT_REVOKED, "one"),
    ]


def test_a_share_group_that_was_empty_rebalances_for_its_next_member(taken: Taken) -> None:
    services, _ = sharing()
    services.reactor.advance(60_000_000)
    go_on(services)
    heartbeat(services, GROUP, "next", 0, "t")
    assert taken("type", "member") == [
        (RebalanceCause.JOINED, "share", "any"),
        (RebalanceCause.SESSION_EXPIRED, "share", "any"),
        (RebalanceCause.JOINED, "share", "next"),
    ]


def test_a_group_that_never_rests_cannot_flood_the_log() -> None:
    services, _ = coordinating()
    with capture_logs() as lines:
        for number in range(GROUP_LINES_MAX + 3):
            ask(services, 68, 1, join_request(member=f"m{number}"))
        services.reactor.advance(WINDOW_US)
    assert len(lines) == GROUP_LINES_MAX + 1
    assert (lines[-1]["most_from"], lines[-1]["lines"]) == ("new", 3)


def test_what_is_remembered_is_bounded_and_says_how_far_back_it_goes() -> None:
    services, _ = coordinating()
    log, joined = services.groups.at(0).rebalance_log, Rebalance(RebalanceCause.JOINED, "m" * 999)
    for _ in range(30):
        services.reactor.advance(MINUTE_US)
        for _ in range(GROUP_LINES_MAX + 5):
            log.write("busy", "classic", 1, joined)
    count, _, last, causes = log.recent("busy")
    assert (count, len(last.member)) == (10 * (GROUP_LINES_MAX + 5), CHARACTERS_MAX)
    assert causes == {RebalanceCause.JOINED: count}
    assert len(log._recent["busy"][1]) == 10
    services.reactor.advance(1_000_000)
    for number in range(REMEMBERED_MAX):
        log.write(f"g{number}", "classic", 1, joined)
    assert log.recent("busy") == (0, 1_000_000, None, {})


@pytest.mark.parametrize("cause", [RebalanceCause.SESSION_EXPIRED, RebalanceCause.NOT_REJOINED])
def test_a_member_that_is_lost_after_its_successor_has_joined_is_counted(cause) -> None:
    services, _ = coordinating(group_record("g"))
    successor = Client(services, connection_id=7)
    successor.send(11, 3, classic_join())
    beat = wire.heartbeat.HeartbeatRequest(group_id="g", generation_id=1, member_id=MEMBER)
    while not successor.receive():
        if cause is RebalanceCause.NOT_REJOINED:
            ask(services, 12, 3, beat)
        services.reactor.advance(SESSION_MS * 300)
    count, _, _, causes = services.groups.find("g").rebalance_log.recent("g")
    assert (count, causes) == (1, {RebalanceCause.JOINED: 1, cause: 1})
