"""Schemas, brokers, sorting and local time in a real browser, below a path of a real nginx."""

import json
import re
import shutil
import socket
import subprocess
import textwrap
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from cli.servers.console.routes import url
from partitions.clients.kafka import Address, Client, TopicPartition, offsets, topics
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.records import Record
from raftlog import free_ports, launcher
from tests.cli.servers.console.dev_cluster import settings_of
from tests.cli.servers.console.kit import running_dev
from tests.cli.servers.console.subjects import MARKUP, write
from tests.kits.browser import ENTER
from tests.kits.cli.console_process import PATIENCE_S, serving
from tests.kits.live.server_process import server_process, stop
from tests.kits.live.waiting import wait_for

pytestmark = [
    pytest.mark.soak,
    pytest.mark.live,
    pytest.mark.skipif(shutil.which("nginx") is None, reason="nginx is not installed"),
]

PAGE = Path(__file__).parents[4] / "docs/use/console-team.md"
OPEN = "dialog[open]"
FIRST = {"type": "record", "name": "Payment", "doc": MARKUP}
FIRST["fields"] = [{"name": "id", "type": "long"}, {"name": "to", "type": "string"}]


@contextmanager
def proxied(directory: Path, *options: str):
    """The address of a console behind nginx, which has the manual's configuration."""
    (port,) = free_ports.pick(1)
    location = textwrap.dedent(
        re.search(r"    location /kafka/ .*?    }\n", PAGE.read_text(), re.S)[0]
    )
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
    with serving("--base-path", "/kafka/", *options) as own:
        location = location.replace("127.0.0.1:8080", urlsplit(own).netloc)
        (directory / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {directory}/nginx.pid; events {{}}"
            f"http {{ access_log off; {folders} server {{ listen 127.0.0.1:{port}; {location} }} }}"
        )
        command = ["nginx", "-e", "stderr", "-p", directory, "-c", directory / "nginx.conf"]
        with subprocess.Popen(command) as nginx:
            try:
                wait_for(lambda: listens(port), PATIENCE_S, "nginx")
                yield f"http://127.0.0.1:{port}/kafka"
            finally:
                stop(nginx, PATIENCE_S)


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def site(dev, tmp_path_factory):
    bootstrap = dev.ready["bootstrap"]
    words = launcher.quorate("registry", "serve", "-b", bootstrap, "--listen", "0", "-o", "json")
    with server_process(words, r"\{.*\}\n", PATIENCE_S) as (_, said):
        options = ("-b", bootstrap, "--schema-registry", json.loads(said)["url"])
        with proxied(tmp_path_factory.mktemp("nginx"), *options) as address:
            yield address


@pytest.fixture
def client(dev):
    addresses = [each.rpartition(":") for each in dev.ready["bootstrap"].split(",")]
    bootstrap = [Address(host, int(port)) for host, _, port in addresses]
    with closing(Client(Sockets("tests"), bootstrap, timeout_s=120)) as own:
        yield own


@pytest.fixture
def seen(browser, tmp_path):
    """Checks that markup is text and that the page fits the screen, and keeps a picture of it."""

    def look(name: str) -> None:
        assert browser.script("return [typeof evil, document.images.length]") == ["undefined", 1]
        assert browser.script("return document.images[0].naturalWidth") > 0
        for width in (390, 1280):
            browser.look(width=width, dark=width < 1000)
            assert browser.script("return document.documentElement.scrollWidth <= innerWidth"), name
            browser.screenshot(tmp_path / f"{name}-{width}.png")

    return look


def create_subject(browser, site, name):
    browser.open(f"{site}/schemas")
    browser.click(".heading .primary")
    browser.type(f"{OPEN} [name=subject]", name)
    browser.type(f"{OPEN} [name=schema]", json.dumps(FIRST))
    browser.click(f"{OPEN} .primary")
    browser.wait_for("This is version 1 of", "#toast")


def test_a_subject_gets_a_version_and_shows_the_difference(site, browser, seen):
    create_subject(browser, site, f"a/{MARKUP}")
    browser.click(".heading .primary")
    for default, verdict in (({}, "not compatible"), ({"default": MARKUP}, "It is compatible")):
        fields = [*FIRST["fields"], {"name": "note", "type": "string", **default}]
        browser.type(f"{OPEN} [name=schema]", json.dumps(FIRST | {"fields": fields}))
        browser.click(f"{OPEN} [formaction]")
        browser.wait_for(verdict, f"{OPEN} .refusal")
        seen(verdict.replace(" ", "-"))
    browser.click(f"{OPEN} .primary")
    browser.wait_for('"name": "note"', "#differences")
    browser.click(".heading [data-opens]:not(.primary)")
    browser.click(f"{OPEN} option[value=FULL]")
    browser.click(f"{OPEN} .primary")
    browser.wait_for("FULL", ".stats")
    seen("subject")
    browser.click(".crumbs a")
    browser.wait_for(MARKUP, "table")
    seen("subjects")


