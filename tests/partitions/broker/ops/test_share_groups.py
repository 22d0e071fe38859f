"""What a scrape says about groups whose partitions the broker assigns."""

from types import SimpleNamespace
from typing import Any

import pytest

from partitions.broker.coordinators.groups.share import traffic
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType, ShareLimits
from partitions.broker.ops import group_metrics, groups, share_groups
from partitions.broker.ops.share_summaries import summarize
from partitions.protocol import wire
from partitions.protocol.redelivery_backoff import RedeliveryBackoff
from raftlog.metrics.exposition import Row
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import (
    ask,
    commit_request,
    coordinating,
    go_on,
    group_record,
    offset_record,
)
from tests.partitions.broker.api.share_groups.kit import GROUP, Member, heartbeat, sharing

PLACE = (GROUP, "t", "0")


def told(services: FakeServices) -> dict[str, list[Row]]:
    """The rows of each metric, and what was left out."""
    sources: Any = SimpleNamespace(
        groups=services.groups,
        share_states=services.share_states,
        share_groups=services.share_groups,
        high_watermarks=SimpleNamespace(
            of={each.group: each.high_watermark for each in services.replicas.values()}.get,
            start_of=lambda group: 0,
        ),
        share_summaries=SimpleNamespace(all=lambda: [summarize(services.groups, services.image())]),
        lag_watch=SimpleNamespace(age_s=lambda *_: None),
        engine=SimpleNamespace(reactor=services.reactor),
        metadata=SimpleNamespace(image=services.image()),
    )
    seen, shares = groups.GroupTotals(), share_groups.ShareGroupTotals()
    list(groups.scan_groups(sources, seen))
    list(share_groups.scan_share_groups(sources, shares))
    found = group_metrics.rows(seen, shares, services.share_groups.traffic, (), 0)
    return {each.name: list(each.make()) for each in found} | {
        "left out": [((), shares.left_out)],
        "live left out": sorted(seen.live_left_out | shares.live_left_out),
    }


def test_records_in_backoff_are_counted_until_their_pause_ends() -> None:
    services, _ = sharing(limits=ShareLimits(backoff=RedeliveryBackoff(first_us=1_000_000)))
    member = Member(services, "a", 1)
    member.fetch()
    assert member.fetch((3, 5, AcknowledgeType.RELEASE), wait=0) == []
    assert told(services)["quorate_share_group_backoff_records"] == [(PLACE, 3)]
    services.reactor.advance(1_200_000)
    assert told(services)["quorate_share_group_backoff_records"] == [(PLACE, 0)]


def test_lag_locks_and_deliveries() -> None:
    services, _ = sharing()
    first, second = Member(services, "a", 1), Member(services, "b", 2)
    first.fetch(records=6)
    first.fetch((0, 1, AcknowledgeType.ACCEPT), (3, 5, AcknowledgeType.RELEASE), records=1, wait=0)
    second.fetch(records=1)
    found = told(services)
    assert found["quorate_share_group_lag"] == [(PLACE, 8)]
    assert found["quorate_share_group_locked_records"] == [(PLACE, 3)], "2, 3 and 4"
    assert found["quorate_share_group_redelivered_records"] == [(PLACE, 3)], "3, 4 and 5"
    assert found["kafka_server_sharepartitionmetrics_inflightmessagecount"] == [(PLACE, 8)]
    assert found["left out"] == [((), 0)]


def test_deliveries_and_their_ends_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic, "GROUPS_MAX", 1)
    services, _ = sharing(limits=ShareLimits(deliveries=2))
    member, other = Member(services, "a", 1), Member(services, "b", 2, "others")
    heartbeat(services, "others", "any", 0, "t")
    member.fetch()
    member.fetch((0, 3, AcknowledgeType.ACCEPT), (4, 4, AcknowledgeType.REJECT), wait=0)
    services.reactor.advance(30_000_000)
    member.fetch(records=1)
    other.fetch()
    other.fetch((0, 1, AcknowledgeType.ACCEPT), wait=0)
    services.reactor.advance(30_000_000)
    found = told(services)
    counter = "quorate_share_group_{}_total".format
    assert found[counter("deliveries")] == [((GROUP,), 11)]
    assert found[counter("lock_timeouts")] == [((GROUP,), 6)]
    assert found[counter("given_up")] == [((GROUP,), 1)]
    assert found[counter("acknowledgements")] == [
        ((GROUP, "Accept"), 4),
        ((GROUP, "Release"), 0),
        ((GROUP, "Reject"), 1),
        ((GROUP, "Renew"), 0),
    ]
    of_all = found["kafka_server_sharegroupmetrics_recordacknowledgements_total"]
    assert of_all[0] == (("Accept",), 6)


