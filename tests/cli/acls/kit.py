"""Brokers with ACLs, on which commands run as an administrator or as the user alice."""

import re
import shlex
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from metadata.cluster.acls import (
    Acl,
    AclFilter,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from partitions.broker.security import Principal
from partitions.broker.security.audit import AuditLog
from partitions.clients.copy.cluster import describing
from partitions.clients.kafka import (
    Address,
    Client,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    configs,
    records,
    sockets,
    topics,
)
from partitions.clients.kafka.groups import descriptions
from partitions.clients.tools.admin.configs import BROKER, GROUP, TOPIC
from partitions.clients.tools.admin.queues.journal import REPLAY_GROUP
from partitions.clients.tools.security import acls
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch, parse_header
from partitions.testing import SimCluster
from partitions.testing.serving import ServerConnection
from raftlog import launcher
from tests.kits.cli.runner import Result, Runner, send_commands_to
from tests.kits.live.cluster import STOP_S
from tests.kits.live.sasl_broker import SaslBroker, sasl_broker
from tests.kits.live.waiting import wait_for
from tests.kits.sim.clusters import batch_of

USER, PASSWORD = "alice", "a-long-password"
SETTINGS = {acls.AUTHORIZER: acls.STANDARD, "super.users": "User:ANONYMOUS"}
for _name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
    SETTINGS |= {f"{_name}.num.partitions": "1", f"{_name}.replication.factor": "1"}
_CONNECT = ServerConnection.__init__


def acl(text: str, permission: int = AclPermission.ALLOW, user: str = USER) -> Acl:
    """From `READ topic:orders`, `READ group:prefix*` or `ALTER cluster`."""
    operation, resource = text.split()
    kind, _, name = resource.partition(":")
    is_prefix = name != "*" and name.endswith("*")
    return Acl(
        AclResourceType[kind.upper().replace("-", "_")],
        name.removesuffix("*") if is_prefix else name or "kafka-cluster",
        PatternType.PREFIXED if is_prefix else PatternType.LITERAL,
        *(f"User:{user}", "*", AclOperation[operation], permission),
    )


class Site:
    """A cluster, with a client and a command line of its super user."""

    quorate: Runner
    client: Client

    def run(self, work: Any) -> Any:
        raise NotImplementedError

    def command(self, line: str, *, as_user: bool = False) -> Result:
        raise NotImplementedError

    def denials(self) -> list[str]:
        """The refusals in the audit log so far, written like ACLs."""
        raise NotImplementedError

    def admin(self, *lines: str) -> None:
        for line in lines:
            result = self.command(line)
            assert result.code == 0, (line, result)

    def prepare(self, steps: Iterable[Any]) -> None:
        """Run commands of the administrator, and functions of this site."""
        for step in steps:
            self.admin(step) if isinstance(step, str) else step(self)

    def user(self, line: str) -> Result:
        return self.command(line, as_user=True)

    def allow(self, *texts: str) -> None:
        self.add(map(acl, texts))

    def add(self, some: Iterable[Acl]) -> None:
        if added := list(some):
            self.run(acls.add(self.client, added))

    def write(self, topic: str, *values: bytes, **fields: Any) -> None:
        written = [Record(n, value=value, **fields) for n, value in enumerate(values)]
        batch = build_batch(written, base_timestamp=self.client.network.wall_ms())
        self.run(records.produce(self.client, TopicPartition(topic, 0), bytes(batch)))


class SimSite(Site):
    def __init__(
        self,
        quorate: Runner,
        monkeypatch: pytest.MonkeyPatch,
        nodes: int = 1,
        settings: dict[str, str] | None = None,
        voters: tuple[int, ...] = (),
    ) -> None:
        factor = {"default.replication.factor": str(min(nodes, 3))}
        settings = SETTINGS | factor | (settings or {})
        self.quorate, self._as_user = quorate, False
        self.cluster = SimCluster(1, nodes, voters=voters, settings=settings, whole_trace=False)
        self.cluster.start()
        self.run(self.cluster.all_alive())
        send_commands_to(self.cluster, monkeypatch)
        self.client = Client(self.cluster.network(), self.cluster.bootstrap, retry=RetryPolicy(30))

        def connect(connection: ServerConnection, *arguments: Any) -> None:
            _CONNECT(connection, *arguments)
            if self._as_user:  # Simulated clients do not authenticate.
                connection._session.authenticated(Principal("User", USER))

        def refused(_log: AuditLog, _caller: Any, operation: Any, resource: Any) -> None:
            self._denials.append(f"{operation.name} {resource.kind.name.lower()}:{resource.name}")

        self._denials: list[str] = []
        monkeypatch.setattr(ServerConnection, "__init__", connect)
        monkeypatch.setattr(AuditLog, "refused", refused)

    def denials(self) -> list[str]:
        return list(self._denials)

    def run(self, work: Any) -> Any:
        return self.cluster.run(work)

    def command(self, line: str, *, as_user: bool = False) -> Result:
        self._as_user = as_user
        try:
            return self.quorate(*shlex.split(line))
        finally:
            self._as_user = False

    def add(self, some: Iterable[Acl]) -> None:
        super().add(some)
        self.sleep(0.3)  # All brokers apply them.

    def write_as_user(self, topic: str, value: bytes) -> None:
        admin, self._as_user = self.client, True
        self.client = Client(self.cluster.network(), self.cluster.bootstrap, retry=RetryPolicy(30))
        try:
            self.write(topic, value)
        finally:
            self.client, self._as_user = admin, False

    def sleep(self, seconds: float) -> None:
        self.run(self.client.network.sleep(seconds))

    def kill(self, node: int) -> None:
        """Kill a broker, and wait until the others have missed it and elected new leaders."""
        self.cluster.brokers[node].kill()
        while node in self.run(self.client.brokers()):
            self.sleep(1)
        self.sleep(5)

    def begin(self, name: str, topic: str) -> None:
        """Leave a transaction of this id open in partition 0."""
        producer = self.cluster.transactional_producer(name, timeout_ms=600_000)
        self.run(producer.start())
        self.run(producer.produce(topic, 0, _transactional(*producer.identity)))

    def hang(self, topic: str) -> None:
        """Leave a transaction that no coordinator knows open in partition 0."""
        batch = bytearray(_transactional(999, 4))
        replica = self.cluster.replicas(topic, 0)[self.cluster.leader(topic, 0).node]
        replica.append(memoryview(batch), parse_header(batch), acks=-1, on_done=lambda _: None)
        self.sleep(0.3)


def _transactional(producer_id: int, epoch: int) -> bytes:
    producer = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 0}
    return batch_of(b"x", transactional=True, **producer)


