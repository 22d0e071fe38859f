"""Topics, records and groups in a real browser, against three real brokers."""

import json
import re
import sys
from contextlib import contextmanager
from urllib.request import urlopen

import pytest

import metadata.blocking
from cli.servers.console.routes import url
from partitions.clients.kafka import TopicPartition, offsets, records, topics
from partitions.clients.kafka.sockets import run
from partitions.protocol.records import Codec, Record, build_batch
from raftlog import free_ports
from tests.cli.servers.console.dev_cluster import OPEN, client
from tests.cli.servers.console.subjects import MARKUP, begin_transaction, busy_queue, join, write
from tests.kits.browser import ENTER, PATIENCE_S, TAB
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.server_process import server_process

__all__ = ["client"]

pytestmark = [pytest.mark.soak, pytest.mark.live]


def rows(browser):
    return browser.script("return document.querySelectorAll('#records > tr').length")


def test_a_topic_is_created_and_a_record_sent_found_and_deleted(dev, browser, client):
    browser.open(f"{dev.url}/topics")
    browser.click(".heading [data-opens]")
    browser.press(*"no good", ENTER)
    browser.wait_for("INVALID_TOPIC", f"{OPEN} .refusal")
    browser.type(f"{OPEN} [name=name]", "orders")
    browser.press(TAB, "3", ENTER)
    browser.wait_for("Topic orders is created.")
    browser.wait_for("in sync", "table")

    browser.click(".heading .primary")
    browser.type(f"{OPEN} [name=key]", "customer-7")
    browser.type(f"{OPEN} [name=value]", '{"needle":true}')
    browser.click(f"{OPEN} .primary")
    browser.wait_for("customer-7", "#records")
    for number in range(3):
        run(write(client, "orders", *[b"hay"] * 100, partition=number))

    def knows_all_records():
        with urlopen(f"{dev.url}/topics/orders/records?format=json") as reply:
            return json.load(reply)["offsets"] == 301

    browser.until(knows_all_records, "the console's cached offsets to expire")
    browser.type("#query [name=q]", f"NEEDLE{ENTER}")
    browser.wait_for("301 of 301 offsets searched", "#search[data-state=done] #status")
    assert rows(browser) == 1
    browser.click("#records summary")
    browser.wait_for('"needle": true', "#records pre")
    box = "return document.querySelector(arguments[0]).getBoundingClientRect().toJSON()"
    opened, table = browser.script(box, "#records pre"), browser.script(box, "#records")
    assert 0 < opened["left"] - table["left"] < 30 and 0 < table["right"] - opened["right"] < 30
    with urlopen(browser.script("return document.getElementById('download-shown').href")) as file:
        assert [json.loads(line)["key"] for line in file] == ["customer-7"]

    browser.click(".heading .risky")
    browser.press(*"order", ENTER)
    browser.wait_for("Nothing was changed", f"{OPEN} .refusal")
    browser.press("s", ENTER)
    browser.wait_for("Topic orders is deleted.")


def test_the_live_tail_stops_and_goes_on_without_a_gap(dev, browser, client):
    run(topics.create(client, "ticks", 1, 3))
    run(write(client, "ticks", b"before"))
    browser.open(f"{dev.url}/topics/ticks/records?start=live")
    browser.wait_for("Waiting for new records")
    browser.script(
        "const real = fetch; window.unmarked = [];"
        "window.fetch = (to, how) => (how.headers?.['X-Live'] || unmarked.push(to), real(to, how))"
    )
    run(write(client, "ticks", b"one"))
    browser.wait_for("one", "#records")
    browser.click("#toggle")
    browser.wait_for("Continue", "#toggle")
    run(write(client, "ticks", b"two", b"three"))
    browser.click("#toggle")
    browser.wait_for("three", "#records")
    order = "return [...document.getElementById('records').rows].map((row) => row.dataset.offset)"
    assert browser.script(order) == ["3", "2", "1"]
    assert browser.script("return unmarked") == [], "they would keep a session from ending"


def test_a_search_of_many_steps_finds_the_last_record(dev, browser, client):
    """More than a step may fetch lies before it."""
    run(topics.create(client, "hay", 1, 1))
    for _ in range(80):
        run(write(client, "hay", bytes(900_000)))
    run(write(client, "hay", b"a needle"))
    with urlopen(f"{dev.url}/topics/hay/records?start=oldest&q=needle&format=json") as reply:
        assert json.load(reply)["offsets_left"] > 0
    browser.open(f"{dev.url}/topics/hay/records?start=oldest&q=needle")
    browser.wait_for("81 of 81 offsets searched", "#status")
    assert rows(browser) == 1 and "a needle" in browser.text("#records")


def test_a_record_of_ten_megabytes_is_cut_and_downloaded(dev, browser, client):
    run(topics.create(client, "large", 1, 3))
    value = b"0123456789" * 10**6
    now_ms = client.network.wall_ms()
    batch = build_batch([Record(value=value)], base_timestamp=now_ms, codec=Codec.ZSTD)
    run(records.produce(client, TopicPartition("large", 0), bytes(batch)))
    browser.open(f"{dev.url}/topics/large/records")
    browser.click("#records .offset a")
    browser.wait_for("Only its beginning is shown")
    assert len(browser.text()) < 200_000
    with urlopen(browser.script("return document.querySelector('#value a.right').href")) as file:
        assert file.read() == value


