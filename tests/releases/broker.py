"""One broker of any release, on free ports, and requests to it."""

import copy
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from cli.shared_options import Address
from cli.supervision import processes
from partitions.protocol.wire import ApiKey
from partitions.protocol.wire.messages import Message
from raftlog import free_ports
from tests.kits.broker.bodies import classes_of
from tests.kits.live import raw
from tests.kits.live.cluster import controller_named_by
from tests.kits.live.waiting import wait_for
from tests.releases import ROOT

PATIENCE_S = 60.0
CLUSTER_ID = "cmVsZWFzZXMtY2x1c3Rlcg"
NOT_YET = {3, 5, 6, 14, 15, 16, 51, 100}
"""Errors of a leader or coordinator that is not there yet."""
MAIN = """
import time
real_ns = time.time_ns
time.time_ns = lambda: real_ns() - int({behind_s} * 1e9)
time.time = lambda: time.time_ns() / 1e9
{prelude}
from cli.main import main
raise SystemExit(main())
"""
SETTINGS = {
    1: {
        "log.message.timestamp.after.max.ms": 2**63 - 1,  # Clients have the real time.
        "wal.part.bytes": 2**20,
        "metadata.log.max.record.bytes.between.snapshots": 1500,
        "offsets.topic.num.partitions": 2,
        "offsets.topic.replication.factor": 1,
        "group.initial.rebalance.delay.ms": 0,
    },
    2: {
        "transaction.state.log.num.partitions": 2,
        "transaction.state.log.replication.factor": 1,
        "log.cleaner.backoff.ms": 200,
    },
    3: {
        "share.coordinator.state.topic.num.partitions": 2,
        "share.coordinator.state.topic.replication.factor": 1,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "group.consumer.max.session.timeout.ms": 1_800_000,
        "group.consumer.session.timeout.ms": 1_800_000,
        "group.share.max.session.timeout.ms": 1_800_000,
        "group.share.session.timeout.ms": 1_800_000,
        "super.users": "User:ANONYMOUS",
        "peer.secret": "of-the-brokers-only",
    },
    4: {
        "group.streams.initial.rebalance.delay.ms": 0,
        "group.streams.max.session.timeout.ms": 1_800_000,
        "group.streams.session.timeout.ms": 1_800_000,
    },
    7: {"remote.log.manager.task.interval.ms": 200, "log.retention.check.interval.ms": 200},
}
"""By the first feature level whose release knows them."""