class LiveSite(Site):
    """A broker's process, for the commands that need real sockets. Tests share it."""

    source: LiveSite
    """Another broker, which a mirror copies into this one."""

    def __init__(self, quorate: Runner, broker: SaslBroker, folder: Path) -> None:
        self.quorate, self.broker = quorate, broker
        self.user_file = folder / f"{USER}.properties"
        self.user_file.write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
            f"sasl.username={USER}\nsasl.password={PASSWORD}\n"
        )
        host, _, port = broker.open.rpartition(":")
        self.client = Client(sockets.Sockets("tests"), [Address(host, int(port))])

    def run(self, work: Any) -> Any:
        return sockets.run(work)

    def denials(self) -> list[str]:
        refusal = r"access refused.* operation=(\w+) .*resource=(\S+)"
        return [" ".join(each) for each in re.findall(refusal, self.broker.log.read_text())]

    def options(self, as_user: bool, names: tuple[str, str] = ("-b", "--client-config")) -> str:
        """The options that lead a command to this broker."""
        if as_user:
            return f"{names[0]} {self.broker.closed} {names[1]} {self.user_file}"
        return f"{names[0]} {self.broker.open}"

    def command(self, line: str, *, as_user: bool = False) -> Result:
        own, dashes, program = line.partition(" -- ")
        return self.quorate(*shlex.split(f"{own} {self.options(as_user)}{dashes}{program}"))

    def serve(self, line: str, use: Callable[[str], str] = str, *, as_user: bool = False) -> Result:
        """Run a command that goes on, and `use` it once it has printed its first line."""
        words = launcher.quorate(*shlex.split(f"{line} {self.options(as_user)}"))
        out, err = Path("stdout"), Path("stderr")

        def has_begun() -> bool:
            has_ended = process.poll() is not None
            return has_ended or "\n" in out.read_text() or "AUTHORIZATION" in err.read_text()

        with (
            out.open("w") as stdout,
            err.open("w") as stderr,
            subprocess.Popen(words, stdout=stdout, stderr=stderr) as process,
        ):
            try:
                wait_for(has_begun, STOP_S, line)
                result = "".join(map(use, out.read_text().splitlines()[:1]))
            finally:
                process.terminate()
        return Result(process.returncode, result, err.read_text())

    def clear(self) -> None:
        """Remove all that a test has left."""
        run, client = self.run, self.client
        run(acls.remove(client, "everybody", [AclFilter()]))
        for topic in run(client.metadata()).topics:
            if not topic.is_internal:
                run(configs.alter(client, TOPIC, {topic.name: {"cleanup.policy": "delete"}}))
                run(topics.delete(client, topic.name))
        for name, own in run(describing.group_settings(client)).items():
            run(configs.alter(client, GROUP, {name: dict.fromkeys(own)}))
        run(
            configs.alter(
                client, BROKER, {"": dict.fromkeys(run(describing.cluster_settings(client)))}
            )
        )

        names = [each.group for each in run(descriptions.list_groups(client))[0]]
        for name in [each for each in names if each.startswith(REPLAY_GROUP)]:
            # A replay that has failed stays a member until its session ends.
            members = run(descriptions.describe(client, name)).members
            leaving = [
                wire.leave_group.MemberIdentity(member_id=x.id, group_instance_id=x.instance_id)
                for x in members
            ]
            request = wire.leave_group.LeaveGroupRequest(group_id=name, members=leaving)
            run(client.send(CoordinatorDestination(name), request))
        failures = run(descriptions.delete(client, names))
        assert not any(failures.values()), failures


@contextmanager
def live_broker(folder: Path) -> Iterator[SaslBroker]:
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    login = f'{module} required user_{USER}="{PASSWORD}";'
    settings = SETTINGS | {
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.closed.plain.sasl.jaas.config": login,
        "group.initial.rebalance.delay.ms": "0",
        "wal.part.bytes": str(2 << 20),
    }
    given = [f"{name}={value}" for name, value in settings.items()]
    with sasl_broker(folder, *given, cluster_id=folder.name) as broker:
        yield broker
