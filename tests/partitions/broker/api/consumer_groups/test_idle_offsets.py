"""Without offsets.retention.minutes, offsets only go when their space is needed."""

import pytest

from jepsen.mutants import MUTANTS
from partitions.broker.coordinators.groups import coordinator, idle_offsets
from partitions.broker.coordinators.groups.offsets import OffsetCommitter
from partitions.broker.coordinators.groups.records import CommittedOffset
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.ops.group_positions import offsets_of
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.groups import (
    ask,
    commit_request,
    coordinating,
    fetched,
    go_on,
    group_record,
    offset_record,
)

DAY_US = 24 * 3600 * 1_000_000


def keeping(*records, partitions=1):
    services, _ = coordinating(*records, partitions=partitions)
    services.group_settings = CoordinatorSettings(retention_ms=None, reads_added_partitions=True)
    for caught_up in services.catching_up:
        caught_up(True)
    return services


def coordinators(services):
    return services.groups.by_state()[CoordinatorState.ACTIVE]


def pass_days(services, days):
    services.reactor.advance(days * DAY_US)
    go_on(services)
    for each in coordinators(services):
        each.expire()
    go_on(services)
    go_on(services)


def commit(services, groups):
    """Returns how many of the groups are refused."""
    offset = CommittedOffset(5, -1, "", services.reactor.wall_ms())
    offsets = {("t", 0): offset._replace(topic_id=services.topics["t"].topic_id)}
    errors = []
    for group in groups:
        own = services.groups.find(group)
        if error := own.commit(group, OffsetCommitter(), offsets, errors.append):
            errors.append(error)
    go_on(services)
    assert len(errors) == len(groups)
    return sum(error is not ErrorCode.NONE for error in errors)


def after_a_year():
    services = keeping(group_record("g"), offset_record("g", 0, 5))
    pass_days(services, 1)
    pass_days(services, 365)
    return services


def test_an_idle_group_keeps_its_offsets():
    assert fetched(after_a_year(), "g") == {0: 5}


def test_and_would_not_if_they_expired(monkeypatch):
    MUTANTS["expire-idle-offsets"].patch(monkeypatch)
    assert fetched(after_a_year(), "g") == {}


def test_an_abandoned_group_has_no_lag_in_the_metrics_until_it_returns():
    services = after_a_year()
    assert offsets_of(services.image(), services.groups.at(0), "g") == {}
    ask(services, 8, 8, commit_request("g", (0, 6)))
    assert offsets_of(services.image(), services.groups.at(0), "g")["t", 0] == 6


def test_the_retention_that_a_client_asks_for_holds():
    services = keeping()
    ask(services, 8, 4, commit_request("g", (0, 5), retention_time=1000))
    pass_days(services, 1)
    assert fetched(services, "g") == {}


@pytest.mark.parametrize(("limit", "value"), [("GROUPS_MAX", 4), ("LIVE_BYTES_MAX", 700)])
def test_the_longest_idle_go_first_and_none_within_a_week(limit, value, monkeypatch):
    services = keeping()
    for group in "dbcae":
        commit(services, [group])
        pass_days(services, 1)
    monkeypatch.setattr(coordinator, limit, value)
    pass_days(services, 1)
    assert sorted(services.groups.at(0).ids()) == list("abcde")
    pass_days(services, 30)
    assert sorted(services.groups.at(0).ids()) == list("ace")


@pytest.mark.parametrize(
    ("limit", "value"), [("BROKER_GROUPS_MAX", 4), ("BROKER_BYTES_MAX", 4 * 94)]
)
@pytest.mark.parametrize(
    ("groups", "left"), [("abcdefgh", "efgh"), ("aceg", "aceg"), ("bacegi", "begi")]
)
def test_the_coordinators_of_a_broker_share_a_limit(limit, value, groups, left, monkeypatch):
    """Successive letters belong to different coordinators."""
    monkeypatch.setattr(idle_offsets, limit, value)
    services = keeping(partitions=2)
    for group in groups:
        commit(services, [group])
        pass_days(services, 1)
    pass_days(services, 30)
    pass_days(services, 0)
    assert sorted(group for each in coordinators(services) for group in each.ids()) == list(left)


def test_idle_groups_cause_no_refusal_in_a_burst(monkeypatch):
    monkeypatch.setattr(coordinator, "GROUPS_MAX", 20)
    services = keeping()
    commit(services, [f"old-{n}" for n in range(18)])
    pass_days(services, 8)
    assert commit(services, [f"new-{n}" for n in range(20)]) == 0
    assert commit(services, ["one too many"]) == 1


def throwaway_groups(each_day, days):
    """Returns the number of refusals, and the ids that are left."""
    services, refused = keeping(), 0
    for day in range(days):
        refused += commit(services, [f"{day}-{n}" for n in range(each_day)])
        pass_days(services, 1)
    pass_days(services, 0)
    left = services.groups.at(0)
    assert left._committed.starts.keys() == set(left.ids())
    return refused, left.ids()


@pytest.mark.parametrize("each_day", [10, pytest.param(1000, marks=pytest.mark.soak)])
def test_throwaway_groups_get_no_refusal_in_60_days(each_day, monkeypatch):
    monkeypatch.setattr(coordinator, "GROUPS_MAX", coordinator.GROUPS_MAX * each_day // 1000)
    refused, left = throwaway_groups(each_day, 60)
    assert refused == 0
    assert set(left) == {f"{day}-{n}" for day in range(42, 60) for n in range(each_day)}


def test_and_would_pile_up_if_none_were_deleted(monkeypatch):
    monkeypatch.setattr(coordinator, "GROUPS_MAX", 20)
    MUTANTS["keep-idle-offsets-for-ever"].patch(monkeypatch)
    assert len(throwaway_groups(1, 60)[1]) == 60
