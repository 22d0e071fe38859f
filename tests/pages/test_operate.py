from __future__ import annotations

import pytest

from tests.pages.blocks import Block
from tests.pages.cluster import DESK, checkout, deploy, install
from tests.pages.reader import block_of, follow, numbered, reading
from tests.releases import last_release

pytestmark = [pytest.mark.live, pytest.mark.soak]


def fill(desk):
    desk.run("quorate topic create orders --partitions 6; seq 1000 | quorate produce orders")


def check_records(desk):
    printed = desk.run("quorate consume orders --until-end 2> /dev/null")
    assert sorted(map(int, printed.split())) == list(range(1, 1001))


def test_upgrade(site):
    former = last_release(site.directory / "former")
    new = checkout(site.directory / "new")
    desk, brokers = deploy(site, former)
    fill(desk)
    bootstrap = desk.run("echo $QUORATE_BOOTSTRAP").strip()
    for release in (new, former):
        for machine in brokers:
            machine.run(f"cd {release}; export QUORATE_BOOTSTRAP={bootstrap}")
            follow(numbered(block_of("operate/upgrade.md", "pip install"), machine), machine)
    check_records(desk)
    for machine in brokers:
        machine.run(f"cd {new}")
    with reading("operate/upgrade.md", desk) as page:
        page.on_each("pip install", brokers)
    check_records(desk)


def add_broker(site, first, source):
    """As the page on operations describes it."""
    machine = site.machine(4)
    install(site, machine, source)
    settings = first.run("cat /etc/quorate/1.toml").partition("controller.quorum.voters")[0]
    own = numbered(Block(settings, "/etc/quorate/1.toml"), machine)
    machine.save(own.file, own.text + block_of("operate/operating.md", "bootstrap.servers").text)
    *_, formatting = numbered(block_of("operate/deploy.md", "storage format"), machine).commands()
    machine.run(f"{formatting.text}sudo systemctl start quorate@4")


@pytest.mark.guard
def test_operations(site):
    source = checkout(site.directory / "checkout")
    desk, brokers = deploy(site, source)
    fill(desk)
    with reading("operate/operating.md", desk) as page:
        page.take("bootstrap.servers")
        add_broker(site, brokers[0], source)
    check_records(desk)
    desk.run("quorate cluster status")


def test_lost_disk_and_machine(site):
    source = checkout(site.directory / "checkout")
    desk, brokers = deploy(site, source)
    fill(desk)
    third = brokers[2]
    third.run("systemctl stop quorate@3; mv /var/lib/quorate /var/lib/lost")
    third.run(f"export QUORATE_BOOTSTRAP={desk.run('echo $QUORATE_BOOTSTRAP')}")
    follow(block_of("operate/recovery.md", "--directory-id new"), third)
    desk.run("until quorate cluster status; do sleep 1; done")
    third.run("systemctl stop quorate@3")
    add_broker(site, brokers[0], source)
    follow(block_of("operate/recovery.md", "broker replace"), desk)
    desk.run("export QUORATE_BOOTSTRAP=broker4.example:9092; quorate cluster status")
    check_records(desk)


def test_certificates_and_quotas(site):
    desk, brokers = deploy(site, checkout(site.directory / "checkout"))
    follow(block_of("operate/tls.md", "openssl req"), desk)
    for machine in brokers:
        file = f"/etc/quorate/{machine.number}.toml"
        settings = machine.run(f"grep -v ^listeners {file}")
        for text in ("ssl.keystore.location", "security.inter.broker.protocol"):
            settings += numbered(block_of("operate/tls.md", text), machine).text
        machine.save(file, settings)
        machine.run(f"systemctl stop quorate@{machine.number}")
    for starting in [each.start(f"systemctl start quorate@{each.number}") for each in brokers]:
        assert starting.wait() == 0, starting.output
    desk.run("export QUORATE_BOOTSTRAP=broker1.example:9093")
    tls = "-X security.protocol=SSL -X ssl.ca.location=ca.pem"
    desk.run(f"until quorate cluster status {tls}; do sleep 1; done")
    desk.run("export QUORATE_BOOTSTRAP=broker1.example:9092")
    follow(block_of("operate/access-rules.md", "quota set"), desk)


def test_tiered_storage(site):
    with reading("operate/tiered-storage.md", site.machine(DESK)) as page:
        page.start("quorate dev --tiered")
        page.machine.run("until quorate cluster status; do sleep 0.2; done")
        page.repeat("topic describe")
