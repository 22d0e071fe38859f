"""Delay topics and dead letters lead past no ACL."""

import pytest

from metadata.cluster.acls import AclPermission
from metadata.cluster.decisions.dead_letters import owner_after
from partitions.broker.api.admin import dead_letter_permissions
from partitions.broker.api.framework import dead_letter_owners, delay_permissions
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType
from partitions.clients.copy.cluster import describing
from partitions.clients.kafka import ClientError, CoordinatorDestination
from partitions.clients.kafka.groups.share_consumer import ShareConsumer
from partitions.protocol import wire
from tests.cli.acls.kit import SimSite, acl
from tests.kits.clients.copies import values
from tests.kits.mutants import caught

NAME = "errors.deadletterqueue.topic.name"
COPY = "errors.deadletterqueue.copy.record.enable"
OWNER = "errors.deadletterqueue.owner"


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


def dead_letters_after_rejecting(site, topic, dead_letter_topic):
    """Let the group `g` reject a new record, whose value is the topic's name."""

    async def work():
        consumer = ShareConsumer(site.client, "g", f"of-{topic}", topic, lambda error: None)
        while not (messages := await consumer.fetch(1, 1)):
            pass
        assert await consumer.acknowledge(messages[0], AcknowledgeType.REJECT) is None
        await consumer.close()

    site.admin(f"topic create {topic} -p 1")
    site.write(topic, topic.encode())
    site.run(work())
    return dead_letters(site, dead_letter_topic)


def dead_letters(site, topic):
    site.sleep(10)
    return site.run(values(site.client, topic))


def set_up_as_user(site, topic):
    site.admin(f"topic create {topic} -p 1 -c errors.deadletterqueue.group.enable=true")
    site.allow("WRITE topic:dlq.*", "ALL group:g")
    assert site.user(f"config set --group g {NAME}={topic} {COPY}=true").code == 0


@pytest.mark.parametrize(
    "cure",
    [
        "acl create alice --operation read --topic cards",
        f"config unset --group g {OWNER}",
    ],
)
def test_dead_letters_of_a_later_topic_wait_while_their_owner_may_not_read_it(site, cure):
    site.allow("READ topic:dlq.mine", "READ topic:mine")
    set_up_as_user(site, "dlq.mine")
    assert dead_letters_after_rejecting(site, "mine", "dlq.mine") == [b"mine"]
    assert dead_letters_after_rejecting(site, "cards", "dlq.mine") == [b"mine"]
    health = site.command("cluster health -o json").out
    assert "User:alice has set them up, and may not read the topic cards" in health
    assert "needs ALTER on the cluster" in site.user(f"config unset --group g {OWNER}").err
    site.admin(cure)
    assert dead_letters(site, "dlq.mine") == [b"mine", b"cards"]


def test_health_names_the_topic_of_waiting_dead_letters_only_to_those_who_may_describe_it(site):
    site.allow("READ topic:dlq.mine", "DESCRIBE cluster", "DESCRIBE_CONFIGS cluster")
    set_up_as_user(site, "dlq.mine")
    assert dead_letters_after_rejecting(site, "cards", "dlq.mine") == []
    health = site.user("cluster health -o json").out
    assert "dead_letters_stuck" in health and "cards" not in health
    site.allow("DESCRIBE topic:cards")
    assert "may not read the topic cards" in site.user("cluster health -o json").out


def test_a_new_queue_does_not_report_its_owner_as_a_former_setting(site):
    site.allow("ALL topic:*", "ALL group:q")
    created = site.user("queue create q --partitions 1")
    assert created.code == 0 and "keeps its settings" not in created.err


def test_an_owner_needs_no_read_until_it_can_read_the_usual_topic(site):
    set_up_as_user(site, "dlq.g")
    assert dead_letters_after_rejecting(site, "first", "dlq.g") == [b"first"]
    site.allow("READ topic:dlq.g")
    assert dead_letters_after_rejecting(site, "second", "dlq.g") == [b"first"]


def test_an_administrator_owns_nothing_and_copies_the_owner_of_others(site):
    set_up_as_user(site, "dlq.g")
    saved = site.run(describing.group_settings(site.client))["g"]
    assert saved[OWNER].startswith("User:alice Host:")
    site.allow("ALTER cluster", "ALL group:*")
    given = " ".join(f"'{name}={value}'" for name, value in saved.items())
    assert site.user(f"config set --group copy {given}").code == 0
    assert site.user(f"config set --group own {NAME}=dlq.g").code == 0
    found = site.run(describing.group_settings(site.client))
    assert (found["copy"], found["own"]) == (saved, {NAME: "dlq.g"})


@pytest.mark.guard
def test_a_mutant_writes_through_a_delay_topic(site):
    with caught(delay_permissions.require_write_on_targets, "if not ", "if False and "):
        test_a_delay_topic_takes_records_only_from_writers_of_its_targets(site)


@pytest.mark.guard
def test_a_mutant_lets_anybody_redirect_dead_letters(site):
    with caught(dead_letter_permissions.needs_check, "return not ", "return False and "):
        test_changing_dead_letters_needs_read_on_the_topics_of_the_group(site, f"{NAME}=dlq.mine")


@pytest.mark.guard
@pytest.mark.parametrize(
    "mutant",
    [
        (owner_after, "return client", "return None"),
        (dead_letter_owners.require_owner_may_read, "_may_read(services, caller, source)", "True"),
        (dead_letter_owners.gains_nothing, "and not any(", "or any("),
    ],
    ids=lambda mutant: mutant[0].__name__,
)
def test_a_mutant_copies_records_that_the_owner_may_not_read(site, mutant):
    with caught(*mutant):
        test_an_owner_needs_no_read_until_it_can_read_the_usual_topic(site)
