"""In a real browser, a page claims only what it has seen, and a dialog names its consequence.

Every console here is behind a proxy, with a base path.
"""

import json
import re
import subprocess
import sys
from contextlib import closing, contextmanager
from typing import NamedTuple

import pytest

import metadata.blocking
from cli.servers.console import sessions
from metadata.cluster.acls import AclOperation, AclResourceType
from partitions.clients.kafka import Address, Client, TopicPartition, offsets, topics
from partitions.clients.kafka.groups.share_consumer import ACCEPT, ShareConsumer
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin import delays
from partitions.clients.tools.security import acls, quotas, users
from partitions.protocol.records import Record
from raftlog import free_ports
from tests.cli.servers.console.dev_cluster import OPEN
from tests.cli.servers.console.kit import SMALL, allow
from tests.cli.servers.console.proxy import proxy_for
from tests.cli.servers.console.subjects import empty_queue, join, write
from tests.kits.browser import ENTER, PATIENCE_S
from tests.kits.cli.console_process import get
from tests.kits.clients.admin import dead_letter
from tests.kits.clients.registry_client import Prepared, prepared
from tests.kits.live.cluster import ROOT
from tests.kits.live.sasl_broker import SaslBroker, sasl_broker
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.guard, pytest.mark.live]

OFFLINE = """
const real = fetch;
window.fetch = () => Promise.reject(new TypeError("offline"));
window.goOnline = () => (window.fetch = real);
"""
WITH_CLOCK = """
import pathlib, sys
from cli.main import run_process
from cli.servers.console.site import Site
ahead, real = pathlib.Path(sys.argv.pop(1)), Site.now_s
Site.now_s = lambda site: real(site) + float(ahead.read_text() or 0)
sys.exit(run_process())
"""
"""Runs a console whose sessions' clock is ahead by the seconds in a file."""
LATER = (("deliver-after", b"1h"),)
NOON_MS = 1_780_315_200_000  # 2026-06-01 12:00 UTC


class Scene(NamedTuple):
    url: str
    client: Client
    broker: SaslBroker
    registry: Prepared
    store: str
    admin: str

    def topic(self, name, *values, **settings):
        run(topics.create(self.client, name, 1, 1, settings))
        if values:
            run(write(self.client, name, *values))

    def wait_for_offsets(self, topic, count):
        """The console caches offsets for a moment."""
        address = f"{self.url}/topics/{topic}/records?format=json&limit=1"
        wait_for(lambda: json.loads(get(address)[1])["offsets"] == count, PATIENCE_S, "offsets")


@contextmanager
def console(folder, port, *options):
    """Its own address."""
    (clock := folder / "clock").write_text("0")
    words = ["console", "--listen", str(port), "--base-path", "/kafka", *options]
    words += ["-X", "client.id=quorate-console"]
    process = subprocess.Popen([sys.executable, "-c", WITH_CLOCK, clock, *words], cwd=ROOT)
    url = f"http://127.0.0.1:{port}/kafka"

    def serves():
        assert process.poll() is None
        try:
            return get(f"{url}/login")[0] == 200
        except OSError:
            return False

    try:
        wait_for(serves, PATIENCE_S, "the console")
        yield url
    finally:
        process.kill()
        process.wait(PATIENCE_S)


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    port, *ports = free_ports.pick(3)
    store, admin = [f"127.0.0.1:{each}" for each in ports]
    settings = [f"store.listener={store}", "store.secret=sesame", f"admin.listener={admin}"]
    settings += [f"{name}={value}" for name, value in SMALL.items()]
    settings += ["share.coordinator.state.topic.replication.factor=1"]
    settings += ["group.initial.rebalance.delay.ms=0", "sasl.enabled.mechanisms=SCRAM-SHA-256"]
    settings += [f"authorizer.class.name={acls.STANDARD}", "super.users=User:ANONYMOUS"]
    folder = tmp_path_factory.mktemp("broker")
    with sasl_broker(folder, *settings) as broker, prepared() as registry:
        address = Address("127.0.0.1", int(broker.open.rpartition(":")[2]))
        with (
            console(folder, port, "-b", broker.open, "--schema-registry", registry.url) as own,
            proxy_for(own) as url,
            closing(Client(Sockets("tests"), [address], timeout_s=PATIENCE_S)) as client,
        ):
            yield Scene(url, client, broker, registry, store, admin)


def fill(browser, opener, **fields):
    """Open a dialog, fill it in, and submit it."""
    browser.click(opener)
    for name, text in fields.items():
        if name in ("resource", "permission"):
            browser.click(f"{OPEN} [name={name}] [value={text}]")
        elif text is True:
            browser.click(f"{OPEN} [name={name}]")
        else:
            browser.type(f"{OPEN} [name={name}]", text)
    browser.click(f"{OPEN} .actions button")


