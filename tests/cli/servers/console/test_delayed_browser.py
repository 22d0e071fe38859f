"""The page Delayed in Chromium: records are cancelled, retried and dropped."""

import pytest

from partitions.clients.kafka import TopicPartition, configs, records, topics
from partitions.clients.kafka.sockets import run
from partitions.clients.tools.admin import delays
from partitions.protocol.records import Record, build_batch
from tests.cli.servers.console.dev_cluster import client_of
from tests.kits.browser import ENTER

pytestmark = [pytest.mark.soak, pytest.mark.live]
DELAY_TOPIC, VALIDATION = "delay.mails", "confluent.value.schema.validation"


def alter(client, topic, settings):
    run(configs.alter(client, configs.ConfigOwnerType.TOPIC, {topic: settings}))


def refuse_three_of_four(client):
    """The records wait for a deleted target, and its successor validates schemas."""
    run(topics.create(client, "former", 1, 3))
    run(delays.create(client, "former", DELAY_TOPIC, {}, False))
    run(topics.delete(client, "former"))
    run(topics.create(client, "mails", 1, 3, {VALIDATION: "true"}))
    for number, delay in enumerate([b"0s", b"0s", b"0s", b"1h"]):
        record = Record(value=b"<b>mail %d</b>" % number, headers=(("deliver-after", delay),))
        batch = bytes(build_batch([record], base_timestamp=1))
        run(records.produce(client, TopicPartition(DELAY_TOPIC, 0), batch))
    alter(client, DELAY_TOPIC, {"delay.target.topic": "mails"})


def test_records_are_cancelled_retried_and_dropped(dev, browser):
    with client_of(dev) as client:
        refuse_three_of_four(client)
        browser.open(f"{dev.url}/topics/mails/delayed")
        browser.wait_for("<b>mail 2</b>", "#refused")
        table = "document.querySelector('#refused .scroll')"
        assert browser.script(f"return {table}.scrollWidth <= {table}.clientWidth")
        for offset, outcome in (3, "is cancelled"), (0, "is dropped"):
            browser.click(f'[data-key="{DELAY_TOPIC} 0 {offset}"] button.risky')
            browser.type("dialog[open] [name=confirm]", f"{offset}{ENTER}")
            browser.wait_for(outcome)
        browser.click(f'[data-key="{DELAY_TOPIC} 0 1"] [data-opens]')
        browser.click("dialog[open] button.primary")
        browser.wait_for(VALIDATION, "dialog[open] .refusal")
        alter(client, "mails", {VALIDATION: None})
    browser.click("dialog[open] button.primary")
    browser.wait_for("Delivered 1 of 1 record.")
    browser.click("#refused .toolbar [data-opens]")
    browser.click("dialog[open] button.primary")
    browser.until(lambda: not browser.text("#refused"), "no refused records")
    browser.open(f"{dev.url}/topics/mails/records/0/1")
    browser.wait_for("<b>mail 2</b>")
