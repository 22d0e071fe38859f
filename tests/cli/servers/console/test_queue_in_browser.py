"""The page of a queue in a real browser, against real brokers."""

import json
import subprocess
import sys

import pytest

from partitions.clients.kafka.sockets import run
from partitions.protocol.records import Record
from tests.cli.servers.console.dev_cluster import OPEN, client  # noqa: F401
from tests.cli.servers.console.subjects import busy_queue, write
from tests.kits.browser import ENTER
from tests.kits.clients.admin import dead_letter

pytestmark = [pytest.mark.guard, pytest.mark.live]


def test_dead_letters_are_replayed_and_one_stays_with_its_reason(dev, browser, client):  # noqa: F811
    def replay():
        browser.click("#list .risky")
        browser.wait_for("where it came from: mails", OPEN)
        browser.press(*"mails", ENTER)

    run(run(busy_queue(client, "mails", Record(value=b"bounced"))).close())
    run(
        write(
            client, "dlq.mails", dead_letter(b"nowhere", b"stray"), dead_letter(b"mails", b"late")
        )
    )
    browser.open(f"{dev.url}/queues")
    browser.wait_for("mails", "#list")
    browser.click("tr[data-key=mails] a")
    browser.wait_for("bounced", "#list")
    replay()
    browser.wait_for("2 dead letters are in mails again. The dead letter at offset 1")
    values = "return [...document.querySelectorAll('#list .record-value')].map((x) => x.innerText)"
    assert browser.script(values) == ["stray"]
    replay()
    browser.wait_for("original topic nowhere is deleted", f"{OPEN} .refusal")
    words = ["queue", "dead-letters", "mails", "-o", "json", "-b", dev.ready["bootstrap"]]
    listed = subprocess.check_output([sys.executable, "-m", "cli.main", *words])
    assert json.loads(listed)["value"] == "stray"
