"""Runs Kafka brokers for tests, without a JVM or Docker, and injects faults into them.

Use `with kafka_broker() as kafka:`, or `bad_day()` for faults. The brokers run in separate
processes, which exit after the block or with this process, even if it is killed.
`partitions.pytest_plugin` offers them as fixtures. Both modules are imported into the tested
program, so they import none of our packages by name: the program may have its own `raftlog` or
`cli`.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path
from runpy import run_path
from threading import Lock
from time import monotonic
from typing import IO, TYPE_CHECKING, Any

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

STOP_S = 20.0
ADMIN_S = 30.0
OWN_CLIENT = "quorate-fixture"
ONE_BROKER = (
    "dev",
    "--nodes=1",
    "--port=0",
    "--unsafe-no-fsync",
    "--stop-with-stdin",
    "--output=json",
)
OF_CLIENTS = ("--timeout=60", "--profile=none", f"--client-config={os.devnull}")
REGISTRY = (
    *("registry", "serve", "--listen=127.0.0.1:0", "--stop-with-stdin", "--output=json"),
    *OF_CLIENTS,
)


class Fault:
    """An injected fault. It lasts until `heal`, or until the end of its `with` statement."""

    def __init__(self, end: Callable[[], object]) -> None:
        self._end = end

    def __enter__(self) -> None:
        pass

    def __exit__(self, *exception: object) -> None:
        self._end()


class Kafka:
    """A test's handle on one or several running brokers: their address, their topics, and fault
    injection."""

    def __init__(self, bootstrap: str, process: Process | None = None) -> None:
        """`process` is the subprocess that injects faults. Without it, fault injection raises
        RuntimeError."""
        self.bootstrap = bootstrap
        """The bootstrap servers for clients: host:port, separated by commas."""
        self._process = process
        self._registries: list[_Registry] = []
        """This is a stack with one schema registry for each open `own_schema_registry` block."""
        self._turn = Lock()

    @property
    def schema_registry(self) -> str:
        """The URL of a schema registry on these brokers, which is started when first used."""
        with self._turn:
            if not self._registries:
                raise RuntimeError(
                    "`schema_registry` is only available inside `with kafka.own_schema_registry():`"
                )
            return self._registries[-1].url()

    @contextmanager
    def own_schema_registry(self) -> Iterator[None]:
        """Give the code inside this `with` block its own empty schema registry, whose URL is the
        attribute `schema_registry`. The registry's topic is not deleted afterwards."""
        self._registries.append(_Registry(self))
        try:
            yield
        finally:
            self._registries.pop().stop()

    def apply(self, file: str | os.PathLike[str]) -> None:
        """Create the topics, schemas and other resources that `file` declares, by running the
        command `quorate apply` on it. Topics get at most as many replicas as there are brokers.
        Raises RuntimeError with the command's error output if it fails."""
        options = [
            f"--bootstrap={self.bootstrap}",
            f"--max-replicas={self.bootstrap.count(',') + 1}",
        ]
        if _has_schemas(Path(file)):
            for registry in self._registries[-1:]:  # It is not the test that asks for it.
                registry.options = [f"-Xclient.id={OWN_CLIENT}"]
            options.append(f"--schema-registry={self.schema_registry}")
        command = _command(
            "apply", os.path.abspath(file), *options, *OF_CLIENTS, f"-Xclient.id={OWN_CLIENT}"
        )
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr.decode(errors="replace").strip())

    def topics(self) -> set[str]:
        """Return the names of all topics except internal ones."""
        present = self._admin.list_topics(timeout=ADMIN_S).topics
        return {name for name in present if not name.startswith("__")}

    def delete_topics(self, names: set[str]) -> None:
        """Delete the topics, and return when they and their committed offsets are gone."""
        if "_schemas" in names:  # brokers protect it while it is compacted
            from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

            policy = ConfigEntry(
                "cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SET
            )
            plain = ConfigResource("topic", "_schemas", incremental_configs=[policy])
            self._admin.incremental_alter_configs([plain])[plain].result(ADMIN_S)
        if names:
            for deleted in self._admin.delete_topics(sorted(names)).values():
                deleted.result(ADMIN_S)

    @cached_property
    def _admin(self) -> AdminClient:
        from confluent_kafka.admin import AdminClient

        # Without log output: the client outlives the broker for a moment.
        return AdminClient(
            {"bootstrap.servers": self.bootstrap, "client.id": OWN_CLIENT, "log_level": 0}
        )

    # --- fault injection

    def kill_leader(self, topic: str, partition: int = 0) -> Fault:
        """Kill the broker that leads the partition (kill -9). The others, if any, elect a new
        leader."""
        return self._begin("kill:one", topic, partition)

    def kill_coordinator(self, group: str) -> Fault:
        """Kill the broker that coordinates a group (kill -9). Another one, if any, takes over."""
        return Fault(partial(self._do, "end", self._do("begin_at_coordinator", "kill:one", group)))

    def pause(self, topic: str, partition: int = 0) -> Fault:
        """Freeze the process of the broker that leads the partition: its connections stay open, but
        it does not respond."""
        return self._begin("pause:one", topic, partition)

    def partition(self, topic: str, links: str = "unplugged", partition: int = 0) -> Fault:
        """Cut the partition's leader off from clients and other brokers, or only from some of them.

        With `links="clients"` it is cut off from clients only, and with `"one"` from brokers only.
        With `"unheard"` the other brokers receive nothing from it, and with `"deaf"` it receives
        nothing from them. Data sent in the meantime arrives after the heal.
        """
        return self._begin(f"partition:{links}", topic, partition)

    def slow(self, *apis: str, seconds: float = 0.5) -> Fault:
        """Delay the requests of the named APIs, such as `"Fetch"`, by `seconds`. Without names,
        delay all requests."""
        self._do("slow", apis, seconds)
        return Fault(partial(self._do, "slow", apis, 0))

    def fail_next(self, api: str, error: str, times: int = 1) -> None:
        """Refuse the next requests of an API: `fail_next("Produce", "NOT_ENOUGH_REPLICAS")`.

        `api` and `error` are Kafka's names. Most clients retry retriable errors by themselves.
        """
        self._do("fail_next", api, error, times)

    def lose_next(self, api: str, times: int = 1) -> None:
        """Carry out the next requests, but close the connection instead of responding."""
        self._do("lose_next", api, times)

    def nemesis(self, faults: Sequence[str], seed: int) -> None:
        """Inject random faults of the given kinds until `heal` is called. The kinds are those of
        `quorate jepsen`, and `seed` decides the order."""
        self._do("nemesis", faults, seed)

    def heal(self) -> None:
        """End all injected faults, and return when the cluster has recovered."""
        self._do("heal")

    def begin_test(self) -> None:
        """Start a new test on these brokers: reset the list of injected faults (see `story`) and
        the count of client requests (see `traffic`)."""
        self._do("begin_test")

    def story(self) -> list[str]:
        """Return a line for each fault that was injected since `begin_test`, with its time."""
        story: list[str] = self._do("story")
        return story

    def traffic(self) -> tuple[int, list[str]]:
        """Return the number of client requests since `begin_test`, and the APIs for which
        `fail_next` or `lose_next` still waits for a request."""
        requests, unmet = self._do("traffic", OWN_CLIENT)
        return requests, unmet

    def rebalance(self, group: str) -> None:
        """Cause a rebalance: another consumer joins the group, gets partitions, and leaves
        again."""
        from confluent_kafka import Consumer, ConsumerGroupType

        found = self._describe(group)
        members = [member.assignment.topic_partitions for member in found.members]
        topics = sorted({each.topic for partitions in members for each in partitions})
        if not topics:
            raise ValueError(f"no consumer of group {group!r} has a partition now")
        protocol = (
            {"group.protocol": "consumer", "group.remote.assignor": found.partition_assignor}
            if found.type == ConsumerGroupType.CONSUMER
            else {"partition.assignment.strategy": found.partition_assignor}
        )
        joined: list[object] = []
        consumer = Consumer(
            {
                "bootstrap.servers": self.bootstrap,
                "group.id": group,
                "enable.auto.commit": False,
                "log_level": 0,
                **protocol,
            }
        )
        consumer.subscribe(topics, on_assign=lambda _, partitions: joined.append(partitions))
        deadline = monotonic() + ADMIN_S
        is_done = False
        with closing(consumer):
            while not is_done and monotonic() < deadline:
                consumer.poll(0.1)
                # With KIP-848, `on_assign` is not called for a member that gets no partition.
                is_done = bool(joined) or self._is_stable_with(group, consumer.memberid())
        if not is_done:
            raise TimeoutError(
                f"no consumer could join group {group!r}: do its members still poll?"
            )

    def _is_stable_with(self, group: str, member: str | None) -> bool:
        found = self._describe(group)
        return found.state.name == "STABLE" and member in [each.member_id for each in found.members]

    def _describe(self, group: str) -> Any:
        return self._admin.describe_consumer_groups([group])[group].result(ADMIN_S)

    def _begin(self, fault: str, topic: str, partition: int) -> Fault:
        return Fault(partial(self._do, "end", self._do("begin", fault, topic, partition)))

    def _do(self, command: str, *arguments: Any) -> Any:
        if self._process is None:
            raise RuntimeError(
                "this broker has no proxy, for speed, so faults cannot be injected. "
                "Mark the test with @pytest.mark.bad_day, or use `with bad_day() as kafka:`"
            )
        return self._process.do(command, *arguments)