def test_a_record_is_sent_with_its_schema_and_found_at_a_local_time(site, browser, client, seen):
    run(topics.create(client, "payments", 1, 3))
    run(
        write(client, "payments", Record(timestamp=(client.network.wall_ms() - 1000), value=b"old"))
    )
    create_subject(browser, site, "payments-value")
    browser.in_zone("Asia/Calcutta")
    browser.click(".heading a.button")
    browser.click(".heading .primary")
    browser.type(f"{OPEN} [name=value]", json.dumps({"id": 4711, "to": f"Müller {MARKUP}"}))
    seen("sending")
    browser.click(f"{OPEN} .primary")
    browser.wait_for("has the Avro schema", "#toast")
    browser.type("#query [name=field]", f"id>4000{ENTER}")
    browser.wait_for("1 found", "#search[data-state=done]")
    browser.wait_for("Müller <img", "#records")
    browser.click("#query summary")
    seen("search")
    local, utc = browser.script(
        "const t = document.querySelector('time'); return [t.innerText, t.title]"
    )
    assert (int(local[14:16]) - int(utc[14:16])) % 60 == 30
    browser.type("#query [name=field]", "")
    browser.type("#query [name=until]", local + ENTER)
    browser.wait_for("old", "#records")
    assert "Müller" not in browser.text("#records")
    browser.click("#zone-switch")
    browser.wait_for("Times are in UTC", "#zone")
    browser.click("#zone-switch")
    browser.wait_for("Times are in Asia", "#zone")


def test_from_a_broker_to_a_topic_and_its_groups(site, browser, client, seen):
    run(topics.create(client, "visits", 3, 3))
    for number in range(3):
        run(write(client, "visits", *[b"v"] * 10 * (number + 1), partition=number))
    for group, offset in ((MARKUP, 2), ("a/b", 1)):
        run(offsets.commit(client, group, {TopicPartition("visits", 0): offset}))
    browser.open(f"{site}/")
    browser.click("#brokers tbody a")
    browser.wait_for("Broker 1", "h1")
    browser.type("[name=q]", "visits")
    browser.until(lambda: "__consumer" not in browser.text("#list"), "the search")
    browser.click("thead th:last-child a")
    browser.wait_for("Size", "[aria-sort=descending]")
    browser.wait_for("2", "tbody td.num")
    browser.wait_for("min ago", "#plots")
    seen("broker")
    browser.click(".tabs a:last-child")
    browser.wait_for("node.id", "#list")
    assert "secret" in browser.text("[data-key='peer.secret']")
    seen("settings")
    browser.open(f"{site}/topics/visits")
    browser.wait_for("Records a second")
    seen("topic")
    browser.click(".tabs a[href$=groups]")
    browser.wait_for(MARKUP, "table")
    browser.click("thead a[href$='sort=-lag']")
    browser.wait_for("a/b", "tbody tr")
    seen("groups")
    browser.click("tbody a")
    browser.wait_for("nobody", "table")
    # No member has ever subscribed, so the partitions without a commit are left out.
    assert re.fullmatch(r"visits\t0\t1\t10\t9\t[^\t]+\tnobody", browser.text("tbody").strip())
    assert browser.script("return location.href") == site + url("/groups/{}", "a/b")
    seen("group")


def test_the_login_is_centred_and_leads_back_below_the_path(tmp_path, browser, seen):
    with running_dev(tmp_path / "dev", nodes=1, secure=True) as dev:
        options = (
            "-b",
            dev.ready["bootstrap"],
            "--client-config",
            dev.cluster.client_configs["admin"],
        )
        with proxied(tmp_path, *options) as site:
            browser.open(f"{site}/topics")
            browser.wait_for("Log in as a Kafka user")
            seen("login")
            box = browser.script("return document.querySelector('main').getBoundingClientRect()")
            assert abs(box["left"] + box["right"] - 1280) < 2
            browser.type("[name=name]", "admin")
            browser.type("[name=password]", settings_of(dev, "admin")["sasl.password"] + ENTER)
            browser.wait_for("Topics", "h1")
            browser.click("nav a[href$=schemas]")
            browser.wait_for("The console has no schema registry")
            browser.click(".user button")
            browser.wait_for("You are logged out", "#toast")
