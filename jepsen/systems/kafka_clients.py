"""Creates the clients of all workloads for brokers that speak Kafka's protocol."""

import json
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from itertools import cycle
from threading import Lock
from typing import Any, ClassVar

from jepsen.clients import kafka, tables
from jepsen.clients.blocking import BlockingClientAdapter, sockets
from jepsen.clients.client import Client
from jepsen.clients.groups import GroupClient
from jepsen.clients.members import WorkloadGroup
from jepsen.clients.new_producer import NewProducers
from jepsen.clients.share_groups import ShareClient
from jepsen.clients.subprocess_client import SubprocessClient
from jepsen.clients.topics import TopicsClient
from jepsen.workloads.queue import KEYS
from partitions.clients import kafka as protocol
from partitions.clients.kafka import Address, ClientError, topics
from partitions.clients.kafka.groups import descriptions
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import join


class _TransactionClients:
    """Starts the clients with transactions. Every other one takes over the transactional id of a
    client that has ended, like an application that is restarted. The rest leave such a client's
    last transaction to its timeout."""

    def __init__(self) -> None:
        self._by_id: dict[str, SubprocessClient] = {}
        self._takes_over = cycle([True, False])
        self._lock = Lock()

    def start(self, bootstrap: str, name: str, settings: Mapping[str, Any]) -> SubprocessClient:
        with self._lock:
            ended = [each for each, client in self._by_id.items() if not client.is_running]
            for each in ended:
                del self._by_id[each]
            takes_over = bool(ended) and next(self._takes_over)
            id_ = ended[0] if takes_over else f"{name}-{secrets.token_hex(8)}"
            client = self._by_id[id_] = SubprocessClient(
                "jepsen.clients.transactions:TransactionClient",
                *(bootstrap, name, id_, json.dumps(settings)),
            )
        return client