class _Registry:
    """A schema registry whose process starts when its URL is first needed."""

    def __init__(self, kafka: Kafka) -> None:
        self._kafka = kafka
        self._url = ""
        self.options: list[str] = []
        self._stack = ExitStack()
        self.stop = self._stack.close

    def url(self) -> str:
        if not self._url:
            used = self._kafka.topics()
            names = ("_schemas", *(f"_schemas-{number + 2}" for number in range(len(used))))
            topic = next(name for name in names if name not in used)
            where = (f"--bootstrap={self._kafka.bootstrap}", f"--topic={topic}")
            process = self._stack.enter_context(_quorate(*REGISTRY, *where, *self.options))
            self._url = process.read("schema registry")["url"]
        return self._url


class Process:
    """A `quorate` subprocess, which reads commands and prints results as JSON."""

    def __init__(self, process: subprocess.Popen[bytes], complaints: IO[bytes]) -> None:
        self._process = process
        self._complaints = complaints
        self._turn = Lock()

    def read(self, what: str = "broker") -> Any:
        """Read and parse the subprocess's next line of JSON. Raises RuntimeError if the subprocess
        has failed. There is no timeout here, because the subprocess has its own."""
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            self._complaints.seek(0)
            raise RuntimeError(f"no {what}: {self._complaints.read().decode(errors='replace')}")
        return json.loads(line)

    def do(self, command: str, *arguments: Any) -> Any:
        """Send a command, such as `heal`, to the subprocess that runs the test's brokers, and
        return its result. `jepsen.live.fixture_brokers` defines the commands. Raises ValueError if
        the command is invalid."""
        assert self._process.stdin is not None
        with self._turn:
            with suppress(BrokenPipeError):  # the process has ended: `read` has the reason
                self._process.stdin.write(json.dumps([command, *arguments]).encode() + b"\n")
                self._process.stdin.flush()
            kind, result = self.read()
        if kind == "error":
            raise ValueError(result)
        return result


