"""A member that misses an answer, and goes on as before, still gets its partitions."""

import pytest

from partitions.broker.coordinators.groups.assigned.group import REPETITIONS_MAX
from partitions.broker.coordinators.groups.assigned.members import NOTHING
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from tests.partitions.broker.coordinators.groups.assigned_kit import Members, every_kind

reporting_kinds = pytest.mark.parametrize("kind", [ConsumerGroup, StreamsGroup])


def after_a_lost_assignment(kind):
    """Return the group, and the partitions of which its member `b` has not heard."""
    members = Members(kind)
    members.beat("a", owned=members.join("a").assigned)
    assert members.join("b").assigned == NOTHING
    members.beat("a", owned=members.beat("a").assigned)
    missed = members.beat("b", is_lost=True).assigned
    assert len(missed) == 2
    return members, missed


@reporting_kinds
@pytest.mark.parametrize("fails_over", [False, True])
def test_an_assignment_is_repeated_until_the_member_reports_it(kind, fails_over):
    members, missed = after_a_lost_assignment(kind)
    if fails_over:
        members.fail_over()
    epoch = members.group.epoch
    assert members.beat("b").assigned == members.beat("b").assigned == missed
    assert members.beat("b", owned=frozenset([min(missed)])).assigned == missed
    members.beat("b", owned=missed)
    assert members.beat("b").assigned is None
    assert members.group.epoch == epoch


@reporting_kinds
def test_a_revocation_is_repeated_too(kind):
    members = Members(kind)
    everything = members.join("a").assigned
    members.beat("a", owned=everything)
    members.join("b")
    kept = members.beat("a", is_lost=True).assigned
    assert members.beat("a").assigned == kept < everything


def test_a_share_member_is_told_again_until_it_has_the_epoch():
    members = Members(ShareGroup)
    members.join("a")
    members.join("b")
    missed = members.beat("a", is_lost=True).assigned
    assert len(missed) == 2
    assert members.beat("a").assigned == missed
    assert members.beat("a").assigned is None


def test_a_member_hears_of_missed_partitions_before_it_must_give_them_up():
    """Otherwise nothing changes for it, it reports nothing, and they have no reader."""
    members, missed = after_a_lost_assignment(ConsumerGroup)
    assert members.beat("b", topics=()).assigned == missed
    assert members.beat("b", owned=missed).assigned == NOTHING
    members.beat("b", owned=NOTHING)
    assert missed < members.beat("a").assigned


def test_a_member_that_never_reports_puts_its_revocation_off_only_a_few_times():
    members, missed = after_a_lost_assignment(ConsumerGroup)
    told = [members.beat("b", topics=()).assigned for _ in range(REPETITIONS_MAX + 1)]
    assert told == [*[missed] * REPETITIONS_MAX, NOTHING]
    assert members.group.members["b"].revocation_end_us is not None


@every_kind
@pytest.mark.parametrize("configured_ms, shortest_ms", [(5000, 1000), (500, 500)])
def test_no_interval_is_shortened_to_less_than_a_second(kind, configured_ms, shortest_ms):
    members = Members(kind, interval_ms=3000, heartbeat_interval_ms=configured_ms)
    members.join("a")
    assert members.join("b", at_ms=2995).next_ms == shortest_ms


def test_the_end_of_the_initial_delay_shortens_no_interval_to_less_than_a_second():
    members = Members(StreamsGroup, initial_rebalance_delay_ms=3000)
    members.join("a")
    assert members.beat("a", at_ms=2995).next_ms == 1000