def refusal(browser, text):
    browser.wait_for(text, f"{OPEN} .refusal")
    browser.click(f"{OPEN} [data-closes]")


def values_of(browser, selector):
    script = "return [...document.querySelectorAll(arguments[0])].map((x) => x.value)"
    return browser.script(script, selector)


# --- "not found", counts and "done"


def test_a_tail_names_the_offsets_that_were_deleted_while_it_was_offline(scene, browser):
    scene.topic("ticks")
    browser.open(f"{scene.url}/topics/ticks/records?start=live&q=needle")
    browser.script(OFFLINE)
    browser.wait_for("does not respond", "#search-trouble")
    run(write(scene.client, "ticks", *[b"needle"] * 50))
    run(topics.trim(scene.client, {TopicPartition("ticks", 0): 50}))
    run(write(scene.client, "ticks", *[b"needle"] * 10))
    browser.script("goOnline()")
    browser.wait_for("10 found", "#search")
    browser.wait_for("50 offsets that this tail had not read: offsets 0 to 49 of", "#deleted")


def test_a_search_has_a_total_and_does_not_count_deleted_offsets_as_searched(scene, browser):
    scene.topic("hay", *[b"needle", b"hay"] * 100)
    browser.open(f"{scene.url}/topics/hay/records?start=oldest&q=needle&limit=20")
    browser.wait_for("20 found on this page", "#search")
    browser.click("[rel=next]")
    browser.wait_for("79 of 200 offsets searched, 40 found so far", "#status")
    run(topics.trim(scene.client, {TopicPartition("hay", 0): 180}))
    scene.wait_for_offsets("hay", 20)
    browser.click("[rel=next]")
    browser.wait_for("99 of 200 offsets searched, 50 found in all", "#status")
    assert "offsets 79 to 179 of partition 0" in browser.text("#deleted")


def test_field_takes_several_conditions(scene, browser):
    orders = [{"to": {"country": x}, "total": n} for x in ("DE", "FR") for n in (498, 499, 500)]
    scene.topic("orders", *[json.dumps(each).encode() for each in orders])
    browser.open(f"{scene.url}/topics/orders/records")
    browser.type("[name=field]", f"to.country=DE total>=499{ENTER}")
    browser.wait_for("2 found in all", "#status")
    browser.script("window.isFormerPage = true")
    browser.click("#query .primary")
    browser.until(lambda: not browser.script("return window.isFormerPage"), "the next page")
    browser.wait_for("2 found in all", "#status")
    assert values_of(browser, "[name=field]") == ["to.country=DE", "total>=499"]


def test_a_waiting_record_is_found_by_its_key_and_marked_once_it_is_cancelled(scene, browser):
    def find(key):
        browser.open(f"{scene.url}/topics/mails/delayed")
        browser.type(".search [name=key]", key + ENTER)
        browser.wait_for("with this key", "#waiting")
        return browser.text("#waiting")

    scene.topic("mails")
    run(delays.create(scene.client, "mails", "delay.mails", {}, False))
    java = Record(key=(42).to_bytes(8), value=b"from Java", headers=LATER)
    run(write(scene.client, "delay.mails", java))
    scene.registry.add("mails-key", 8, '"string"')
    browser.open(f"{scene.url}/topics/mails/delayed")
    fill(browser, ".heading .primary", key="12345", value="in Avro", headers="deliver-after=1h")
    browser.wait_for("The key has the Avro schema 8", "#toast")
    browser.open(f"{scene.url}/topics/mails/records")
    browser.click(".heading .risky")
    browser.wait_for("2 delayed records in delay.mails will never arrive", OPEN)
    assert "as text or int32 or int64 or JSON of its schema" in find("7")
    assert "in Avro" in find("12345")
    assert "from Java" in find("42")
    fill(browser, "#waiting .risky", confirm="0")
    browser.wait_for("is cancelled", "#toast")
    browser.open(f"{scene.url}/topics/delay.mails/records")
    assert "cancelled" in browser.text("[data-offset='0']")
    assert "cancelled" not in browser.text("[data-offset='1']")