def _has_schemas(file: Path) -> bool:
    """Return whether `file`, a TOML file of resources for the command `quorate apply`, declares
    schemas for the registry. An unreadable file counts as having none, and is left for that command
    to report."""
    import tomllib

    with suppress(OSError, ValueError, RecursionError):
        data = file.read_bytes()
        text = data.decode(json.detect_encoding(data)).replace("\r", "\n")
        return bool(tomllib.loads(text).get("schemas"))
    return False


def _command(*arguments: str) -> list[str]:
    launcher = run_path(str(Path(__file__).parent.parent / "raftlog/launcher/run.py"))
    return list(launcher["quorate"](*arguments))


@contextmanager
def _quorate(*command: str) -> Iterator[Process]:
    """Run `quorate` with the arguments `command` in a subprocess, which ends with the `with` block
    or with this process."""
    with (
        tempfile.TemporaryFile() as complaints,
        subprocess.Popen(
            _command(*command),
            stdin=subprocess.PIPE,  # the process stops when this is closed
            stdout=subprocess.PIPE,
            stderr=complaints,
            start_new_session=True,  # Ctrl-C is handled by the tests, which stop it gracefully
        ) as process,
    ):
        assert process.stdin is not None
        try:
            yield Process(process, complaints)
        finally:
            process.stdin.close()
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()  # its brokers end by themselves


@contextmanager
def kafka_broker() -> Iterator[Kafka]:
    """Start a broker on a free port of 127.0.0.1, and remove it with all its data after the
    block."""
    with _quorate(*ONE_BROKER) as process:
        kafka = Kafka(process.read()["bootstrap"])
        with kafka.own_schema_registry():
            yield kafka


@contextmanager
def bad_day(brokers: int = 3) -> Iterator[Kafka]:
    """Start a cluster into which faults can be injected, and remove it after the block."""
    with _quorate("jepsen", "brokers", str(brokers)) as process:
        _, bootstrap = process.read()
        kafka = Kafka(bootstrap, process)
        with kafka.own_schema_registry():
            yield kafka
