"""In a real browser, a page acts on what it has shown, and says when that is out of date."""

import json
from contextlib import closing
from typing import NamedTuple
from urllib.request import urlopen

import pytest

import metadata.blocking
from partitions.clients.kafka import Address, Client, TopicPartition, offsets, topics
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin import delays
from partitions.protocol.records import Record
from raftlog import free_ports
from tests.cli.servers.console.subjects import begin_transaction, write
from tests.kits.browser import ENTER, PATIENCE_S
from tests.kits.cli.console_process import get, serving
from tests.kits.live.sasl_broker import sasl_broker

pytestmark = [pytest.mark.guard, pytest.mark.live]

OPEN = "dialog[open]"
NOON_MS = 1_780_315_200_000  # 2026-06-01 12:00 UTC, and 08:00 in New York
BAD_GATEWAY = """
const real = fetch, how = {status: 502, headers: {"Content-Type": "text/html"}};
window.fetch = async () => new Response("<h1>nginx</h1>", how);
window.mend = () => (window.fetch = real);
"""
SUBMIT_AGAIN = """
const real = fetch, keep = Storage.prototype.setItem;
const form = document.querySelector("dialog[open] form");
sessionStorage.posts = 0;
window.fetch = (to, how) => (how.method === "POST" && sessionStorage.posts++, real(to, how));
Storage.prototype.setItem = function (...given) {
  keep.apply(this, given);
  form.requestSubmit();
};
"""
"""Submits the open form again when its response has come, before the next page is there."""


class OneBroker(NamedTuple):
    url: str
    client: Client
    store: str

    def data(self, path):
        return json.loads(get(f"{self.url}{path}&format=json")[1])


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    store = f"127.0.0.1:{free_ports.pick(1)[0]}"
    settings = [f"store.listener={store}", "store.secret=sesame"]
    settings += [f"{x}.num.partitions=1" for x in ("offsets.topic", "transaction.state.log")]
    settings += ["transaction.state.log.replication.factor=1"]
    with sasl_broker(tmp_path_factory.mktemp("broker"), *settings) as broker:
        address = Address("127.0.0.1", int(broker.open.rpartition(":")[2]))
        with (
            serving("-b", broker.open) as url,
            closing(Client(Sockets("tests"), [address], timeout_s=PATIENCE_S)) as client,
        ):
            yield OneBroker(url, client, store)


def value(browser, selector):
    return browser.script("return document.querySelector(arguments[0]).value", selector)


def test_a_reset_is_that_of_the_dry_run(site, browser):
    place = TopicPartition("invoices", 0)
    run(topics.create(site.client, "invoices", 1, 1))
    run(write(site.client, "invoices", *[b"old"] * 10))
    run(offsets.commit(site.client, "billing", {place: 1}))
    browser.open(f"{site.url}/groups/billing/reset?to=earliest")
    browser.click("#query option[value=latest]")
    browser.wait_for("The form has changed")
    assert "Reset offsets" not in browser.text("main").partition("The form has changed")[2]
    browser.click("#query button")
    browser.wait_for("skip 9", "#preview")
    browser.click("#preview [data-opens]")
    browser.wait_for("Reset the offsets of billing", OPEN)
    run(write(site.client, "invoices", b"new"))
    browser.press(*"billing", ENTER)
    browser.wait_for("The offsets of billing are reset.")
    assert run(offsets.committed(site.client, "billing"))[place].offset == 10


