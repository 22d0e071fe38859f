"""What is stored for good waits for an image that is known to be current."""

from math import inf

import pytest

from partitions.broker.coordinators.groups.share.leader import AGAIN_US, GroupRules
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType, ShareLimits
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import go_on
from tests.partitions.broker.api.share_groups.kit import (
    GROUP,
    Member,
    alteration,
    error_of,
    heartbeat,
    offsets,
    sharing,
    spans,
)

_, ACCEPT, RELEASE, REJECT, *_ = AcknowledgeType


def catch_up(services: FakeServices, rules: GroupRules) -> None:
    """The controller does not answer at first. Then the image has these settings."""
    for _ in range(3):
        go_on(services)
    services.behind.pop()(False)
    services.reactor.advance(AGAIN_US)
    services.share_rules = rules
    (caught_up,), services.behind = services.behind, None
    caught_up(True)


def test_the_start_of_a_new_group() -> None:
    services, _ = sharing(first_age_ms=0)
    services.behind, member = [], Member(services, "a", 1)
    member.send_fetch()
    catch_up(services, GroupRules(first_age_ms=inf))
    assert spans(member.receive()) == [(0, 9)]


@pytest.mark.parametrize("kind", [REJECT, RELEASE])
def test_whether_a_record_that_fails_has_a_dead_letter(kind: AcknowledgeType) -> None:
    services, _ = sharing(limits=ShareLimits(deliveries=1))
    member = Member(services, "a", 1)
    member.fetch()
    services.behind = []
    member.acknowledge(0, 2, kind)
    limits = ShareLimits(deliveries=1, dead_letters=True)
    catch_up(services, GroupRules(limits, dead_letter_topic="dlq.t"))
    assert error_of(member.receive()) == 0
    assert services.share_groups.failed == 3


def test_whether_a_delivery_was_the_last_also_if_the_member_has_left() -> None:
    services, _ = sharing(1, limits=ShareLimits(deliveries=1))
    member = Member(services, "a", 1)
    member.fetch()
    services.behind = []
    member.client.session.close()
    catch_up(services, GroupRules(ShareLimits(deliveries=2)))
    assert Member(services, "b", 2).fetch() == [(0, 0)]


def test_other_acknowledgements_do_not_wait_for_the_controller() -> None:
    services, _ = sharing()
    first, second = Member(services, "a", 1), Member(services, "b", 2)
    first.fetch(records=5)
    second.fetch(records=5)
    services.behind = []
    first.acknowledge(0, 4, REJECT)
    second.acknowledge(5, 9)
    assert error_of(second.receive()) == 0
    assert (first.client.receive(), offsets(services)) == ([], {("t", 0): (0, 5)})


def test_a_new_leader_drops_no_dead_letters_of_a_setting_that_it_has_not_seen() -> None:
    services, replica = sharing(limits=ShareLimits(dead_letters=True), dead_letter_topic="dlq.t")
    member = Member(services, "a", 1)
    member.fetch()
    member.fetch((0, 2, REJECT))
    rules, services.share_rules, services.behind = services.share_rules, GroupRules(), []
    replica.leader_epoch += 1
    services.share_groups.leadership(replica)
    services.share_groups.resume(GROUP, replica)
    catch_up(services, rules)
    go_on(services)
    assert services.share_groups.failed == 3


def test_offsets_are_set_in_a_topic_that_is_not_in_the_image_yet() -> None:
    services, _ = sharing()
    heartbeat(services, GROUP, "any", -1)
    topic = services.topics.pop("t")
    services.refresh()
    services.behind, client = [], Client(services)
    client.send(91, 0, alteration(3))
    services.topics["t"] = topic
    services.refresh()
    services.behind.pop()(True)
    go_on(services)
    assert offsets(services) == {("t", 0): (3, 7)}
