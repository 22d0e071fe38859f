"""What a share group does by default, above all with records that use up their deliveries."""

from math import inf

import pytest

from jepsen.mutants import MUTANTS
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from partitions.broker.assembly.group_settings import share_rules
from partitions.broker.coordinators.groups.share.share_partition import (
    FAILURES_MAX,
    RETRY_US,
    Acknowledgement,
    AcknowledgeType,
    DurableState,
    SharePartition,
    ShareRead,
)
from partitions.broker.ops.warnings import of_share_groups
from partitions.protocol import wire
from partitions.protocol.health_causes import HealthCause
from partitions.protocol.redelivery_backoff import RedeliveryBackoff
from tests.kits.broker.groups import go_on
from tests.partitions.broker.api.share_groups.kit import GROUP, Member, heartbeat, sharing


def rules(**static):
    return share_rules(LiveSettings(static, 1, MetadataImage), MetadataImage)("g")


def summary(found):
    return found.first_age_ms, found.read_committed, found.limits.backoff.first_us


def failed(times, limits, kind=AcknowledgeType.RELEASE):
    """A window whose only record has failed so often, and the time of the last failure."""
    window, now_us = SharePartition(DurableState(0), limits), 0
    for _ in range(times):
        now_us = window.deadline or now_us
        window.end_pauses(now_us)
        assert window.acquire("a", now_us, ShareRead(0, 1, [(0, 0)]), 1)
        window.acknowledge("a", now_us, [Acknowledgement(0, 0, [kind])])
        window.decide(window.take_undecided(), now_us)
    return window, now_us


def test_the_defaults_skip_nothing():
    assert summary(rules()) == (inf, True, 1_000_000)


def test_kafkas_defaults_do():
    found = rules(**{"unsafe.kafka.defaults": "true"})
    assert summary(found) == (0, False, 0)
    assert failed(5, found.limits)[0].start == 1


def test_the_mutants_do(monkeypatch):
    MUTANTS["give-share-groups-kafkas-defaults"].patch(monkeypatch)
    MUTANTS["archive-exhausted-records"].patch(monkeypatch)
    assert summary(rules()) == (0, False, 0)
    assert failed(5, rules().limits)[0].start == 1


@pytest.mark.parametrize(("times", "exhausted"), [(4, 0), (5, 1), (6, 1)])
def test_a_record_stays_after_its_last_delivery(times, exhausted):
    window, now_us = failed(times, rules().limits)
    assert window.deadline - now_us == 1_000_000 << (times - 1)
    for each in (window, SharePartition(window.durable(), window.limits)):
        assert (each.start, each.exhausted(5)) == (0, exhausted)


def test_it_pauses_even_without_a_backoff():
    window, now_us = failed(5, rules().limits._replace(backoff=RedeliveryBackoff()))
    assert window.deadline - now_us == RETRY_US


def test_its_count_and_its_pause_have_limits():
    backoff = RedeliveryBackoff(86_400_000_000, 86_400_000_000, 100.0)
    window, _ = failed(3 * FAILURES_MAX, rules().limits._replace(backoff=backoff))
    assert window.durable().batches[0].deliveries == FAILURES_MAX


def test_a_rejected_record_is_archived():
    assert failed(1, rules().limits, AcknowledgeType.REJECT)[0].start == 1


def test_a_dead_letter_topic_takes_it():
    window, _ = failed(5, rules().limits._replace(dead_letters=True))
    assert (window.archiving, window.exhausted(5)) == (1, 0)


def test_health_names_the_group_while_other_records_go_on():
    services, _ = sharing(limits=rules().limits._replace(deliveries=1))

    def warnings():
        return list(
            of_share_groups(1, services.image(), services.share_groups, services.share_states)
        )

    member = Member(services, "a", 1)
    member.fetch()
    assert warnings() == []
    member.fetch((0, 0, AcknowledgeType.RELEASE), (1, 9, AcknowledgeType.ACCEPT), wait=0)
    (warning,) = warnings()
    assert warning[0] is HealthCause.SHARE_GROUP_FAILING
    assert f"share group {GROUP} keeps retrying records of t-0: 1 have" in warning[1]
    services.reactor.advance(2 * RETRY_US)
    assert member.fetch() == [(0, 0)]
    member.fetch((0, 0, AcknowledgeType.ACCEPT), wait=0)
    assert warnings() == []


def test_the_warning_ends_with_its_group():
    services, _ = sharing(limits=rules().limits._replace(deliveries=1))

    def warnings():
        go_on(services)
        return list(
            of_share_groups(1, services.image(), services.share_groups, services.share_states)
        )

    member = Member(services, "a", 1)
    member.fetch()
    member.fetch((0, 0, AcknowledgeType.RELEASE), (1, 9, AcknowledgeType.ACCEPT), wait=0)
    member.client.session.close()
    heartbeat(services, GROUP, "any", -1)
    assert warnings() == warnings() != [], "it is only empty"
    admin = Member(services, "admin", 2)
    admin.client.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=[GROUP]))
    assert admin.receive().results[0].error_code == 0
    warnings()  # Asks the coordinator.
    assert warnings() == []
