"""The console of `quorate dev` in Chromium: failures of brokers, logins and foreign pages."""

import os
import signal
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from partitions.clients.kafka import topics
from partitions.clients.kafka.sockets import run
from partitions.clients.tools.security import users
from raftlog import system
from tests.cli.servers.console.dev_cluster import client_of, settings_of
from tests.cli.servers.console.kit import produce, running_dev
from tests.kits.browser import ENTER, PATIENCE_S, TAB

pytestmark = [pytest.mark.soak, pytest.mark.live]
LEADER = """return document.querySelector('[data-key="failover-0"]')?.dataset.leader"""


def press(browser, command: str, broker: int | str) -> None:
    browser.click(f'[aria-label="{command} broker {broker}"]')


def test_the_leader_moves_when_its_broker_is_killed_or_paused(dev, browser) -> None:
    with client_of(dev) as client:
        run(topics.create(client, "failover", 3, 3))
    browser.open(f"{dev.url}/consensus")
    browser.script("window.isSamePage = true")
    for stop, start in (("Kill", "Start"), ("Pause", "Resume")):
        browser.wait_for("Healthy", "#pulse")
        former = browser.until(lambda: browser.script(LEADER), "a leader")
        press(browser, stop, former)
        browser.until(lambda at=former: browser.script(LEADER) not in (None, "", at), "another")
        browser.wait_for(f"Broker {former} → broker", "#elections")
        browser.wait_for(f"Broker {former} is down; everything can still", "#story")
        assert (dev.ready["brokers"][int(former) - 1]["pid"] is None) == (stop == "Kill")
        press(browser, start, former)
    browser.wait_for("Healthy", "#pulse")
    before = dev.ready["brokers"][0]["pid"]
    press(browser, "Restart", 1)
    browser.until(lambda: dev.ready["brokers"][0]["pid"] not in (None, before), "a new process")
    browser.wait_for("Healthy", "#pulse")
    assert browser.script("return window.isSamePage")


def test_pages_say_that_all_is_down_and_come_back(dev, browser) -> None:
    browser.open(f"{dev.url}/consensus")
    for broker in (1, 2, 3):
        press(browser, "Pause", broker)
        browser.wait_for("Paused", f"#broker-{broker}")
    browser.wait_for("No broker responds", "#story")
    browser.open(f"{dev.url}/topics")
    browser.wait_for("No broker responds", "#error")
    for broker in dev.ready["brokers"]:
        os.kill(broker["pid"], signal.SIGCONT)
    browser.wait_for("Topics", "h1")
    browser.open(f"{dev.url}/consensus")
    for broker in (1, 2, 3):
        press(browser, "Resume", broker)
    browser.wait_for("Healthy", "#pulse")


def test_plots_follow_the_traffic_and_a_killed_console_comes_back(dev, browser) -> None:
    browser.open(dev.url)
    with client_of(dev) as client:
        run(topics.create(client, "traffic", 1, 3))

        def is_plotted() -> bool:
            run(produce(client, "traffic", 100))
            return "KiB/s" in browser.text(".plot .key") and " ms" in browser.text("#plots")

        browser.until(is_plotted, "throughput and latency")
    assert browser.script("return document.querySelectorAll('.plot svg').length") == 4
    parent = dev.cluster.dev_pid
    children = map(int, Path(f"/proc/{parent}/task/{parent}/children").read_text().split())
    (console,) = [pid for pid in children if "console" in system.describe(pid).arguments]
    os.kill(console, signal.SIGKILL)
    browser.until(lambda: dev.cluster.dev_log.read_text().count("console ended") == 1, "its end")
    browser.open(dev.url)
    browser.wait_for("Healthy", "#health")


def test_the_keyboard_and_a_narrow_screen(dev, browser) -> None:
    browser.look(dark=True, width=360)
    for path in ("/", "/consensus", "/none"):
        browser.open(dev.url + path)
        assert browser.script("return document.documentElement.scrollWidth") <= 360, path
        loaded = browser.script("return performance.getEntriesByType('resource').map(e => e.name)")
        assert loaded and all(name.startswith(dev.url) for name in loaded)
    browser.press(*[TAB] * 5, ENTER)
    browser.wait_for("Consensus", "h1")
    browser.press("/", *"<b>")
    browser.wait_for("No topic matches", "#picture")
    assert browser.script("return location.search") == "?q=%3Cb%3E"


