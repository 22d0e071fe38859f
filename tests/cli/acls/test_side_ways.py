"""Delay topics and dead letters lead past no ACL."""

from __future__ import annotations

import pytest

from metadata.cluster.acls import AclPermission
from partitions import wire
from partitions.client import ClientError, CoordinatorDestination
from tests.cli.acls.kit import SimSite, acl

NAME = "errors.deadletterqueue.topic.name"
COPY = "errors.deadletterqueue.copy.record.enable"


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    return SimSite(quorate, monkeypatch)


def test_a_delay_topic_takes_records_only_from_writers_of_its_targets(site):
    site.admin("topic create t -p 1", "topic create near -p 1 -c delay.target.topic=t")
    site.admin("topic create dlq.far -p 1 -c delay.target.topic=near")
    site.allow("ALL topic:*", "ALL group:*")
    site.write_as_user("dlq.far", b"allowed")
    site.add([acl("WRITE topic:t", AclPermission.DENY)])
    for topic in "near", "dlq.far":
        with pytest.raises(ClientError, match="to the topic t, so this needs WRITE"):
            site.write_as_user(topic, b"denied")
    for line in (
        f"config set --group g {NAME}=dlq.far",
        "topic create mine -p 1 -c delay.target.topic=near",
    ):
        assert "to the topic t, so this needs WRITE" in site.user(line).err


@pytest.mark.parametrize("change", [f"{NAME}=dlq.mine", f"{COPY}=true"])
def test_changing_dead_letters_needs_read_on_the_topics_of_the_group(site, change):
    site.admin("topic create cards -p 1", f"config set --group g {NAME}=dlq.g")
    site.allow("ALL topic:dlq.*", "ALTER_CONFIGS group:g")
    line = f"config set --group g {change}"
    assert "needs READ on the group" in site.user(line).err
    joining = wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
        group_id="g", member_id="bob", member_epoch=0, subscribed_topic_names=["cards"]
    )
    site.run(site.client.request(CoordinatorDestination("g"), joining))
    site.allow("READ group:g")
    assert "needs READ on all topics" in site.user(line).err
    assert site.user(f"config set --group g {NAME}=dlq.g {COPY}=false").code == 0
    site.allow("READ topic:cards")
    assert site.user(line).code == 0


def test_a_queue_is_protected_before_its_first_worker_and_set_up_without_reading(site):
    site.allow("CREATE topic:*", "WRITE topic:dlq.*", "ALL group:q")
    assert site.user("queue create q --partitions 1").code == 0
    assert "needs READ on all topics" in site.user(f"config set --group q {NAME}=dlq.mine").err


def test_a_reader_of_a_delay_topics_target_cannot_have_records_copied_into_it(site):
    site.admin("topic create q -p 1", "topic create mine -p 1")
    site.admin("topic create dlq.q -p 1 -c delay.target.topic=mine")
    site.admin(f"config set --group q {NAME}=dlq.q")
    site.allow("ALTER_CONFIGS group:q", "READ topic:mine")
    assert "needs READ on all topics" in site.user(f"config set --group q {COPY}=true").err
