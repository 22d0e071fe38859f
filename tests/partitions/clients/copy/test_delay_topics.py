"""The copy of a delay topic is a delay topic again, and delivers what still waited."""

import pytest

from metadata.cluster.acls import AclOperation
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.copier import Copier
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import JOURNAL, TopicSelection
from partitions.clients.kafka import ClientError, configs, delays
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from tests.kits.clients.copies import mutate, values
from tests.partitions.clients.copy.pair import everything
from tests.partitions.clients.copy.standby import SECURE, Standby

WAIT_S = 20


class DelaySite(Standby):
    """Of the delay topic's three records, one is delivered, one is cancelled, and one waits."""

    def __init__(self, settings=None):
        super().__init__(settings)
        self.run(self.topic("mails"))
        self.run(self.topic("reminders", 1, {DELAY_TARGET: "mails"}))
        for value, seconds in (b"done", 0), (b"cancelled", WAIT_S), (b"waits", WAIT_S):
            self.send(value, seconds)
        assert self.run(delays.cancel(self.old, "reminders", 0, [1])) == [1]
        self.wait(1)

    def send(self, value, seconds, client=None, delay_topic="reminders"):
        record = Record(value=value, headers=(("deliver-after", b"%ds" % seconds),))
        self.run(self.write(delay_topic, record, client=client))

    def arrived(self, topic="mails"):
        self.wait(WAIT_S)
        return self.run(values(self.new, topic))

    def force(self, **options):
        return self.run(Promotion(None, self.new, everything, **options).run(0, force=True))


@pytest.fixture
def old_source(monkeypatch):
    async def refuse(client, places):
        return dict.fromkeys(places, ClientError.of(ErrorCode.UNSUPPORTED_VERSION))

    monkeypatch.setattr(delays, "export_state", refuse)


def test_a_delay_topic_is_promoted_with_its_target_and_goes_on():
    site = DelaySite()
    site.cycle()
    for name in ("reminders", "mails"):
        began_s = site.new.network.now_s()
        refused = site.promote(60, wanted=TopicSelection([name]))
        assert site.new.network.now_s() - began_s < 60
        assert refused.is_split and "together" in refused.obstacles[0]
    done = site.promote()
    assert (done.is_open, done.obstacles, done.notices) == (True, [], ())
    site.send(b"new", 0, site.new)
    assert site.arrived() == [b"done", b"new", b"waits"]


def test_a_standby_delivers_nothing_until_it_is_promoted():
    site = DelaySite()
    site.cycle()
    assert site.arrived() == [b"done"]
    assert "twice in mails" in site.force().obstacles[-1]
    assert site.arrived() == [b"done", b"waits"]


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_delivery_only_counts_if_the_copy_of_the_target_has_it(is_mutant, monkeypatch):
    if is_mutant:
        mutate(monkeypatch, Copier._with_safe_delay_topics, ", topic.delay_target", "")
    site = DelaySite()
    site.cycle()
    site.wait(WAIT_S)
    site.run(site.old.delete_records("mails", 0, 2))
    assert site.cycle().faults
    site.force()
    assert (b"waits" in site.arrived()) != is_mutant


@pytest.mark.parametrize("redelivers", [False, True])
def test_a_mirrored_delay_topic_without_a_state_delivers_old_records_on_request(
    old_source, redelivers
):
    site = DelaySite()
    site.cycle()
    assert "1 record(s) wait in reminders" in site.promote().obstacles[0]
    assert "does not say" in site.force(redelivers=redelivers).obstacles[-1]
    site.send(b"new", WAIT_S - 1, site.new)
    assert site.arrived() == [b"done", *[b"done", b"cancelled", b"waits"] * redelivers, b"new"]


@pytest.mark.parametrize("is_forced", [False, True])
def test_a_delay_topic_that_has_delivered_nothing_loses_nothing_without_a_journal(is_forced):
    site = DelaySite(SECURE | {"super.users": "User:other"})
    site.deny_in_target(JOURNAL, AclOperation.ALL)
    site.run(site.topic("fresh", 1, {DELAY_TARGET: "t"}))
    site.send(b"first", WAIT_S, delay_topic="fresh")
    site.cycle()
    if is_forced:
        assert any("fresh holds its records" in text for text in site.force().obstacles)
        site.run(configs.alter(site.new, ConfigOwnerType.TOPIC, {"fresh": {DELAY_TARGET: "t"}}))
    else:
        assert site.promote().obstacles == []
    assert site.arrived("t")[-1] == b"first"
    assert site.run(values(site.new, "mails")) == [b"done", b"waits"]


def test_a_restored_delay_topic_delivers_into_the_copy_of_its_target():
    site = DelaySite()
    site.run(site.backup())
    assert site.run(site.restore(topics={"reminders": None, "mails": "other"})).differences == []
    assert site.arrived("other") == [b"done", b"waits"]


@pytest.mark.parametrize("acting", [[], [DELAY_TARGET]])
def test_a_restored_delay_topic_delivers_into_another_topic_on_request(acting):
    site = DelaySite()
    site.run(site.backup())
    site.run(site.topic("mails", client=site.new))
    (text,) = site.run(
        site.restore(topics={"reminders": None}, options=RestoreOptions(acting=acting))
    ).differences
    assert ("twice" if acting else "delivers none") in text
    assert site.arrived() == [b"waits"] * len(acting)
    site.run(configs.alter(site.new, ConfigOwnerType.TOPIC, {"reminders": {DELAY_TARGET: "mails"}}))
    assert site.arrived() == [b"waits"]


def test_a_restore_names_the_delay_topic_of_a_topic_that_it_brings_back():
    site = DelaySite()
    site.run(site.backup())
    site.run(site.old.delete_topic("mails"))
    assert site.run(site.restore(into=site.source, topics={"mails": "other"})).differences == []
    (text,) = site.run(site.restore(into=site.source, topics={"mails": None})).differences
    assert f"quorate topic alter reminders --config {DELAY_TARGET}=mails" in text
    site.run(configs.alter(site.old, ConfigOwnerType.TOPIC, {"reminders": {DELAY_TARGET: "mails"}}))
    site.wait(WAIT_S)
    assert site.run(values(site.old, "mails")) == [b"done", b"waits"]


def test_a_renamed_copy_gets_the_waiting_records_by_the_advice():
    site = DelaySite()
    site.run(site.backup())
    (found,) = site.run(site.restore(topics={"mails": "other"})).findings
    assert (found.subject, found.is_difference) == ("reminders", False)
    ((_, topic, _, setting),) = found.cures
    options = RestoreOptions(settings=dict([setting.split("=")]))
    site.run(site.restore(topics=dict([topic.split("=")]), options=options))
    assert site.arrived("other") == [b"done", b"waits"]


def test_a_restore_says_that_a_delay_topic_had_lost_its_target_before():
    site = DelaySite()
    site.run(site.old.delete_topic("mails"))
    site.run(site.topic("mails"))
    site.run(site.backup())
    restore = site.run(site.restore(topics={"reminders": None, "mails": None}))
    assert "it had lost its target before the backup" in restore.differences[0]


def test_a_restored_delay_topic_without_a_state_delivers_only_new_records(old_source):
    site = DelaySite()
    site.run(site.backup())
    (text,) = site.run(site.restore(topics={"reminders": None, "mails": None})).differences
    assert "--redeliver" in text
    site.send(b"new", 0, site.new)
    assert site.arrived() == [b"done", b"new"]