def test_a_form_is_sent_once_and_forgets_what_was_cancelled(site, browser):
    run(topics.create(site.client, "mails", 1, 1))
    run(delays.create(site.client, "mails", "delay.mails", {}, False))
    browser.open(f"{site.url}/topics/mails/delayed")
    browser.click(".heading .primary")
    browser.type(f"{OPEN} [name=key]", "a mistake")
    browser.click(f"{OPEN} [data-closes]")
    browser.until(lambda: value(browser, "dialog [name=key]") == "", "an empty form")
    browser.click(".heading .primary")
    browser.type(f"{OPEN} [name=value]", "later")
    browser.type(f"{OPEN} [name=headers]", "deliver-after=1h ")
    browser.script(SUBMIT_AGAIN)
    browser.click(f"{OPEN} .primary")
    browser.wait_for("due in 1 h", "#toast")
    assert browser.script("return sessionStorage.posts") == "1"
    browser.click("#waiting .risky")
    browser.wait_for("offset 0 in partition 0 of delay.mails", OPEN)


def test_a_typed_time_is_in_the_zone_that_the_page_shows(site, browser):
    run(topics.create(site.client, "clock", 1, 1))
    hours = [Record(-1, NOON_MS + n * 3_600_000, None, b"v") for n in range(-4, 1)]
    run(write(site.client, "clock", *hours))
    browser.in_zone("America/New_York")
    browser.open(f"{site.url}/topics/clock/records?start=oldest&until=2026-06-01+10:00")
    assert value(browser, "[name=until]") == "2026-06-01 06:00:00"
    browser.type("[name=until]", f"2026-06-01 07:30{ENTER}")
    browser.wait_for("4", "#count")
    browser.click("#zone-switch")
    browser.wait_for("Times are in UTC")
    assert (value(browser, "[name=until]"), browser.text("#count")) == ("2026-06-01 11:30:00", "4")
    browser.click("#zone-switch")
    browser.wait_for("New_York")
    browser.type("[name=until]", f"2026-06-01T08:30 (UTC){ENTER}")
    browser.wait_for("1", "#count")


def test_a_tail_outlasts_a_proxy_and_says_that_it_is_cut(site, browser):
    run(topics.create(site.client, "ticks", 1, 1))
    browser.open(f"{site.url}/topics/ticks/records?start=live&q=needle&limit=200")
    browser.script(BAD_GATEWAY)
    browser.wait_for("status 502. Trying again.", "#search-trouble")
    browser.wait_for("status 502. What is below is out of date.", "#trouble")
    browser.click(".heading .primary")
    browser.click(f"{OPEN} .primary")
    browser.wait_for("status 502. It may still have been done", f"{OPEN} .refusal")
    browser.script("mend()")
    run(write(site.client, "ticks", *[b"needle", b"hay"] * 510))
    browser.wait_for("510", "#count")
    assert browser.text("#cut") == "Only the newest 500 are listed."
    with urlopen(browser.script("return document.getElementById('download-all').href")) as file:
        assert len(file.readlines()) == 510


def test_a_page_that_now_needs_a_login_asks_for_it(site, browser):
    browser.open(f"{site.url}/store")
    browser.type("[name=secret]", f"sesame{ENTER}")
    browser.wait_for("no keys yet")
    with metadata.blocking.connect(site.store, secret="sesame", timeout=PATIENCE_S) as store:
        store.add_user("root", "a password")
        store.add_role("root")
        store.grant_role("root", "root")
        store.enable_auth()
    browser.wait_for("Log in to the store")


def test_a_group_leads_to_its_transaction_and_a_later_one_is_not_aborted(site, browser):
    run(topics.create(site.client, "orders", 1, 1))
    run(offsets.commit(site.client, "shipping", {TopicPartition("orders", 0): 0}))
    run(begin_transaction(site.client, "till", "orders"))
    browser.open(f"{site.url}/groups/shipping")
    browser.wait_for("holds back partition 0 of orders")
    browser.click(".notice a")
    browser.click("#list .risky")
    browser.wait_for("Abort the open transaction of till", OPEN)
    run(begin_transaction(site.client, "till", "orders"))
    browser.press(*"till", ENTER)
    browser.wait_for("has already ended", f"{OPEN} .refusal")
    assert site.data("/transactions?q=orders")["transactions"]["rows"][0]["state"] == "Ongoing"
