"""A request that takes several slices has the same result as one that is handled at once."""

import pytest

from partitions.broker.api.framework import request_slices
from partitions.broker.coordinators.groups.share import state_coordinators
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.groups import ask, coordinating, go_on, group_record, offset_record
from tests.partitions.broker.api import ordinary

NAMES = ["a", "b", "missing", "c"]
FETCH = wire.offset_fetch.OffsetFetchRequest(
    groups=[wire.offset_fetch.OffsetFetchRequestGroup(group_id=each, topics=None) for each in NAMES]
)


def with_groups():
    return coordinating(group_record("b"), *[offset_record(name, 0, ord(name)) for name in "abc"])


@pytest.mark.parametrize(
    "version, body",
    [
        (8, FETCH),
        (4, wire.find_coordinator.FindCoordinatorRequest(coordinator_keys=NAMES)),
        (6, wire.describe_groups.DescribeGroupsRequest(groups=NAMES)),
        (2, wire.delete_groups.DeleteGroupsRequest(groups_names=NAMES)),
    ],
)
def test_slices_do_not_change_the_response(version, body, monkeypatch):
    whole = ask(with_groups()[0], body.API_KEY, version, body)
    monkeypatch.setattr(request_slices, "SLICE_COST", 1)
    assert repr(ask(with_groups()[0], body.API_KEY, version, body)) == repr(whole)


def test_a_group_that_is_not_reached_in_time_does_not_look_as_if_it_had_no_offsets(monkeypatch):
    monkeypatch.setattr(request_slices, "SLICE_COST", 1)
    services, _ = with_groups()
    services.groups.request_slices.later = lambda step: None
    client = Client(services)
    client.send(9, 8, FETCH)
    services.reactor.advance(60_000_000)
    ((_, answer),) = client.receive()
    assert {each.error_code for each in answer.groups} == {ErrorCode.COORDINATOR_NOT_AVAILABLE}


def test_no_group_is_deleted_after_the_response(monkeypatch):
    monkeypatch.setattr(request_slices, "SLICE_COST", 1)
    (services, _), steps = with_groups(), []
    services.groups.request_slices.later = steps.append
    client = Client(services)
    client.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=["a", "c"]))
    go_on(services)
    services.reactor.advance(6_000_000)
    ((_, answer),) = client.receive()
    assert [each.error_code for each in answer.results] == [0, ErrorCode.COORDINATOR_NOT_AVAILABLE]
    steps.pop()()
    go_on(services)
    assert sorted(services.groups.at(0).ids()) == ["b", "c"]


def test_many_share_states_are_deleted_in_several_steps(monkeypatch):
    monkeypatch.setattr(state_coordinators, "DELETED_AT_ONCE", 2)
    services, topic_id = ordinary.broker()
    states, results = services.share_groups.states, []
    keys = [state_coordinators.ShareKey("many", topic_id, number) for number in range(3)]
    for key in keys:
        states.begin_at(key, 0, results.append)
    go_on(services)
    states.delete_each(keys, results.append)
    go_on(services)
    assert results == [ErrorCode.NONE] * 4
    assert not services.share_states.at(0).of_group("many")