def test_lag_falls_while_the_page_is_open_and_is_reset(dev, browser, client):
    place = TopicPartition("invoices", 0)
    run(topics.create(client, "invoices", 1, 3))
    run(write(client, "invoices", *[b"v"] * 900))
    run(offsets.commit(client, "billing", {place: 0}))
    browser.open(f"{dev.url}/groups/billing")
    browser.script("window.isSamePage = true")
    for offset in (0, 600, 900):
        run(offsets.commit(client, "billing", {place: offset}))
        lag = str(900 - offset)
        browser.until(lambda lag=lag: browser.text("#lag strong") == lag, f"a lag of {lag}")
    browser.wait_for("lag 0", ".plot .key")
    assert browser.script("return window.isSamePage")

    browser.click(".tabs a:last-child")
    browser.click("#query button")
    browser.wait_for("900 offsets again", "#preview")
    browser.click("#preview [data-opens]")
    browser.press(*"billing", ENTER)
    browser.wait_for("The offsets of billing are reset.")
    browser.wait_for("900", "#lag")


def test_markup_in_every_field_is_text_and_fits_a_narrow_screen(dev, browser, client):
    data = MARKUP.encode()
    record = Record(key=data, value=data, headers=((MARKUP, data),))
    run(topics.create(client, "marked", 1, 3))
    run(write(client, "marked", record, json.dumps({MARKUP: MARKUP}).encode()))
    run(join(client, MARKUP, {"marked": [0], MARKUP: [0]}, MARKUP))
    run(begin_transaction(client, MARKUP, "marked"))
    run(run(busy_queue(client, "tasks", record)).close())
    for page, field in [("users", "name"), ("quotas", "client_id")]:
        browser.open(f"{dev.url}/{page}")
        browser.click(".heading [data-opens]")
        browser.type(f"{OPEN} [name={field}]", MARKUP)
        browser.type(f"{OPEN} [required]:not([name=name])", f"1000000{ENTER}")
        browser.wait_for(MARKUP, "table")
    group, listed = url("/groups/{}", MARKUP), "/topics/marked/records"
    browser.look(width=390, dark=True)
    for path in [
        *(url(listed, q=MARKUP), f"{listed}/0/0", f"{listed}/0/1", "/groups", group),
        *(f"{group}/members", f"{group}/reset", "/transactions", "/queues/tasks", "/users"),
        *("/quotas", url("/topics/{}", MARKUP), url("/clients", q="evil")),
    ]:
        browser.open(dev.url + path)
        browser.wait_for("<img src=x id=evil>", "main")
        assert browser.script("return [typeof evil, document.images.length]") == ["undefined", 1]
        assert browser.script("return document.documentElement.scrollWidth <= innerWidth"), path


OFF_SCREEN = """
return [...document.querySelectorAll('tbody > tr > *')]
    .filter(cell => cell.getBoundingClientRect().right > innerWidth).map(cell => cell.innerText);
"""


def test_no_column_is_off_the_screen_of_a_phone(dev, browser, client):
    name = "payments.authorizations.europe-west.settled-with-the-acquirer.v2"
    run(topics.create(client, name, 1, 3))
    run(write(client, name, b"one"))
    run(join(client, "settlers", {name: [0]}))
    browser.look(width=360)
    for path, column in [
        *[("/", "Disk"), ("/topics", "Size"), (f"/topics/{name}", "Size"), ("/brokers/1", "Size")],
        *[("/groups", "Lag"), ("/groups/settlers", "Lag"), ("/clients", "In/s")],
    ]:
        browser.open(dev.url + path)
        cell = f'td[data-label="{column}"]'
        browser.until(lambda cell=cell: browser.text(cell), f"{column} in {path}")
        assert browser.script(OFF_SCREEN) == [], path
    browser.script("document.querySelector('tbody').replaceChildren()")
    browser.until(lambda: browser.text(cell), "labels in the rows of an update")


def test_the_brokers_store_is_found_and_asks_for_its_secret(browser, tmp_path):
    address, port = [f"127.0.0.1:{each}" for each in free_ports.pick(2)]
    with (
        sasl_broker(tmp_path, f"store.listener={address}", "store.secret=sesame") as broker,
        console_for(broker.open, port) as console,
    ):
        with metadata.blocking.connect(address, secret="sesame", timeout=120) as store:
            store.put(MARKUP.encode() + b"/\xff", MARKUP)
        browser.open(f"{console}/store")
        browser.type("[name=secret]", f"sesame{ENTER}")
        browser.click("#list tbody th a")
        browser.wait_for(MARKUP, "#list pre")
        assert browser.text("h1") == MARKUP + r"/\xff"


@contextmanager
def console_for(bootstrap, listen):
    words = [sys.executable, "-m", "cli.main", "console", "-b", bootstrap, "--listen", listen]
    with server_process(words, re.escape(listen), PATIENCE_S):
        yield f"http://{listen}"
