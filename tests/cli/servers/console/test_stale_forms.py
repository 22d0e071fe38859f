"""A form acts on what its page has shown, whatever has happened since."""

import pytest

from cli.servers.console.views import delays as delay_views
from partitions.clients.kafka import TopicPartition, configs, offsets, topics
from partitions.clients.tools.admin import delays
from partitions.protocol.records import Record
from tests.cli.servers.console.kit import SMALL, done, opened, refused, values
from tests.cli.servers.console.subjects import empty_queue, write
from tests.cli.servers.web.kit import started
from tests.kits.clients.admin import dead_letter

VALIDATION = "confluent.value.schema.validation"
DELAYED = "/topics/mails/delayed"


@pytest.fixture
async def tab(quiet):
    async with opened(started(SMALL, nodes=1)) as own:
        yield own


async def alter(client, topic, settings):
    await configs.alter(client, configs.ConfigOwnerType.TOPIC, {topic: settings})


async def wait_for_refused(tab, count):
    for _ in range(100):
        if (await tab.data(DELAYED))["totals"]["refused"] == count:
            return
        await tab.wait(1)
    pytest.fail(f"the delay topic does not keep {count} refused records")


async def refuse_mails(tab, *after):
    """The records wait for a deleted target, and its successor validates schemas."""
    await topics.create(tab.client, "former", 1, 1)
    await delays.create(tab.client, "former", "delay.mails", {}, False)
    await topics.delete(tab.client, "former")
    await topics.create(tab.client, "mails", 1, 1, {VALIDATION: "true"})
    some = [Record(value=each, headers=(("deliver-after", each),)) for each in after]
    await write(tab.client, "delay.mails", *some)
    await alter(tab.client, "delay.mails", {"delay.target.topic": "mails"})


async def test_replay_all_leaves_later_dead_letters(tab):
    page, action = "/queues/jobs", "/queues/jobs/replay"
    await empty_queue(tab.client, "jobs")
    await write(tab.client, "dlq.jobs", dead_letter(b"jobs", b"shown"))
    form = await tab.shown(page, "/replay") | {"confirm": "jobs"}
    await write(tab.client, "dlq.jobs", dead_letter(b"jobs", b"later"))
    assert "1 dead letter is" in await done(tab, action, **form)
    assert "Nothing was sent" in await refused(tab, action, **form)
    assert values(await tab.data("/topics/jobs/records")) == ["shown"]
    assert "1 dead letter is" in await done(tab, action, **form | await tab.shown(page, "/replay"))
    await topics.delete(tab.client, "dlq.jobs")
    await topics.create(tab.client, "dlq.jobs", 1, 1)
    await write(tab.client, "dlq.jobs", dead_letter(b"jobs", b"of another topic"))
    assert "created again" in await refused(tab, action, **form)


async def test_retry_all_leaves_records_that_were_refused_later(tab):
    await refuse_mails(tab, b"30s", b"1s", b"0s")
    await wait_for_refused(tab, 2)
    form = await tab.shown(DELAYED, "/retry-all")
    await wait_for_refused(tab, 3)
    await alter(tab.client, "mails", {VALIDATION: None})
    assert await done(tab, f"{DELAYED}/retry-all", **form) == "Delivered 2 of 2 records."
    assert values(await tab.data("/topics/mails/records?start=oldest")) == ["0s", "1s"]
    assert "retried or dropped before" in await refused(tab, f"{DELAYED}/retry-all", **form)
    assert [row["offset"] for row in (await tab.data(DELAYED))["refused"]] == [0]
    await topics.delete(tab.client, "delay.mails")
    await topics.create(tab.client, "delay.mails", 1, 1)
    assert "created again" in await refused(tab, f"{DELAYED}/retry-all", **form)


async def test_retry_all_says_when_it_takes_only_some(tab, monkeypatch):
    monkeypatch.setattr(delay_views, "RETRIED_MAX", 1)
    await refuse_mails(tab, b"0s", b"0s")
    await wait_for_refused(tab, 2)
    assert "This leaves out 1 more" in (await tab.get(DELAYED)).text
    form = await tab.shown(DELAYED, "/retry-all")
    await alter(tab.client, "mails", {VALIDATION: None})
    assert await done(tab, f"{DELAYED}/retry-all", **form) == "Delivered 1 of 1 record."


async def test_no_form_changes_a_topic_that_was_created_again(tab):
    await topics.create(tab.client, "t", 1, 1, {"retention.ms": "1000"})
    page = "/topics/t/settings?q=retention.ms"
    unset, grow = await tab.shown(page, "/settings"), await tab.shown(page, "/partitions")
    await topics.delete(tab.client, "t")
    await topics.create(tab.client, "t", 1, 1)
    change = await tab.shown(page, "/settings") | {"value": "1h"}
    assert "created again" in await refused(tab, "/topics/t/settings", **unset)
    assert "created again" in await refused(tab, "/topics/t/partitions", **grow, total="3")
    assert "is now 3600000" in await done(tab, "/topics/t/settings", **change)
    await topics.delete(tab.client, "t")
    await topics.create(tab.client, "t", 1, 1)
    assert "created again" in await refused(tab, "/topics/t/settings", **change)


async def test_replay_all_repeats_work_only_for_the_groups_that_its_page_has_named(tab):
    page, action, at = "/queues/jobs", "/queues/jobs/replay", {TopicPartition("jobs", 0): 0}
    await empty_queue(tab.client, "jobs")
    await write(tab.client, "dlq.jobs", dead_letter(b"jobs", b"order"))
    await offsets.commit(tab.client, "billing", at)
    form = await tab.shown(page, "/replay") | {"confirm": "jobs"}
    assert "billing" in await refused(tab, action, **form)
    await offsets.commit(tab.client, "later", at)
    assert "later" in await refused(tab, action, **form, accept_repeats="on")
    form |= await tab.shown(page, "/replay")
    assert "1 dead letter is" in await done(tab, action, **form, accept_repeats="on")