def test_the_lag_is_known_without_members() -> None:
    services, replica = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    member.fetch((0, 3, AcknowledgeType.ACCEPT), (6, 7, AcknowledgeType.ACCEPT), wait=0)
    member.client.session.close()
    heartbeat(services, GROUP, "any", -1)
    services.share_groups.leadership(replica)
    replica.store()
    found = told(services)
    assert found["quorate_share_group_lag"] == [(PLACE, 5)]
    assert found["quorate_group_members"] == [((GROUP,), 0)]


def test_the_number_of_rows_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    services, _ = sharing()
    Member(services, "a", 1).fetch()
    monkeypatch.setattr(share_groups, "PARTITIONS_MAX", 0)
    found = told(services)
    assert not found["quorate_share_group_lag"]
    assert not found["quorate_share_group_locked_records"]
    assert found["left out"] == [((), 2)]
    assert found["live left out"] == [GROUP]


def test_a_share_group_with_members_has_rows_before_an_abandoned_one(monkeypatch) -> None:
    services, _ = sharing()
    Member(services, "a", 1).fetch()
    services.reactor.advance(1_000_000)
    heartbeat(services, "abandoned", "any", 0, "t")
    Member(services, "b", 2, "abandoned").fetch()
    heartbeat(services, "abandoned", "any", -1)
    assert len(told(services)["quorate_share_group_lag"]) == 2
    monkeypatch.setattr(share_groups, "PARTITIONS_MAX", 1)
    assert told(services)["quorate_share_group_lag"] == [(PLACE, 10)]


@pytest.mark.parametrize("limit", ["GROUPS_MAX", "OFFSETS_MAX"])
def test_groups_with_members_have_rows_first_and_then_recent_commits(limit, monkeypatch) -> None:
    offsets = [offset_record(group, 0, 0) for group in ("abandoned", "stuck")]
    services, _ = coordinating(*offsets, group_record("stuck"), topic_partitions=1)
    services.reactor.wall_ms = lambda: 2_000
    ask(services, 8, 8, commit_request("recent", (0, 0)))
    for rows in range(4):
        monkeypatch.setattr(groups, limit, rows)
        found = told(services)
        named = [labels[0] for labels, _ in found["quorate_group_lag"]]
        assert named == ["stuck", "recent", "abandoned"][:rows]
        assert found["live left out"] == ([] if rows else ["stuck"])


def test_groups_are_counted_by_protocol_and_state() -> None:
    services, _ = sharing()
    heartbeat(services, "idle", "m", 0, "t")
    heartbeat(services, "idle", "m", -1)
    found = told(services)
    counts = "kafka_server_group_coordinator_metrics_{}group_count".format
    numbers = {"classic": 0, "consumer": 0, "share": 2, "streams": 0}
    assert found[counts("")] == [((protocol,), number) for protocol, number in numbers.items()]
    assert found[counts("share_")] == [(("Empty",), 1), (("Stable",), 1)]
    assert found[counts("consumer_")] == []


def test_the_counters_of_a_group_end_when_it_is_deleted_and_their_sum_stays() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    member.fetch((0, 3, AcknowledgeType.ACCEPT), wait=0)
    member.client.session.close()
    heartbeat(services, GROUP, "any", -1)

    def deliveries() -> list[Row]:
        go_on(services)
        services.share_groups.forget_deleted_groups()
        return told(services)["quorate_share_group_deliveries_total"]

    assert deliveries() == [((GROUP,), 10)], "it is only empty"
    admin = Member(services, "admin", 2)
    admin.client.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=[GROUP]))
    assert admin.receive().results[0].error_code == 0
    assert deliveries() == []
    found = told(services)
    assert not [name for name, rows in found.items() if any(GROUP in row[0] for row in rows)]
    of_all = found["kafka_server_sharegroupmetrics_recordacknowledgements_total"]
    assert of_all[0] == (("Accept",), 4)


def test_a_group_whose_topics_are_gone_leaves_its_counters_to_another(monkeypatch) -> None:
    monkeypatch.setattr(traffic, "GROUPS_MAX", 1)
    counters = traffic.GroupTraffic()
    assert counters.of("old", b"a") is counters.of("old", b"b")
    counters.forget_deleted_topics({b"a", b"c"})
    assert counters.of("new", b"c") is counters.others
    counters.forget_deleted_topics({b"c"})
    assert counters.of("new", b"c") is counters.groups["new"]
