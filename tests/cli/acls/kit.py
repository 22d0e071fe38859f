"""Simulated brokers with ACLs, on which commands run as an administrator or as the user alice."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from typing import Any

import pytest

from metadata.cluster.acls import Acl, AclOperation, AclPermission, AclResourceType, PatternType
from partitions.client import Client, RetryPolicy, TopicPartition, records
from partitions.records import Record, build_batch, parse_header
from partitions.security import Principal
from partitions.testing import SimCluster
from partitions.testing.serving import ServerConnection
from partitions.tools.security import acls
from tests.cli.conftest import Result, Runner, send_commands_to
from tests.partitions.kit import batch_of

USER = "alice"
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

    def admin(self, *lines: str) -> None:
        for line in lines:
            result = self.command(line)
            assert result.code == 0, (line, result)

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

        monkeypatch.setattr(ServerConnection, "__init__", connect)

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