def test_forms_for_access_say_what_they_have_not_done(scene, browser):
    browser.open(f"{scene.url}/rules?user=carol")
    fill(browser, ".heading .primary", principal="User:carol,User:alice", name="orders")
    refusal(browser, "several names")
    for outcome in ("is added", "already exists"):
        fill(browser, ".heading .primary", permission="deny", name="orders")
        browser.wait_for(outcome, "#toast")
        assert browser.script("return location.search") == "?user=carol"
    fill(browser, "#list .risky", confirm="User:carol")
    browser.wait_for("is deleted", "#toast")
    assert browser.script("return location.search") == "?user=carol"

    browser.open(f"{scene.url}/users")
    fill(browser, ".heading .primary", name="everybody", password="secret")
    refusal(browser, "means all users")
    fill(browser, ".heading .primary", name="User:dave", password="secret")
    browser.wait_for("User dave is created", "#toast")

    browser.open(f"{scene.url}/quotas")
    fill(browser, ".heading .primary", user="*", limit="1MB/s")
    refusal(browser, "no wildcard")
    fill(browser, ".heading .primary", user="User:carol,User:alice", limit="1MB/s")
    refusal(browser, "several names")
    for outcome in ("is now 1MB/s", "already was 1MB/s"):
        fill(browser, ".heading .primary", user="User:dave", limit="1MB/s")
        browser.wait_for(outcome, "#toast")
    browser.click("#list .risky")
    dave = quotas.QuotaOwner("dave", None, None)
    assert run(quotas.describe(scene.client, dave))
    run(quotas.alter(scene.client, dave, {"producer_byte_rate": None}, False))
    browser.type(f"{OPEN} [name=confirm]", f"producer_byte_rate{ENTER}")
    refusal(browser, "does not exist")


# --- dialogs


def test_a_reset_names_its_time_and_the_skipped_records(scene, browser):
    scene.topic("invoices", *[Record(-1, NOON_MS + n * 60_000, None, b"v") for n in range(10)])
    run(offsets.commit(scene.client, "billing", {TopicPartition("invoices", 0): 1}))
    browser.in_zone("UTC")
    browser.open(f"{scene.url}/groups/billing/reset?to=time&at=2026-06-01+12:07")
    browser.click("#preview .risky")
    browser.wait_for("to 2026-06-01 12:07:00 UTC", OPEN)
    assert "skip 6" in browser.text(OPEN)
    browser.press(*"billing", ENTER)
    browser.wait_for("are reset", "#toast")
    browser.click(".heading .risky")
    browser.wait_for("skip 3 unread offsets", OPEN)


def test_the_dialogs_of_a_queue_count_the_jobs_that_run_again(scene, browser):
    async def finish_three():
        worker, done = ShareConsumer(scene.client, "jobs", "w", "jobs", lambda error: None), 0
        for _ in range(int(PATIENCE_S)):
            for message in await worker.fetch(1, 1) if done < 3 else ():
                assert await worker.acknowledge(message, ACCEPT) is None
                done += 1
        await worker.close()

    run(empty_queue(scene.client, "jobs"))
    for _ in range(5):
        run(write(scene.client, "jobs", b"job"))
    run(finish_three())
    browser.open(f"{scene.url}/groups/jobs")
    browser.click(".heading .risky")
    browser.wait_for("They run up to 3 finished jobs again.", OPEN)

    run(write(scene.client, "dlq.jobs", *[dead_letter(b"jobs", b"bad")] * 60))
    browser.open(f"{scene.url}/queues/jobs")
    browser.wait_for("60", "#counts .bad")
    browser.click("#list .risky")
    browser.wait_for("This replays 60 dead letters", OPEN)
    assert "Replaying" not in browser.text(OPEN)
    browser.script(
        "const real = fetch, held = new Promise((go) => (window.release = go));"
        "window.fetch = async (to, how) => (how.method && (await held), real(to, how))"
    )
    browser.press(*"jobs", ENTER)
    browser.wait_for("Replaying", OPEN)
    browser.script("release()")
    browser.wait_for("60 dead letters are in jobs again", "#toast")


def test_a_tombstone_is_named_and_a_key_keeps_its_spaces(scene, browser):
    scene.topic("users", Record(key=b"a  b ", value=b"1"), **{"cleanup.policy": "compact"})
    browser.open(f"{scene.url}/topics/users/records")
    assert browser.text("#records .record-key") == "“a  b ”"
    fill(browser, ".heading .primary", key="ann", value="1", tombstone=True)
    refusal(browser, "a tombstone has no value")
    fill(browser, ".heading .primary", key="ann", tombstone=True)
    browser.wait_for("The tombstone is at offset 1", "#toast")
    fill(browser, ".heading [data-opens]:not(.primary, .risky)")
    refusal(browser, "users is compacted")


# --- the cost of an open page


