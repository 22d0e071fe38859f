"""Three brokers on one machine with one settings file, while they are killed and stopped."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from cli.dev.ports import try_to_listen
from cli.shared_options import Address
from jepsen.simulated.swarm.stop_hooks import QUERY
from raftlog import free_ports
from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import ROOT
from tests.kits.live.command import COMMAND_S, command
from tests.kits.live.waiting import wait_for
from tests.live.admin_port import get, scrape

pytestmark = [pytest.mark.live, pytest.mark.soak]

NODES = (1, 1001, 2001)
PARTITIONS = 6
RECORDS = 60
PATIENCE_S = 60.0
WATCHDOG_S = 3.0
HOST = "127.0.0.1"


class Machine:
    """The supervisor's process, and the addresses of its workers."""

    def __init__(self, directory: Path) -> None:
        base = consecutive_ports(10)
        self.kafka = [Address(HOST, base + number) for number in range(3)]
        self.admin = Address(HOST, base + 6)
        self._settings = directory / "machine.toml"
        self._settings.write_text(
            "node.id = 1\n"
            "broker.workers = 3\n"
            f'log.dirs = "{directory / "data"}"\n'
            f'listeners = "PLAINTEXT://{self.kafka[0]}"\n'
            f'peer.listener = "{HOST}:{base + 3}"\n'
            f'admin.listener = "{self.admin}"\n'
            f'controller.quorum.voters = "1@{HOST}:{base + 3}:{"1" * 32}"\n',
            encoding="utf-8",
        )
        self._log = directory / "log"
        self.process: subprocess.Popen[bytes]

    def command(self, *arguments: str) -> list[str]:
        return [sys.executable, "-m", "cli.main", *arguments, "--config", str(self._settings)]

    @contextmanager
    def running(self) -> Iterator[None]:
        """The log is shown if something fails."""
        environment = {**os.environ, "WATCHDOG_USEC": str(round(WATCHDOG_S * 1e6))}
        with self._log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command("broker", "start"), stdout=log, stderr=log, cwd=ROOT, env=environment
            )
        try:
            self.wait_until_ready()
            yield
        except BaseException:
            print(self._log.read_text(encoding="utf-8"))
            raise
        finally:
            self.process.kill()
            self.process.wait(PATIENCE_S)
            wait_for(lambda: not self.workers(), PATIENCE_S, "the end of all workers")

    def workers(self) -> dict[int, int]:
        """Process ids of the workers by broker, also if the supervisor is gone."""
        found = {}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            try:
                words = path.read_bytes().decode().split("\0")
            except OSError:
                continue
            ids = [word.removeprefix("node.id=") for word in words if word.startswith("node.id=")]
            if ids and str(self._settings) in words:
                found[int(ids[0])] = int(path.parent.name)
        return found

    def readiness(self) -> list[str] | None:
        """The reasons against it; None if the supervisor does not answer yet."""
        try:
            return list(json.loads(get(self.admin, "/readyz", "application/json").text)["reasons"])
        except OSError:
            return None

    def wait_until_ready(self) -> None:
        wait_for(lambda: self.readiness() == [], PATIENCE_S, "all workers")

    def each(self, metric: str) -> list[float]:
        """The metric's value for each broker."""
        family = scrape(self.admin)[metric]
        return [family.value(broker=str(node)) for node in NODES]

    def starts(self) -> list[float]:
        """How often each worker was started."""
        return self.each("quorate_worker_starts_total")


def consecutive_ports(count: int) -> int:
    """The first of several free ports."""
    for _ in range(1000):
        (base,) = free_ports.pick(1)
        if all(try_to_listen(Address(HOST, base + more)) is None for more in range(count)):
            return base
    raise AssertionError(f"no {count} consecutive free ports")


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    machine = Machine(tmp_path)
    command = machine.command("storage", "format", "--cluster-id", "c1")
    subprocess.run(command, cwd=ROOT, timeout=COMMAND_S, check=True)
    return machine


def exchange(client: ConfluentClient, before: int) -> None:
    """Write records to each partition, and read them all; there are `before` in each."""
    for partition in range(PARTITIONS):
        client.produce("t", [Record(b"x")] * RECORDS, partition=partition)
        stored = client.consume("t", before + RECORDS, partition=partition)
        assert len(stored) == before + RECORDS


def test_the_hook_reserves_the_stop_of_all_workers_and_a_stranger_cannot(machine, tmp_path):
    hook = machine.command("container", "can-stop", "--wait", "30s")
    with machine.running():
        subprocess.run(hook, cwd=ROOT, timeout=COMMAND_S, check=True)
        assert not list(tmp_path.rglob("stop-ticket-*"))
        refused = get(machine.admin, f"/can-stop?{QUERY}")
        assert refused.status == 503 and "log.dirs" in refused.text
        asked = command(str(machine.kafka[0]), "broker", "can-stop", "1", "-o", "json")
        assert [1001, 2001] in [risk["brokers"] for risk in json.loads(asked.out)["risks"]]


def test_clients_use_all_workers_and_one_that_is_killed_returns(machine: Machine) -> None:
    with machine.running():
        pids = machine.workers()
        assert sorted(pids) == sorted(NODES)
        client = ConfluentClient(str(machine.kafka[0]))
        client.create_topic("t", PARTITIONS)
        wait_for(lambda: machine.each("quorate_partitions_led") == [2, 2, 2], PATIENCE_S, "leaders")
        exchange(client, 0)
        assert get(machine.admin, "/can-stop").status == 503  # Each partition has one replica.
        assert get(machine.admin, "/can-stop?ignore-unreplicated").status == 200

        os.kill(pids[2001], signal.SIGKILL)
        wait_for(lambda: machine.starts() == [1, 1, 2], PATIENCE_S, "a restart")
        machine.wait_until_ready()
        exchange(client, RECORDS)

        os.kill(pids[1001], signal.SIGSTOP)
        assert "broker 1001: it does not respond" in (machine.readiness() or [])
        wait_for(lambda: machine.starts() == [1, 2, 2], PATIENCE_S, "the end of one that hangs")
        machine.wait_until_ready()
        exchange(client, 2 * RECORDS)

        machine.process.terminate()
        assert machine.process.wait(PATIENCE_S) == 0
        assert machine.workers() == {}


@pytest.mark.guard
def test_workers_end_with_a_supervisor_that_is_killed(machine: Machine) -> None:
    with machine.running():
        assert len(machine.workers()) == len(NODES)
        machine.process.kill()
        wait_for(lambda: not machine.workers(), PATIENCE_S, "the end of all workers")