OUT_OF_SIGHT = """
const range = document.createRange();
return [...document.querySelectorAll('.side nav a, .picture .row > a')].filter(link => {
    range.selectNodeContents(link.lastChild);
    const right = Math.min(link.getBoundingClientRect().right, innerWidth);
    return range.getBoundingClientRect().right > right + 1;
}).map(link => link.textContent);
"""


@pytest.mark.parametrize("width", [1280, 360])
def test_all_sections_and_partition_numbers_are_in_sight(dev, browser, width, tmp_path) -> None:
    name = "payments.authorizations.europe-west.settled-with-the-acquirer.v2"
    with client_of(dev) as client:
        run(topics.create(client, name, 2, 3, exist_ok=True))
    browser.look(width=width)
    browser.open(f"{dev.url}/consensus?q=payments")
    browser.wait_for("-1", "#picture")
    browser.screenshot(tmp_path / "consensus.png")
    assert browser.script(OUT_OF_SIGHT) == []


@contextmanager
def foreign_page(text: str):
    """Its address, on another port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n{text}".encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_a_foreign_page_or_name_achieves_nothing(dev, browser) -> None:
    browser.open(f"{dev.url}/consensus")
    token, before = browser.script("return document.querySelector('[name=token]').value"), dev.ready
    form = f'<form method="post" action="{dev.url}/consensus/brokers/1/kill">'
    with foreign_page(f'{form}<button name="token" value="{token}">Win</button></form>') as address:
        browser.open(address)
        browser.click("button")
        browser.wait_for("comes from another site")
    assert dev.ready == before
    with closing(HTTPConnection(dev.url.removeprefix("http://"), timeout=PATIENCE_S)) as connection:
        connection.request("GET", "/", headers={"Host": "other.example"})
        assert connection.getresponse().status == 421


def test_a_user_without_permissions(tmp_path, browser) -> None:
    def log_in(name: str, password: str) -> None:
        browser.type("[name=name]", name)
        browser.type("[name=password]", password + ENTER)

    name = "<i>eve"
    with running_dev(tmp_path, secure=True) as dev, client_of(dev, "admin") as admin:
        run(topics.create(admin, "salaries", 1, 3))
        run(users.set_password(admin, name, {"SCRAM-SHA-256": 4096}, "her password"))
        browser.open(f"{dev.url}/consensus")
        log_in(name, "a guess")
        browser.wait_for("do not accept this name and password", ".refusal")
        log_in(name, "her password")
        browser.wait_for("Consensus", "h1")
        browser.wait_for("Healthy", "#pulse")
        assert browser.text(".user bdi") == name and browser.script("return document.cookie") == ""
        assert "salaries" not in browser.text() and "Kill" not in browser.text()
        attempt = """const form = document.querySelector('.user form');
            const body = new URLSearchParams(new FormData(form));
            return fetch('/consensus/brokers/1/kill', {method: 'POST', body}).then(r => r.status)"""
        assert browser.script(attempt) == 403
        browser.open(f"{dev.url}/topics/salaries")
        browser.wait_for("Not allowed", "h1")
        logs = "".join(broker.log.read_text() for broker in dev.cluster.brokers.values())
        assert any(name in line and "salaries" in line for line in logs.splitlines()), "audit"

        browser.open(dev.url)
        run(users.remove(admin, name, {"SCRAM-SHA-256": 4096}))
        browser.wait_for("Log in as a Kafka user")
        log_in("admin", settings_of(dev, "admin")["sasl.password"])
        browser.wait_for("Controller", "#brokers")
        browser.click(".user button")
        browser.wait_for("You are logged out", "#toast")
        browser.open(dev.url)
        browser.wait_for("Log in as a Kafka user")