class Broker:
    """The broker of the directory `data`, run by the packages in `code`."""

    def __init__(self, data: Path, level: int, code: Path = ROOT, node: int = 1) -> None:
        self.data = data
        self.level = level
        """The feature level of the release that first wrote the directory."""
        self.code = code
        self.node = node
        self.prelude = ""
        """Python source that the broker's process runs first."""
        self._behind_s = 0.0
        self.log = data.with_suffix(".log")
        kafka, admin, self.sasl, self.peer, self.store = (
            f"127.0.0.1:{port}" for port in free_ports.pick(5)
        )
        self.address = Address("127.0.0.1", int(kafka.rpartition(":")[2]))
        self.settings = {"node.id": node, "log.dirs": data, "peer.listener": self.peer}
        self.settings |= {"listeners": f"PLAINTEXT://{kafka}", "admin.listener": admin}
        for first, settings in SETTINGS.items():
            self.settings |= settings if first <= level else {}
        if level >= 2:
            self.settings["store.listener"] = self.store
        if level >= 3:
            self.settings["listeners"] += f",SASL_PLAINTEXT://{self.sasl}"

    def using(self, code: Path) -> Self:
        """The same running broker, whose commands are those of the packages in `code`."""
        other = copy.copy(self)
        other.code = code
        return other

    def now_s(self) -> float:
        """The time on the clock of broker and commands."""
        return time.time() - self._behind_s

    def python(self, *arguments: Any) -> str:
        """Run Python with the broker's packages; its standard output."""
        return self._run(arguments).stdout

    def quorate(self, *arguments: Any) -> str:
        """Run a command of the broker's release."""
        return self.python(*self._main(), *arguments)

    def run(
        self, line: str, stdin: str = "", code: int | None = 0
    ) -> subprocess.CompletedProcess[str]:
        """Run a command whose words have no spaces. It must exit with `code`, unless it is None."""
        return self._run([*self._main(), *line.split()], stdin, code)

    @contextmanager
    def in_background(self, line: str, log: Path) -> Iterator[subprocess.Popen[bytes]]:
        """Start a command that prints into `log`, and kill it when the block ends."""
        command = [sys.executable, "-P", *self._main(), *line.split()]
        with (
            log.open("w") as out,
            subprocess.Popen(command, env=self._environment(), stdout=out) as process,
        ):
            try:
                yield process
            finally:
                process.kill()

    def _run(
        self, arguments: Iterable[Any], stdin: str = "", code: int | None = 0
    ) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            [sys.executable, "-P", *map(str, arguments)],
            env=self._environment(),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE_S,
            check=False,
        )
        assert code in (None, done.returncode), (arguments, done.stdout, done.stderr)
        return done

    def _environment(self) -> dict[str, str]:
        """The inherited PYTHONPATH has the isolation of the tests."""
        path = os.pathsep.join(filter(None, [str(self.code), os.environ.get("PYTHONPATH")]))
        return {**os.environ, "PYTHONPATH": path, "QUORATE_BOOTSTRAP": str(self.address)}

    def _main(self, prelude: str = "") -> list[str]:
        return ["-c", MAIN.format(behind_s=self._behind_s, prelude=prelude)]

    @contextmanager
    def running(self, now_s: float | None = None) -> Iterator[subprocess.Popen[bytes]]:
        """`now_s` sets the clock of broker and commands, so that nothing old has expired."""
        self._behind_s = time.time() - now_s if now_s else 0
        command = [sys.executable, "-P", *self._main(self.prelude)]
        command += ["broker", "start", "--stop-with-stdin"]
        command += [f"--set={name}={value}" for name, value in self.settings.items()]
        with processes.start(self.log, command, {"PYTHONPATH": str(self.code)}) as process:

            def serves() -> bool:
                assert process.poll() is None, self.log.read_text()[-3000:]
                return controller_named_by(self.address) is not None

            try:
                wait_for(serves, PATIENCE_S, "the broker to serve")
                with raw.connected(self.address) as self._connection:
                    yield process
            finally:
                process.terminate()

    @property
    def bucket(self) -> Path:
        """The folder that is its object store."""
        return self.data.with_name("bucket")

    def follow_bucket(self, written: dict[str, Any]) -> None:
        """Tell the cluster, and `written`, that the objects are where they were unpacked."""
        settings, url = written["contents"]["settings"], "remote.log.storage.url"
        if url in settings:
            moved = {url: f"file://{self.bucket}", "remote.log.storage.moved.from": settings[url]}
            self.quorate("config", "set", "--cluster", *map("=".join, moved.items()))
            settings |= moved

    def ask(self, key: ApiKey, version: int, body: Callable[[Any], Any]) -> Any:
        """The response as plain data, which has no error. `body` gets the API's message types."""

        def attempt() -> Any:
            response = plain(self._connection.ask(key, version, body(classes_of(key))))
            errors = set(_errors(response))
            assert errors <= NOT_YET, response
            return None if errors else response

        return wait_for(attempt, PATIENCE_S, f"a response to {key.name}")


def plain(value: Any) -> Any:
    """A message as JSON would hold it."""
    if isinstance(value, Message):
        return {name: plain(getattr(value, name)) for name in value.__slots__}
    if isinstance(value, list | tuple):
        return [plain(each) for each in value]
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).hex()
    return value if value is None or isinstance(value, int | float | str) else str(value)


def _errors(value: Any) -> Iterator[int]:
    if isinstance(value, dict):
        yield from (code for name, code in value.items() if name.endswith("error_code") and code)
        value = list(value.values())
    if isinstance(value, list):
        for each in value:
            yield from _errors(each)