def test_the_page_of_an_idle_queue_reads_its_messages_once(scene, browser):
    def fetched():
        text = get(f"http://{scene.admin}/metrics")[1]
        return sum(map(float, re.findall(r'_bytes_out_total{topic="[^"]*idle"} (\S+)', text)))

    def wait_for_updates(count):
        browser.script("performance.clearResourceTimings()")
        updates = "return performance.getEntriesByName(location.href, 'resource').length"
        browser.until(lambda: browser.script(updates) >= count, "updates of the page")

    run(empty_queue(scene.client, "idle"))
    for _ in range(4):
        run(write(scene.client, "idle", *[bytes(500)] * 1000))
    run(write(scene.client, "dlq.idle", dead_letter(b"idle", bytes(500_000))))
    browser.open(f"{scene.url}/queues/idle")
    browser.wait_for("4,000", "#counts")
    once = fetched()
    wait_for_updates(2)
    assert fetched() == once > 2_000_000
    run(write(scene.client, "idle", b"one more"))
    browser.wait_for("4,001", "#counts")
    assert 0 < fetched() - once < 1000
    browser.open(f"{scene.url}/clients")
    browser.wait_for("quorate-console", "#list")
    # The name of the software, which may stand below a client id, is that of all commands.
    ids = "return [...document.querySelectorAll('#list tbody th bdi')].map((x) => x.textContent)"
    assert set(browser.script(ids)) - {"tests"} == {"quorate-console"}


# --- the store


def test_the_store_keeps_the_prefix_and_leads_to_a_deleted_key(scene, browser):
    with metadata.blocking.connect(scene.store, secret="sesame", timeout=PATIENCE_S) as store:
        store.put("flags/old", "its last value")
        store.delete("flags/old")
    browser.open(f"{scene.url}/store?prefix=flags/old")
    browser.type("[name=secret]", f"sesame{ENTER}")
    browser.click("#history a")
    browser.wait_for("was deleted at revision", "#list")
    browser.click("#list .button")
    browser.wait_for("its last value", "#list")
    browser.type("[name=revision]", f"1000000{ENTER}")
    browser.wait_for("has not reached this revision", "#list")
    assert values_of(browser, "[name=revision]") == ["1000000"]


# --- sessions


def test_a_session_with_a_token_logs_out_and_its_form_outlasts_a_restart(scene, browser, tmp_path):
    token, (port,) = "a-token-of-some-length", free_ports.pick(1)
    (tmp_path / "token").write_text(token)
    options = ("-b", scene.broker.open, "--token-file", str(tmp_path / "token"))
    with proxy_for(f"http://127.0.0.1:{port}/kafka") as url:
        with console(tmp_path, port, *options):
            browser.open(f"{url}/login/link?token={token}")
            browser.click(".user button")
            browser.wait_for("You are logged out", "#toast")
            browser.open(f"{url}/topics")
            browser.type("[name=password]", f"a guess{ENTER}")
            browser.wait_for("This token is wrong", ".refusal")
        with console(tmp_path, port, *options):
            browser.type("[name=password]", f" {token} {ENTER}")
            browser.wait_for("Topics", "h1")


def test_a_user_sees_no_hidden_name_and_an_idle_session_ends(scene, browser, tmp_path):
    def log_in():
        browser.type("[name=name]", "alice ")
        browser.type("[name=password]", f"hers{ENTER}")

    client = scene.client
    scene.topic("public")
    scene.topic("salaries")
    run(join(client, "payroll", {"public": [0], "salaries": [0]}))
    run(users.set_password(client, "alice", {"SCRAM-SHA-256": 4096}, "hers"))
    run(allow(client, "alice", AclOperation.ALL, AclResourceType.TOPIC, "public"))
    run(allow(client, "alice", AclOperation.DESCRIBE, AclResourceType.GROUP, "payroll"))
    options = ("-b", scene.broker.closed, "-X", "security.protocol=SASL_PLAINTEXT")
    with console(tmp_path, *free_ports.pick(1), *options) as own, proxy_for(own) as url:
        browser.open(f"{url}/groups/payroll/members")
        log_in()
        browser.wait_for("(hidden)", "#list")
        assert "public" in browser.text() and "salaries" not in browser.text()
        browser.open(f"{url}/queues")
        browser.wait_for("groups named like the topics public", "#list")

        browser.open(f"{url}/topics/public")
        (tmp_path / "clock").write_text(str(sessions.IDLE_S + 1))
        browser.wait_for("Your session has ended", "#ended")
        log_in()
        browser.wait_for("public", "h1")
        fill(browser, ".heading .primary", value="after the second login")
        browser.wait_for("after the second login", "#records")
