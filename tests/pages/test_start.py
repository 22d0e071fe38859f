import re
import shutil
import sys
from pathlib import Path

import pytest

from raftlog import free_ports
from tests.kits.live.waiting import wait_for
from tests.kits.pages.cluster import DESK, checkout
from tests.kits.pages.machines import open_site
from tests.kits.pages.reader import SOON_S, block_of, follow, reading

pytestmark = [pytest.mark.live, pytest.mark.soak]

FAILOVER = ("kafka.kill_leader", "pytest -q test_failover.py")
"""Texts that identify the README's blocks with the test file and with the command that runs it."""


def test_install(tmp_path):
    """pip takes the dependencies from the package index."""
    with open_site(tmp_path, online=True) as site:
        machine, source = site.machine(DESK), checkout(tmp_path / "checkout")
        machine.run(
            f"cd {source}; git init -q; git add .; export REPOSITORY=file://{source}\n"
            "git -c user.name=test -c user.email=test@example.org commit -qm test"
        )
        with reading("start/install.md", machine) as page:
            for way in ("quorate --version", "pip wheel", "git+"):
                page.follow(way)
                machine.run("~/quorate-env/bin/quorate --version; pip uninstall -y quorate")
        machine.run("cd; ~/quorate-env/bin/python -c 'import cryptography, hpack'")
        machine.run("/usr/local/bin/quorate --version")
        machine.run("~/store-env/bin/python -c 'import metadata.blocking'")


def in_checkout(site):
    machine, source = site.machine(DESK), checkout(site.directory / "checkout")
    (source / ".venv").mkdir()
    (source / ".venv/bin").symlink_to(Path(sys.executable).parent)
    (source / ".venv/pyvenv.cfg").symlink_to(Path(sys.prefix) / "pyvenv.cfg")
    (source / ".venv/lib").symlink_to(Path(sys.prefix) / "lib")
    (source / ".venv/.installed").touch()
    machine.run(f"cd {source}")
    return machine


@pytest.mark.guard
def test_readme(site):
    machine = in_checkout(site)
    with reading("../README.md", machine) as page:
        page.take("make quorum")
        cluster = machine.start("make quorum")
        wait_for(lambda: "Bootstrap address" in cluster.output, SOON_S, "the brokers")
        assert "1000" in page.follow("quorate consume").split()
        cluster.interrupt()
        cluster = machine.start("make quorum")
        wait_for(lambda: "Bootstrap address" in cluster.output, SOON_S, "the brokers")
        assert "rm -r .quorum" in cluster.output
        assert "1000" in machine.run("quorate consume greetings --until-end").split()
        cluster.interrupt()
        page.take("pip install")  # This machine has no package index; `test_install` runs pip.
        for text in FAILOVER:
            page.take(text)


@pytest.mark.guard
def test_the_failover_test_of_the_readme(site):
    """It runs outside the checkout, as in a reader's project, so our pytest settings do not
    apply."""
    machine = site.machine(DESK)
    for text in FAILOVER:
        follow(block_of("../README.md", text), machine)


@pytest.mark.guard
@pytest.mark.skipif(shutil.which("kcat") is None, reason="kcat is not installed")
def test_getting_started(site):
    machine = in_checkout(site)
    with reading("start/getting-started.md", machine) as page:
        page.own = {"23419": "[...]"}
        (cluster,) = page.start("make quorum")
        page.own = {"23419": re.search(r"kill -9 (\d+)", cluster.output)[1]}
        (member,) = page.start("--group workers")
        page.follow("kill -9")
        written = {str(number) for number in range(1, 2001)}
        wait_for(lambda: written <= set(member.output.split()), SOON_S, "all records")
        wait_for(lambda: "broker 3 restarts" in cluster.output, SOON_S, "a restart")
        page.repeat("healthy:")
        member.interrupt()
        cluster.interrupt()
        (cluster,) = page.start("--data-dir ./cluster")
        cluster.interrupt()
        page.start("--secure")


def test_the_test_for_duplicates_fails_for_a_naive_consumer(site):
    machine = site.machine(DESK)
    test = block_of("start/testing-faults.md", "def bill(")
    follow(test.replaced({"if order.key() not in bills:": "if True:"}), machine)
    naive = machine.type(f"pytest -q {test.file}\n")
    assert naive.wait() == 1
    assert "assert [b'order-1', b'order-1'] == [b'order-1']" in naive.output


def test_the_faults_of_the_fixture(site):
    with reading("start/testing-faults.md", site.machine(DESK)):
        pass


def test_the_fixture(site):
    with reading("start/testing.md", site.machine(DESK)) as page:
        page.own["9092"] = str(free_ports.pick(1)[0])
        page.take("actions/checkout")
        last_step = block_of("start/testing.md", "actions/checkout").text.rpartition("run: ")[2]
        assert page.machine.type(f"{last_step.strip()} test_orders.py\n").wait() == 0
