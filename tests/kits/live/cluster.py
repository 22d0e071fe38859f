"""A cluster of broker processes under a test's control."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from cli.shared_options import Address
from cli.supervision import processes
from partitions.clients.kafka import Client, ClientError
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin import cluster_description, connecting, quorum
from raftlog import boundary
from tests.kits.live.waiting import wait_for

RECENT_MS = int(time.time() - 3600) * 1000
"""For the timestamps of records: older ones would vanish at the next check of the retention."""
ROOT = Path(__file__).resolve().parents[3]
READY_S = 60.0
STOP_S = 30.0
ASK_S = 2.0
LOG_CHARACTERS_SHOWN = 6000


@dataclass(frozen=True, slots=True)
class Broker:
    """One broker; `pid` is None while it is down."""

    id: int
    pid: int | None
    kafka: Address
    peer: Address
    admin: Address
    config: Path
    log: Path


class Cluster:
    """`quorate dev` and its brokers.

    With `restart` off (the default) a killed broker stays down until `start`, which makes a process
    of the test's own, as an operator would. With it on, `quorate dev` starts it again by itself.
    """

    def __init__(
        self, root: Path, *, nodes: int = 3, restart: bool = False, secure: bool = False
    ) -> None:
        self.root = root
        self._nodes = nodes
        self._restart = restart
        self._secure = secure
        self._ready_file = root / "ready.json"
        self._own: dict[int, subprocess.Popen[bytes]] = {}
        self._paused: list[int] = []
        self._dev: subprocess.Popen[bytes] | None = None
        self.brokers: dict[int, Broker] = {}
        self.bootstrap = ""
        self.client_configs: dict[str, str] = {}
        """Settings files by user, with `secure`."""

    def start_dev(self) -> None:
        """Start `quorate dev` on the cluster's directory."""
        self.root.mkdir(parents=True, exist_ok=True)
        self._ready_file.unlink(missing_ok=True)
        # Ports are kept in the data directory, so that a second start finds the same cluster.
        arguments = [
            *("dev", "--nodes", str(self._nodes), "--port", "0"),
            *("--data-dir", str(self.root / "data")),
            *("--ready-file", str(self._ready_file), "--ready-timeout", str(READY_S)),
            "--restart" if self._restart else "--no-restart",
            *(["--secure"] if self._secure else []),
        ]
        with self.dev_log.open("ab") as log:
            self._dev = subprocess.Popen(
                [sys.executable, "-m", "cli.main", *arguments],
                cwd=ROOT,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def wait_published(self) -> None:
        """Until `quorate dev` says that the cluster serves."""
        wait_for(self._is_published, READY_S + 10, "the ready file")
        self.refresh()

    @property
    def dev_log(self) -> Path:
        """What `quorate dev` printed."""
        return self.root / "dev.log"

    @property
    def dev_pid(self) -> int:
        """Pid of `quorate dev`."""
        assert self._dev is not None
        return self._dev.pid

    def ended(self) -> list[int]:
        """The exit status of `quorate dev`, if it has ended."""
        assert self._dev is not None
        status = self._dev.poll()
        return [] if status is None else [status]

    def _is_published(self) -> bool:
        ended = self.ended()
        assert not ended, f"quorate dev ended with {ended[0]}:\n{self.dev_log.read_text()}"
        return self._ready_file.exists()

    def refresh(self) -> None:
        """Read the ready file again (with `restart`, pids change)."""
        content = json.loads(self._ready_file.read_text(encoding="utf-8"))
        self.bootstrap = content["bootstrap"]
        self.client_configs = content.get("client_configs", {})  # former releases have none
        self.brokers = {each["id"]: _broker(each) for each in content["brokers"]}

    def wait_ready(self, timeout_s: float = READY_S) -> None:
        """Until every broker that should run lists all brokers and a controller."""
        for broker in self.brokers.values():
            if broker.pid is not None and broker.id not in self._paused:
                what = f"broker {broker.id} to list the whole cluster"
                wait_for(partial(self._lists_all, broker), timeout_s, what)

    def _lists_all(self, broker: Broker) -> bool:
        listed = ask(broker.kafka) or frozenset()
        running = {each.id for each in self.brokers.values() if each.pid is not None}
        return running <= listed and controller_named_by(broker.kafka) in listed

    def controller(self) -> int:
        """The controller's id, as any running broker sees it."""

        def look() -> int | None:
            running = [broker.kafka for broker in self.brokers.values() if broker.pid]
            return next(filter(None, map(controller_named_by, running)), None)

        return wait_for(look, READY_S, "a controller")

    def kill(self, broker_id: int) -> None:
        """SIGKILL, and wait until the process is gone."""
        pid = self._pid(broker_id)
        os.kill(pid, signal.SIGKILL)
        self._gone(broker_id, pid)

    def kill_all(self) -> None:
        """SIGKILL to every running broker before any is waited for, as when the power fails."""
        pids = {each.id: each.pid for each in self.brokers.values() if each.pid is not None}
        for pid in pids.values():
            os.kill(pid, signal.SIGKILL)
        for broker_id, pid in pids.items():
            self._gone(broker_id, pid)

    def terminate(self, broker_id: int) -> None:
        """SIGTERM, and wait until the broker has stopped in order."""
        pid = self._pid(broker_id)
        os.kill(pid, signal.SIGTERM)
        self._gone(broker_id, pid)

    def _gone(self, broker_id: int, pid: int) -> None:
        process = self._own.pop(broker_id, None)
        if process is not None:
            process.wait(STOP_S)
            _close(process)
        else:
            # A child of `quorate dev`, which collects it.
            wait_for(lambda: not exists(pid), STOP_S, f"process {pid} to be gone")
        self.brokers[broker_id] = replace(self.brokers[broker_id], pid=None)

    def pause(self, broker_id: int) -> None:
        """SIGSTOP: connections stay open, nothing is answered."""
        os.kill(self._pid(broker_id), signal.SIGSTOP)
        self._paused.append(broker_id)

    def resume(self, broker_id: int) -> None:
        """SIGCONT."""
        os.kill(self._pid(broker_id), signal.SIGCONT)
        self._paused.remove(broker_id)

    def start(self, broker_id: int, environment: Mapping[str, str] | None = None) -> None:
        """Start a broker that is down, from its own configuration file; see `wait_ready`.

        `environment` goes on top of the test's own.
        """
        broker = self.brokers[broker_id]
        assert broker.pid is None, f"broker {broker_id} runs already"
        assert not self._restart, "with `restart`, quorate dev starts brokers"
        command = [sys.executable, "-m", "cli.main", "broker", "start", "--stop-with-stdin"]
        command += ["--config", str(broker.config)]
        process = processes.start(broker.log, command, environment)
        self._own[broker_id] = process
        self.brokers[broker_id] = replace(broker, pid=process.pid)

    def keep_up(self, broker_id: int) -> None:
        """Start a broker again if it has ended by itself, as a service manager does."""
        pid, process = self._pid(broker_id), self._own.get(broker_id)
        if not exists(pid) if process is None else process.poll() is not None:
            self._gone(broker_id, pid)
            self.start(broker_id)

    def own(self, broker_id: int) -> subprocess.Popen[bytes]:
        """The process that `start` made."""
        return self._own[broker_id]

    def stop(self) -> int:
        """Stop everything in order; returns the exit status of `quorate dev`."""
        assert self._dev is not None, "never launched"
        self._stop_all([*self._own.values(), self._dev])
        assert_nothing_contained(self.root)
        return self._dev.returncode

    def _stop_all(self, processes: list[subprocess.Popen[bytes]]) -> None:
        for broker_id in list(self._paused):
            self.resume(broker_id)
        for process in processes:
            if process.poll() is None:
                process.terminate()
        for process in processes:
            _stop(process)
        self._own.clear()
        self.brokers = {key: replace(each, pid=None) for key, each in self.brokers.items()}

    def logs(self) -> Iterator[tuple[str, str]]:
        """(title, end of the log) of `quorate dev` and of every broker."""
        logs = [("quorate dev", self.dev_log)]
        logs += [(f"broker {each.id}", each.log) for each in self.brokers.values()]
        if not self.brokers:
            logs += [(str(path), path) for path in sorted(self.root.glob("data/*/broker.log"))]
        for title, path in logs:
            if path.exists():
                yield title, path.read_text(errors="replace")[-LOG_CHARACTERS_SHOWN:]

    def _pid(self, broker_id: int) -> int:
        pid = self.brokers[broker_id].pid
        assert pid is not None, f"broker {broker_id} is down"
        return pid


@contextmanager
def running(root: Path, **options: Any) -> Iterator[Cluster]:
    """A cluster that serves inside the block, and of which nothing is left after it."""
    cluster = Cluster(root, **options)
    cluster.start_dev()
    try:
        cluster.wait_published()
        yield cluster
    finally:
        cluster.stop()


def assert_nothing_contained(folder: Path) -> None:
    """No bug hides behind the boundary of a process whose log is below `folder`."""
    for path in folder.rglob("*.log"):
        if not re.match(r"\d{10}", path.name) and path.is_file():  # no segment
            with suppress(OSError):
                _, found, rest = path.read_text(errors="replace").partition(boundary.EVENT)
                assert not found, f"{path}: {found}{rest[:LOG_CHARACTERS_SHOWN]}"


def controller_named_by(address: Address) -> int | None:
    """The leader of the metadata quorum, as one broker tells it; None when it cannot."""
    found = _asked(address, quorum.describe)
    return None if found is None else found["leader"]


def ask(address: Address) -> frozenset[int] | None:
    """Whom one broker lists, None when it does not answer."""
    return _asked(address, cluster_description.running)


def _asked(address: Address, work: connecting.Work[Any]) -> Any:
    found = run(connecting.ask(Client(Sockets("tests"), [address]), address, ASK_S, work))
    return None if isinstance(found, ClientError) else found


def exists(pid: int) -> bool:
    """True while the process runs; a zombie that nobody collects yet has ended."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError, ProcessLookupError:
        return False
    return state.rpartition(")")[2].split()[0] not in ("Z", "X")


def _stop(process: subprocess.Popen[bytes]) -> None:
    try:
        process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait(STOP_S)
    _close(process)


def _close(process: subprocess.Popen[bytes]) -> None:
    if process.stdin is not None:
        process.stdin.close()


def _broker(about: dict[str, Any]) -> Broker:
    return Broker(
        int(about["id"]),
        about["pid"],
        _address(about["kafka"]),
        _address(about["peer"]),
        _address(about["admin"]),
        Path(about["config"]),
        Path(about["log"]),
    )


def _address(text: str) -> Address:
    host, _, port = text.rpartition(":")
    return Address(host, int(port))
