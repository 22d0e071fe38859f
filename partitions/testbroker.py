"""Runs Kafka brokers for tests, without a JVM or Docker, and injects faults into them.

Use `with kafka_broker() as kafka:`, or `bad_day()` for faults. The brokers run in separate
processes, which exit after the block or with this process, even if it is killed.
`partitions.pytest_plugin` offers them as fixtures. Both modules are imported into the tested
program, so they import none of our packages by name: the program may have its own `raftlog` or
`cli`.
"""

import itertools
import json
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path
from runpy import run_path
from threading import Lock
from typing import IO, TYPE_CHECKING, Any

from .clients.fixture.unmocked import subprocess

if TYPE_CHECKING:
    from .clients.fixture.admin import FixtureAdmin
    from .clients.fixture.rebalance import JoiningConsumer

STOP_S = 20.0
OWN_CLIENT = "quorate-fixture"
ONE_BROKER = (
    "dev",
    "--nodes=1",
    "--port=0",
    "--unsafe-no-fsync",
    "--stop-with-stdin",
    "--output=json",
)
OF_CLIENTS = ("--timeout=60", "--profile=none")
REGISTRY = (
    *("registry", "serve", "--listen=127.0.0.1:0", "--stop-with-stdin", "--output=json"),
    *OF_CLIENTS,
)
_BREAK_CONNECTIONS = (
    "begin",
    "begin_at_coordinator",
    "begin_shutdown",
    "begin_outage",
    "end",
    "nemesis",
    "fail_next",
    "lose_next",
)
_ADMIN = "admin"
_LIBRARIES = ("confluent-kafka", "aiokafka", "kafka-python", "schema-registry")
_END_OF_INPUT = b"\x04\n"
_USAGE = 2
"""The exit code of a command that refuses its arguments."""
_NOT_SECURE = (
    "these brokers have no users. Set `kafka_secure = true` in pytest's settings, or give "
    "`secure=True` to the test's mark, to `kafka_broker()` or to `bad_day()`"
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
        self._supervisor: Process | None = None
        """The process that runs the brokers, with faults or without."""
        self._registries: list[_Registry] = []
        """One schema registry for each open `own_schema_registry` block, the innermost last."""
        self._turn = Lock()
        self._own_bootstrap = bootstrap
        """The addresses for the fixture's own requests, which meet no proxy and do not count as the
        test's."""
        self._client_config = os.devnull
        """The file with the super user's client settings, in the secure mode."""
        self._security: dict[str, str] = {}
        """The settings of TLS and SASL from that file."""
        self._rebalances: list[JoiningConsumer] = []
        self._settings: dict[str, str] = {}
        """The broker settings that the test has given."""
        self._stack = ExitStack()

    def client_settings(
        self, library: str = "confluent-kafka", *, user: str | None = None
    ) -> dict[str, Any]:
        """Return the settings with which a client connects: the address, and in the secure mode
        also TLS and the credentials of `user`, by default of a super user.

        `library` is `confluent-kafka`, `aiokafka`, `kafka-python`, or `schema-registry` for
        confluent-kafka's `SchemaRegistryClient`. `user` is a name from `create_user`.
        """
        if library not in _LIBRARIES:
            raise ValueError(f"{library!r} is not one of {', '.join(_LIBRARIES)}")
        security = dict(self._security)
        if user not in (None, _ADMIN):
            if user not in self._admin.passwords:
                raise ValueError(f"there is no user {user!r}: `create_user` makes one")
            security |= {"sasl.username": user, "sasl.password": self._admin.passwords[user]}
        if library == "confluent-kafka":
            return {"bootstrap.servers": self.bootstrap, **security}
        if library == "schema-registry":
            return {"url": self.schema_registry, **(security and _for_registry(security))}
        return {"bootstrap_servers": self.bootstrap, **(security and _keywords(library, security))}

    def create_user(
        self,
        name: str,
        *,
        produce: str | Sequence[str] = (),
        consume: str | Sequence[str] = (),
        groups: str | Sequence[str] = (),
        transactional_ids: str | Sequence[str] = (),
    ) -> None:
        """Create a user of the secure mode, whose credentials `client_settings(user=name)` returns.

        The user may only create and write the topics of `produce`, read those of `consume`, and use
        these groups and transactional ids. `"*"` stands for all, and `"orders-*"` for a prefix.
        """
        if not self._security:
            raise RuntimeError(_NOT_SECURE)
        if name == _ADMIN or name in self._admin.passwords:
            raise ValueError(f"the user {name!r} exists already")
        permissions = [
            (kind, resource, operation)
            for kind, names, operation in (
                ("TOPIC", produce, "WRITE"),
                ("TOPIC", produce, "CREATE"),
                ("TOPIC", consume, "READ"),
                ("GROUP", groups, "READ"),
                ("TRANSACTIONAL_ID", transactional_ids, "WRITE"),
            )
            for resource in ([names] if isinstance(names, str) else dict.fromkeys(names))
        ]
        self._admin.create_user(name, permissions)
        self._wait_for_metadata()

    def _wait_for_metadata(self) -> None:
        if self._process is not None:  # Otherwise there is only one broker.
            self._do("wait_for_metadata")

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
        path = os.path.abspath(file)
        options = [f"--max-replicas={self.bootstrap.count(',') + 1}"]
        if _has_schemas(Path(file)):
            options.append(f"--schema-registry={self.schema_registry}")
        cluster = f"--bootstrap={self._own_bootstrap}", f"--client-config={self._client_config}"
        command = _command("cli.main", "apply", path, *options, *cluster, *OF_CLIENTS)
        done = subprocess.run(command, input=b"", capture_output=True, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr.decode(errors="replace").strip())

    def topics(self) -> set[str]:
        """Return the names of all topics except internal ones."""
        return self._admin.topics()

    def delete_topics(self, names: set[str]) -> None:
        """Delete the topics, and return when they and their committed offsets are gone."""
        self._admin.delete_topics(names)

    @cached_property
    def _admin(self) -> FixtureAdmin:
        from .clients.fixture.admin import FixtureAdmin

        own = {"bootstrap.servers": self._own_bootstrap, "client.id": OWN_CLIENT}
        return FixtureAdmin(own | self._security, self._tell_remover)

    def _tell_supervisor(self, command: str) -> None:
        # The supervisor's connection would count against a limit that is meant for the test.
        has_limit = any(name.startswith("max.connections") for name in self._settings)
        if self._supervisor is not None and not has_limit:
            self._supervisor.do(command)

    def _tell_remover(self, *command: Any) -> None:
        self._remover.do(*command)

    @cached_property
    def _remover(self) -> Process:
        return self._stack.enter_context(
            _quorate(module="partitions.clients.fixture.remove_members")
        )

    # --- fault injection

    def kill_leader(self, topic: str, partition: int = 0) -> Fault:
        """Kill the broker that leads the partition (kill -9). The others, if any, elect a new
        leader."""
        return self._begin("kill:one", topic, partition)

    def stop_leader(self, topic: str, partition: int = 0) -> Fault:
        """Shut the partition's leader down in order (SIGTERM), as in a rolling restart: it hands
        its partitions over first. It starts again when the fault ends."""
        return Fault(partial(self._do, "end", self._do("begin_shutdown", topic, partition)))

    def outage(self) -> Fault:
        """Kill all brokers. When the fault ends, they are back at the same addresses, with their
        records and committed offsets."""
        return Fault(partial(self._do, "end", self._do("begin_outage")))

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

    def fail_next(self, api: str, error: str, times: int = 1, *, topic: str | None = None) -> None:
        """Refuse the next requests of an API: `fail_next("Produce", "NOT_ENOUGH_REPLICAS")`.

        `api` and `error` are Kafka's names. Most clients retry retriable errors by themselves.

        With `topic`, only requests for that topic count, and their other topics are served. That
        works for Produce, Fetch, ListOffsets, Metadata, OffsetCommit, OffsetFetch, TxnOffsetCommit,
        OffsetForLeaderEpoch, CreateTopics, CreatePartitions and DeleteRecords. Other APIs raise
        ValueError.
        """
        self._do("fail_next", api, error, times, topic)

    def lose_next(self, api: str, times: int = 1, *, topic: str | None = None) -> None:
        """Carry out the next requests, but close the connection instead of responding.

        With `topic`, only requests for that topic count, as in `fail_next`. A Produce with `acks=0`
        has no response to lose, and does not count.
        """
        self._do("lose_next", api, times, topic)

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
        `fail_next` or `lose_next` still waits for a request. In the secure mode, each piece of
        encrypted data counts as a request."""
        requests, unmet = self._do("traffic")
        return requests, unmet

    def rebalance(self, group: str, *, wait: bool = True) -> None:
        """Cause a rebalance: another consumer joins the group, gets partitions, and leaves again.

        The group's members have to poll for that. The call waits up to 30 s, or with `wait=False`
        not at all. The rebalance then goes on in the background, until the test or the `with` block
        of the brokers ends.
        """
        from .clients.fixture.rebalance import JoiningConsumer

        command = _command("partitions.clients.fixture.join_group")
        self._rebalances.append(rebalance := JoiningConsumer(self._admin, group, command))
        if wait:
            rebalance.wait()

    def _end_rebalances(self) -> None:
        while self._rebalances:
            self._rebalances[-1].end()  # It stays in the list if this is interrupted.
            self._rebalances.pop().raise_error()

    def _begin(self, fault: str, topic: str, partition: int) -> Fault:
        return Fault(partial(self._do, "end", self._do("begin", fault, topic, partition)))

    def _do(self, command: str, *arguments: Any) -> Any:
        if self._process is None:
            raise RuntimeError(
                "this broker has no proxy, for speed, so faults cannot be injected. "
                "Mark the test with @pytest.mark.bad_day, or use `with bad_day() as kafka:`"
            )
        if command in _BREAK_CONNECTIONS:
            self._admin.had_faults = True
        return self._process.do(command, *arguments)


class _Registry:
    """A schema registry whose process starts when its URL is first needed."""

    def __init__(self, kafka: Kafka) -> None:
        self._kafka = kafka
        self._url = ""
        self._stack = ExitStack()
        self.stop = self._stack.close

    def url(self) -> str:
        if not self._url:
            used = self._kafka.topics()
            names = ("_schemas", *(f"_schemas-{number + 2}" for number in range(len(used))))
            topic = next(name for name in names if name not in used)
            config = self._kafka._client_config
            options = [f"--bootstrap={self._kafka._own_bootstrap}", f"--client-config={config}"]
            if self._kafka._security:
                options.append(f"--tls-cert={Path(config).with_name('broker-1.pem')}")
            process = self._stack.enter_context(_quorate(*REGISTRY, f"--topic={topic}", *options))
            self._url = process.read("schema registry")["url"]
        return self._url


class Process:
    """A `quorate` subprocess, which reads commands and prints results as JSON."""

    def __init__(self, process: subprocess.Popen[bytes], complaints: IO[bytes]) -> None:
        self._process = process
        self._complaints = complaints
        self._numbers = itertools.count()
        self._turn = Lock()

    def read(self, what: str = "broker") -> Any:
        """Read and parse the subprocess's next line of JSON. Raises RuntimeError if the subprocess
        has failed, and ValueError if it has refused a broker's settings. There is no timeout here,
        because the subprocess has its own."""
        return json.loads(self._line(what))

    def _line(self, what: str = "broker") -> bytes:
        assert self._process.stdout is not None
        if line := self._process.stdout.readline():
            return line
        is_refused = what == "broker" and self._process.wait(STOP_S) == _USAGE
        self._complaints.seek(0)
        said = self._complaints.read().decode(errors="replace")
        if is_refused and (last := said.strip().rpartition("\n")[2]).startswith("{"):
            raise ValueError(json.loads(last)["error"])
        raise RuntimeError(f"no {what}: {said}")

    def do(self, command: str, *arguments: Any) -> Any:
        """Send a command, such as `heal`, to the subprocess that runs the test's brokers, and
        return its result. `jepsen.live.fixture_brokers` defines the commands. Raises ValueError if
        the command is invalid."""
        assert self._process.stdin is not None
        tag = f"<command {next(self._numbers)} of {os.getpid()}>"
        with self._turn:
            with suppress(BrokenPipeError):  # the process has ended: `_line` has the reason
                self._process.stdin.write(json.dumps([tag, command, *arguments]).encode() + b"\n")
                self._process.stdin.flush()
            # A command that was interrupted, as by a test's timeout, has left its answer behind.
            while tag.encode() not in (line := self._line()):
                pass
        _, kind, result = json.loads(line)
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


def _keywords(library: str, security: Mapping[str, str]) -> dict[str, Any]:
    """Translate librdkafka's settings of TLS and SASL for aiokafka or kafka-python."""
    from ssl import create_default_context

    file = security["ssl.ca.location"]
    is_file = library == "kafka-python"
    return {
        "security_protocol": security["security.protocol"],
        "sasl_mechanism": security["sasl.mechanism"],
        "sasl_plain_username": security["sasl.username"],
        "sasl_plain_password": security["sasl.password"],
        **(
            {"ssl_cafile": file}
            if is_file
            else {"ssl_context": create_default_context(cafile=file)}
        ),
    }


def _for_registry(security: Mapping[str, str]) -> dict[str, str]:
    return {
        "ssl.ca.location": security["ssl.ca.location"],
        "basic.auth.user.info": f"{security['sasl.username']}:{security['sasl.password']}",
    }


def _as_text(settings: Mapping[str, object] | None) -> dict[str, str]:
    """Return broker settings with their values as in a properties file."""

    def text(value: object) -> str:
        if isinstance(value, list | tuple):
            return ",".join(map(text, value))
        return str(value).lower() if isinstance(value, bool) else str(value)

    if not isinstance(settings, Mapping | None):
        raise ValueError(f"settings={settings!r} is not a dict of broker settings")
    return {str(name): text(value) for name, value in (settings or {}).items()}


def _command(module: str, *arguments: str) -> list[str]:
    launcher = run_path(str(Path(__file__).parent.parent / "raftlog/launcher/run.py"))
    return list(launcher["command"](module, *arguments))


@contextmanager
def _quorate(
    *command: str, module: str = "cli.main", environment: Mapping[str, str] | None = None
) -> Iterator[Process]:
    """Run `quorate` with the arguments `command` in a subprocess, which ends with the `with` block
    or with this process."""
    owner = os.getpid()
    with (
        tempfile.TemporaryFile() as complaints,
        subprocess.Popen(
            _command(module, *command),
            stdin=subprocess.PIPE,  # the process stops when this is closed
            stdout=subprocess.PIPE,
            stderr=complaints,
            env=environment,
            start_new_session=True,  # Ctrl-C is handled by the tests, which stop it gracefully
        ) as process,
    ):
        assert process.stdin is not None
        try:
            yield Process(process, complaints)
        finally:
            with suppress(BrokenPipeError), process.stdin:
                if os.getpid() == owner:  # Closing is not enough: a forked child has the pipe too.
                    process.stdin.write(_END_OF_INPUT)
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()  # its brokers end by themselves


@contextmanager
def _brokers(
    command: Sequence[str],
    count: int,
    settings: Mapping[str, object] | None,
    secure: bool,
    port: int,
) -> Iterator[Kafka]:
    from .clients.fixture import ports

    ports.check(port)
    given = {"unsafe.kafka.defaults": "true", "unsafe.reuse.topic.names": "true"}
    given |= _as_text(settings)
    for name, text in given.items():  # Otherwise no topic could be created, and clients would wait.
        if name.endswith(".replication.factor") and text.strip().isdecimal():
            given[name] = str(min(int(text), count))
    options = [f"--fixture-settings={json.dumps(given)}", f"--fixture-port={port}"]
    options += ["--secure"] if secure else []
    # A broker would prefer a variable to the setting that the test has given.
    hidden = {f"QUORATE_{name.upper().replace('.', '_')}" for name in given}
    environment = {name: text for name, text in os.environ.items() if name not in hidden}
    with _quorate(*command, *options, environment=environment) as process:
        ready = process.read()
        kafka = Kafka(ready["bootstrap"], process if "own_bootstrap" in ready else None)
        kafka._own_bootstrap = ready.get("own_bootstrap", kafka.bootstrap)
        kafka._settings, kafka._supervisor = given, process
        if secure:
            kafka._client_config = ready["client_configs"][_ADMIN]
            lines = Path(kafka._client_config).read_text(encoding="utf-8").splitlines()
            kafka._security = dict(line.split("=", 1) for line in lines)
            del kafka._security["bootstrap.servers"]
        try:
            with kafka.own_schema_registry():
                yield kafka
        finally:
            for rebalance in kafka._rebalances:
                rebalance.stop()
            kafka._stack.close()
            if "_admin" in vars(kafka):
                kafka._admin.disconnect()


@contextmanager
def kafka_broker(
    *, settings: Mapping[str, object] | None = None, secure: bool = False, port: int = 0
) -> Iterator[Kafka]:
    """Start a broker on 127.0.0.1, and remove it with all its data after the block.

    `settings` are broker settings, such as `{"num.partitions": 3}`; a wrong one raises ValueError.
    `secure` turns on TLS, SCRAM and ACLs: see `Kafka.client_settings`. `port` is a fixed port in
    place of a free one; one that is taken raises ValueError.
    """
    with _brokers(ONE_BROKER, 1, settings, secure, port) as kafka:
        yield kafka


@contextmanager
def bad_day(
    brokers: int = 3,
    *,
    settings: Mapping[str, object] | None = None,
    secure: bool = False,
    port: int = 0,
) -> Iterator[Kafka]:
    """Start a cluster into which faults can be injected, and remove it after the block. The other
    arguments are those of `kafka_broker`."""
    command = ("jepsen", "brokers", str(brokers), "--output=json")
    with _brokers(command, brokers, settings, secure, port) as kafka:
        yield kafka