@dataclass(frozen=True)
class KafkaClients:
    """Creates the workloads' clients and topics for one cluster with Kafka's protocol.

    Brokers are given as pairs of host and port. A client prefers the first one. Use one instance
    for all clients of a run: they take turns at small fetches, and pass transactional ids on.
    """

    kinds: ClassVar[frozenset[str]] = frozenset(
        ["queue", "group", "txn", "offsets", "admin", "share", "table"]
    )

    replicas: int = 3
    name: str = kafka.NAME
    """The names of topics, consumer groups and transactional ids begin with this prefix."""
    topic_settings: Mapping[str, str] = field(default_factory=dict)
    """`create_topics` gives its topics these settings."""
    table_settings: Mapping[str, str] = field(default_factory=lambda: tables.BY_TIME)
    """The compacted topic of the workload `table` gets these settings."""
    producer_settings: Mapping[str, Any] = field(default_factory=dict)
    """Additional librdkafka settings, such as `acks`, for the workloads' producers that use no
    transactions."""
    client_settings: Mapping[str, str] = field(default_factory=dict)
    """The TLS and SASL settings for the clients that use librdkafka."""
    security: Security = field(default_factory=Security)
    """The TLS and SASL settings for the clients that use our own Kafka client."""
    _fetch_limits: Iterator[Mapping[str, int]] = field(
        default_factory=lambda: cycle([{}, kafka.SMALL_FETCHES]), init=False, compare=False
    )
    _transaction_clients: _TransactionClients = field(
        default_factory=_TransactionClients, init=False, compare=False
    )

    def create_topics(self, brokers: Sequence[tuple[str, int]], timeout_s: float = 60) -> None:
        """Create the topics that the workloads need beforehand. Raises Unsuitable."""
        kafka.create_topics(
            _bootstrap(brokers),
            KEYS,
            self.replicas,
            timeout_s,
            self.topic_settings,
            name=self.name,
            settings=self.client_settings,
        )

    def client(
        self, kind: str, brokers: Sequence[tuple[str, int]], instance: str | None = None
    ) -> Client:
        """Create a test client. `kind` says which workload's operations it executes, such as
        `queue`, `txn` or `share`. For the kind `offsets`, which commits offsets in a consumer
        group, `instance` is the `group.instance.id` of a static member."""
        addresses, network = [Address(*each) for each in brokers], sockets(self.security)
        if kind in ("offsets", "share"):
            partitions = {key: kafka.place(key, self.name) for key in KEYS}
            group = WorkloadGroup(group_name(self.name, kind), network, addresses, partitions)
            if kind == "share":
                return BlockingClientAdapter(
                    ShareClient(
                        group, secrets.token_hex(8), dead_letter_topic=self._dead_letter_topic
                    )
                )
            return BlockingClientAdapter(GroupClient(group, instance))
        if kind == "admin":
            return BlockingClientAdapter(
                TopicsClient(network, addresses[0], self.replicas, f"{self.name}-")
            )
        if kind == "table":
            topic, settings = f"{self.name}-table", self.table_settings
            return BlockingClientAdapter(
                tables.TableClient(network, addresses[0], self.replicas, topic, settings)
            )
        consumer = next(self._fetch_limits)
        if kind == "txn":
            more = {"common": dict(self.client_settings), "consumer": consumer}
            return self._transaction_clients.start(_bootstrap(brokers), self.name, more)
        return kafka.KafkaClient(
            _bootstrap(brokers),
            name=self.name,
            # They could not follow librdkafka's settings, such as acks=1.
            new_producers=None if self.producer_settings else NewProducers(network, addresses),
            common=self.client_settings,
            producer=self.producer_settings,
            consumer=consumer,
        )

    @property
    def _dead_letter_topic(self) -> str:
        return f"dlq.{self.name}"

    def connect(self, brokers: Sequence[tuple[str, int]], timeout_s: float) -> protocol.Client:
        """Create a client for administration, which retries its requests for `timeout_s`."""
        addresses = [Address(*each) for each in brokers]
        network = Sockets(kafka.NAME, self.security, doubts_settings=True)
        return protocol.Client(network, addresses, timeout_s=timeout_s)

    def remove(self, brokers: Sequence[tuple[str, int]], timeout_s: float = 30) -> list[str]:
        """Delete the topics and groups that the workloads' clients have created on the cluster.
        Return a line, with the reason, for each one that could not be deleted."""
        with closing(self.connect(brokers, timeout_s)) as client:
            try:
                return run(self._remove(client))
            except ClientError as error:
                return [f"the topics and groups that begin with {self.name}: {error.reason}"]

    async def _remove(self, client: protocol.Client) -> list[str]:
        names = [each.name or "" for each in (await client.metadata()).topics]
        deleted = await topics.delete_all(client, filter(self._is_own, names), idempotent=True)
        left = [f"topic {name}: {error.reason}" for name, error in deleted.items() if error]
        groups, silent = await descriptions.list_groups(client)
        left += [f"groups of broker {node}: {error.reason}" for node, error in silent.items()]
        own = [each.group for each in groups if self._is_own(each.group)]
        deadline = client.network.now_s() + client.timeout_s
        while own:  # members that did not leave stay until their sessions end
            errors = await descriptions.delete(client, own)
            is_late, own = client.network.now_s() > deadline, []
            for name, error in errors.items():
                if error is None or error.code is ErrorCode.GROUP_ID_NOT_FOUND:
                    continue
                if error.code is ErrorCode.NON_EMPTY_GROUP and not is_late:
                    own.append(name)
                else:
                    left.append(f"group {name}: {error.reason}")
            await client.network.sleep(1 if own else 0)
        return left

    def _is_own(self, name: str) -> bool:
        return name in (self.name, self._dead_letter_topic) or name.startswith(f"{self.name}-")


def group_name(prefix: str, kind: str) -> str:
    """Return the name of the group that the clients of the kind `offsets` or `share` join."""
    return f"{prefix}-{kind}"


def _bootstrap(brokers: Sequence[tuple[str, int]]) -> str:
    return ",".join(join(host, port) for host, port in brokers)
