"""What is asked of groups a thousand times is done once, and costs no more than it must."""

from typing import Any

import pytest

from partitions.broker.coordinators.groups.records import OffsetKey
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.protocol import wire
from tests.kits.broker.client import Client
from tests.kits.broker.groups import (
    ask,
    commit_request,
    coordinating,
    fetched,
    group_record,
    offset_record,
)

TIMES = 300


def test_an_offset_is_taken_away_once() -> None:
    services, replica = coordinating(offset_record("g", 0, 5))
    m = wire.offset_delete
    place = m.OffsetDeleteRequestPartition(partition_index=0)
    topic = m.OffsetDeleteRequestTopic(name="t", partitions=[place] * TIMES)
    before = replica.end_offset
    answer = ask(services, 47, 0, m.OffsetDeleteRequest(group_id="g", topics=[topic]))
    assert {part.error_code for part in answer.topics[0].partitions} == {0}
    assert replica.end_offset == before + 1
    assert fetched(services, "g") == {}


def test_a_deletion_does_not_look_at_what_others_have_pending(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Thousands of groups deleted at once would each look at all before them."""
    services, _ = coordinating(*(offset_record(f"g{n}", 0, 5) for n in range(20)))

    def everything(appender: Appender) -> Any:
        raise AssertionError("all changes were looked at")

    monkeypatch.setattr(Appender, "unsettled", everything)
    m = wire.delete_groups
    names = [f"g{n}" for n in range(20)]
    answer = ask(services, 42, 2, m.DeleteGroupsRequest(groups_names=names))
    assert {result.error_code for result in answer.results} == {0}
    assert fetched(services, "g7") == {}


def test_what_is_on_its_way_is_known_until_it_is_settled() -> None:
    services, replica = coordinating(group_record("other"))
    (coordinator,) = services.groups.all()
    appender = coordinator._appender
    assert appender.keys_of("g") == set()
    Client(services).send(8, 8, commit_request("g", (0, 5)))
    assert appender.keys_of("g") == {OffsetKey("g", "t", 0)}
    assert appender.keys_of("other") == set()
    services.reactor.settle()
    assert appender.keys_of("g") == {OffsetKey("g", "t", 0)}, "appended, not committed"
    replica.commit()
    assert appender.keys_of("g") == set()
    assert not appender._pending
