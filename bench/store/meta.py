"""Three members of the embeddable store and three of etcd on this machine, and their watchers.

etcd's own Go client over gRPC, which turns to all three members, calls etcd and the store's port
for etcd's clients. `bench.goals` measures puts, gets and locks with these.
"""

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache
from pathlib import Path
from statistics import median
from typing import Any

from bench.cluster import pss_mib
from bench.table import say
from jepsen.clients.client import Unsuitable
from jepsen.systems.kafka_jars import MissingTool
from raftlog import free_ports
from tests.kits.programs import etcd_release

ROUNDS = 3
KEYS, PASSES = 100_000, 2
WATCHERS = 1_000
LOADER_SOURCE = Path(__file__).with_name("etcd")
LOADER = LOADER_SOURCE.parents[2] / "build" / "bench" / "etcd-load"


class Members:
    """Processes that measure themselves when they are asked to."""

    def __init__(self, processes: list[subprocess.Popen[str]]) -> None:
        self._processes = processes
        self.pids = tuple(process.pid for process in processes)

    def ask(self, *question: Any, member: int = 0) -> dict[str, float]:
        """Have a figure measured by one of them."""
        asked = self._processes[member]
        assert asked.stdin is not None
        assert asked.stdout is not None
        print(json.dumps(question), file=asked.stdin, flush=True)
        return _read(asked)

    def serve_etcd(self) -> str:
        """Open the store's ports for etcd's clients; returns the endpoints."""
        ports = [self.ask("serve_etcd", member=member)["port"] for member in range(len(self.pids))]
        return ",".join(f"http://127.0.0.1:{port}" for port in ports)


def _read(process: subprocess.Popen[str]) -> dict[str, float]:
    assert process.stdout is not None
    line = process.stdout.readline()
    if not line:
        raise SystemExit(f"a measured process has ended with code {process.wait()}")
    answer: dict[str, float] = json.loads(line)
    return answer


@contextmanager
def asked(
    commands: Iterable[Sequence[str]], environment: Mapping[str, str] | None = None
) -> Iterator[Members]:
    """Start processes, each of which prints a line of JSON when it is ready."""
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with ExitStack() as stack:
        processes = []
        for command in commands:
            processes.append(
                stack.enter_context(subprocess.Popen(command, env=environment, **pipes))
            )
            stack.callback(processes[-1].kill)
        for process in processes:
            _read(process)
        yield Members(processes)


def members(
    directory: Path,
    python: Sequence[str] = (sys.executable, "-m"),
    environment: Mapping[str, str] | None = None,
) -> AbstractContextManager[Members]:
    """Found three on free ports. `python` is the command that runs a module."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]
    commands = [
        [*python, "bench.store.member", str(directory / str(number)), address, *addresses]
        for number, address in enumerate(addresses)
    ]
    return asked(commands, environment)


@contextmanager
def etcd(directory: Path) -> Iterator[tuple[str, tuple[int, ...]]]:
    """Three of them; their endpoints and process ids. Raises Unsuitable."""
    try:
        program = etcd_release.program(etcd_release.LATEST)
    except MissingTool as error:
        raise Unsuitable(str(error)) from error
    picked = free_ports.pick(6)
    names = [f"m{number}" for number in range(3)]
    peers = [f"http://127.0.0.1:{port}" for port in picked[3:]]
    initial_voters = ",".join(f"{name}={peer}" for name, peer in zip(names, peers, strict=True))
    endpoints = [f"http://127.0.0.1:{port}" for port in picked[:3]]
    pids = []
    with ExitStack() as stack:
        for name, peer, endpoint in zip(names, peers, endpoints, strict=True):
            arguments = {
                "name": name,
                "data-dir": directory / name,
                "listen-client-urls": endpoint,
                "advertise-client-urls": endpoint,
                "listen-peer-urls": peer,
                "initial-advertise-peer-urls": peer,
                "initial-cluster": initial_voters,
                "log-level": "error",
            }
            command = [str(program), *(f"--{key}={value}" for key, value in arguments.items())]
            process = subprocess.Popen(command, stderr=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
            pids.append(process.pid)
        yield ",".join(endpoints), tuple(pids)


@cache
def why_no_loader() -> str:
    """Build the program with etcd's client. Returns the reason if that is impossible."""
    if shutil.which("go") is None:
        return "etcd's client is written in Go, and go is not installed"
    command = ["go", "build", "-o", str(LOADER), "."]
    done = subprocess.run(command, cwd=LOADER_SOURCE, capture_output=True, text=True, check=False)
    return f"etcd's client cannot be built: {done.stderr[-500:]}" if done.returncode else ""


def load(endpoints: str, *arguments: object) -> dict[str, float]:
    """Have a figure measured by etcd's own client, once it is built."""
    command = [str(LOADER), endpoints, *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"etcd's client failed: {done.stderr[:1000]}")
    answer: dict[str, float] = json.loads(done.stdout)
    return answer


def bench_meta() -> None:
    """From a put until the last watcher has got the event, and a member with many keys."""
    if reason := why_no_loader():
        raise SystemExit(reason)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-meta-") as name:
        with members(Path(name, "store")) as store, etcd(Path(name, "etcd")) as (endpoints, _):
            ours, theirs = (
                median([load(where, "watch", WATCHERS)["last_told_ms"] for _ in range(ROUNDS)])
                for where in (store.serve_etcd(), endpoints)
            )
        what = f"{WATCHERS:,} watchers over etcd's API, last_told_ms"
        say(what, store_as_etcd=ours, etcd=theirs)
        with members(Path(name, "filled")) as store:
            filled = store.ask("fill", KEYS, PASSES)
            say(f"{KEYS:,} keys, {PASSES} x", **filled, pss_mib=pss_mib(store.pids[0]))
            say(f"{WATCHERS:,} watchers of a key", **store.ask("watchers", WATCHERS))
