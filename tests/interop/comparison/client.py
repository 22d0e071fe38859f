"""What a sequence talks to: it sends requests to one system, and keeps the responses."""

import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any, NamedTuple

from partitions.clients.kafka.cluster import QUORUM_TOPIC
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from partitions.protocol.wire.schema import WireSchema, load_index, load_schema
from tests.interop.comparison.normalization import Normalizer, by_liveness
from tests.interop.comparison.sloppiness import sloppy
from tests.kits.broker.bodies import classes_of

RESPONSE_S = 60.0
SETTLE_S = 20.0
"""A state that lasts longer is not transient: its response is compared."""
TRANSIENT = frozenset(
    {
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
    }
)
_READ_GROUPS = (ApiKey.LIST_GROUPS, ApiKey.DESCRIBE_GROUPS)
_WITH_REPLICAS = (("acks", 1, -1), ("transaction_timeout", 1, 3000))
"""Values that would race with the replication, and what is sent instead. Kafka only waits for the
record of a transactional id as long as its transactions may take."""
_INDEX = load_index()


class System(NamedTuple):
    """A running broker."""

    name: str
    address: tuple[str, int]
    versions: dict[ApiKey, range]
    """Those that both systems serve."""
    first_epoch: int = 0
    """The leader epoch of a new partition."""
    is_sloppy: bool = False
    """Requests get the faults of `sloppiness`."""
    replicas: tuple[int, ...] = (1,)
    """The brokers of a sequence's partitions. The first is at `address`, and leads. The last
    of several is down."""


class Step(NamedTuple):
    """A request, and its normalized response."""

    api: ApiKey
    version: int
    situations: tuple[str, ...]
    request: dict[str, Any]
    response: dict[str, Any]


class Topic(NamedTuple):
    name: str
    id: bytes
    partitions: int


class ClosedError(Exception):
    """The broker closed the connection instead of responding. That is compared too."""


@dataclass
class Transcript:
    """What the connections of one sequence share."""

    system: System
    prefix: str
    past_ms: int
    versions: Random
    normalizer: Normalizer
    steps: list[Step] = field(default_factory=list)
    clients: list[Client] = field(default_factory=list)
    topics: list[str] = field(default_factory=list)


class Client:
    """One connection. Requests are given by their fields, with dicts for structs.

    Fields that the version lacks are left out, so one call serves all versions.
    """

    def __init__(self, transcript: Transcript, client_id: str = "comparison") -> None:
        self._transcript = transcript
        self._client_id = client_id
        self._open: tuple[socket.socket, wire.WireClient] | None = None
        self.first_epoch = transcript.system.first_epoch
        self.past_ms = transcript.past_ms
        """Ten minutes before the run began: the same for both systems, unlike their clocks."""
        transcript.clients.append(self)

    def another(self, client_id: str = "comparison") -> Client:
        """A further connection of the same sequence."""
        return Client(self._transcript, client_id)

    def name(self, suffix: str) -> str:
        """A name that no other sequence uses."""
        return self._transcript.prefix + suffix

    def version(self, api: ApiKey, low: int = 0, high: int = 99) -> int:
        """A random version that both serve."""
        served = self._transcript.system.versions[api]
        return self._transcript.versions.choice([each for each in served if low <= each <= high])

    def call(
        self,
        api: ApiKey,
        version: int | None = None,
        /,
        *,
        when: str | tuple[str, ...] = (),
        until: Callable[[Any], object] | None = None,
        only: Callable[[Any], object] | None = None,
        **fields: Any,
    ) -> Any:
        """Send a request, by default in a random version, and have its response compared.

        It is repeated while the response has a `TRANSIENT` error or, with `until`, until that is
        true of the response. `when` names the situation, for the list of differences. `only`
        removes from the response what belongs to other sequences. Raises ClosedError.
        """
        version = self.version(api) if version is None else version
        if api in _READ_GROUPS and self._transcript.system.replicas[1:]:
            # Kafka responds to a first join before its group is committed. A write waits for that,
            # and these names are in all partitions.
            self.ask(ApiKey.DELETE_GROUPS, groups_names=[f"none-{n}" for n in range(9)])
        return self._keep(
            api, version, when, fields, lambda: self.ask(api, version, until=until, **fields), only
        )

    def start(
        self,
        api: ApiKey,
        version: int | None = None,
        /,
        *,
        when: str | tuple[str, ...] = (),
        **fields: Any,
    ) -> Callable[[], Any]:
        """Send a request once. The result waits for its response, and has that compared."""
        version = self.version(api) if version is None else version
        self.send(api, version, **fields)
        return lambda: self._keep(api, version, when, fields, self._receive)

    def ask(
        self,
        api: ApiKey,
        version: int | None = None,
        /,
        *,
        until: Callable[[Any], object] | None = None,
        **fields: Any,
    ) -> Any:
        """Like `call`, but not compared, and by default in the last version."""
        version = self._transcript.system.versions[api][-1] if version is None else version
        deadline, pause_s = time.monotonic() + SETTLE_S, 0.005
        while True:
            self.send(api, version, **fields)
            response = self._receive()
            settled = until(response) if until else TRANSIENT.isdisjoint(errors(response))
            if settled or time.monotonic() > deadline:
                return response
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, 0.2)

    def send(self, api: ApiKey, version: int, /, **fields: Any) -> None:
        """Only send a request."""
        if self._open is None:
            opened = socket.create_connection(self._transcript.system.address, RESPONSE_S)
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._open = opened, wire.WireClient(self._client_id)
            self._responses: list[tuple[int, Any]] = []
        if self._transcript.system.replicas[1:]:
            fields |= {name: new for name, old, new in _WITH_REPLICAS if fields.get(name) == old}
        schema = schema_of(api)
        opened, client = self._open
        frame = client.ask(api, version, _build(schema, schema.request, fields))
        if self._transcript.system.is_sloppy:
            # Not the transcript's generator: the systems need different numbers of attempts.
            random = Random(f"{self._transcript.prefix} {len(self._transcript.steps)}")
            frame = sloppy(frame, version >= schema.flexible, random)
        opened.sendall(frame)

    def topic(self, suffix: str = "t", partitions: int = 1, configs: Any = None) -> Topic:
        """A new topic whose partitions serve. It is deleted after the sequence."""
        name = self.name(suffix)
        settings = [{"name": key, "value": str(value)} for key, value in (configs or {}).items()]
        nodes = self._transcript.system.replicas
        wanted: dict[str, Any] = {"num_partitions": partitions, "replication_factor": 1}
        if len(nodes) > 1:
            placed = [{"partition_index": each, "broker_ids": nodes} for each in range(partitions)]
            wanted = {"num_partitions": -1, "replication_factor": -1, "assignments": placed}
        wanted["name"] = name
        (created,) = self.ask(ApiKey.CREATE_TOPICS, topics=[{**wanted, "configs": settings}]).topics
        assert not created.error_code, created
        self._transcript.topics.append(name)
        self._transcript.normalizer.number("uuid", created.topic_id)
        ends = [{"partition_index": each, "timestamp": -1} for each in range(partitions)]
        self.ask(
            ApiKey.LIST_OFFSETS,
            until=lambda response: not errors(response),
            replica_id=-1,
            topics=[{"name": name, "partitions": ends}],
        )
        return Topic(name, created.topic_id, partitions)

    def catch_up(self) -> None:
        """Wait until the broker has read all that the controller has decided."""
        log = {"topic_name": QUORUM_TOPIC, "partitions": [{"partition_index": 0}]}
        end = self.ask(ApiKey.DESCRIBE_QUORUM, topics=[log]).topics[0].partitions[0].high_watermark
        self.ask(
            ApiKey.API_VERSIONS,
            3,
            until=lambda response: response.finalized_features_epoch >= end - 1,
            client_software_name="comparison",
            client_software_version="1",
        )

    def settle(self) -> None:
        """Wait until it has acted on that too: Kafka does so before it reads a later change."""
        self.catch_up()
        entity = [{"entity_type": "client-id", "entity_name": self.name("marker")}]
        for remove in (False, True):
            change = {"key": "producer_byte_rate", "value": 1.0, "remove": remove}
            self.ask(ApiKey.ALTER_CLIENT_QUOTAS, entries=[{"entity": entity, "ops": [change]}])
        self.catch_up()

    def clean_up(self, topic: str) -> None:
        """Delete this topic after the sequence, if it exists then."""
        if topic not in self._transcript.topics:
            self._transcript.topics.append(topic)

    def close(self) -> None:
        """The next request opens a new connection."""
        if self._open is not None:
            self._open[0].close()
            self._open = None

    def _receive(self) -> Any:
        assert self._open is not None
        opened, client = self._open
        while not self._responses:
            try:
                data = opened.recv(1 << 18)
            except ConnectionResetError:
                data = b""
            if not data:
                self.close()
                raise ClosedError
            self._responses += client.receive(data)
        return self._responses.pop(0)[1]

    def _keep(self, api, version, when, fields, receive, only=None) -> Any:
        situations = tuple(filter(None, (when,) if isinstance(when, str) else when))
        step = Step(api, version, situations, fields, {"connection": "closed"})
        try:
            response = receive()
        except ClosedError:
            self._transcript.steps.append(step)
            raise
        if only:
            only(response)
        if api is ApiKey.METADATA and (live := self._transcript.system.replicas[:-1]):
            by_liveness(response, live)
        normalized = self._transcript.normalizer.response(schema_of(api), version, response)
        self._transcript.steps.append(step._replace(response={"connection": "open", **normalized}))
        return response


def schema_of(api: ApiKey) -> WireSchema:
    return load_schema(_INDEX[api].name)


def errors(value: Any) -> list[int]:
    """All error codes in a response, or in a part of one, except NONE."""
    if isinstance(value, list | tuple):
        return [code for each in value for code in errors(each)]
    found = []
    if isinstance(value, wire.Message):
        for name in value.__slots__:
            inner = getattr(value, name)
            found += [inner] if name.endswith("error_code") and inner else errors(inner)
    return found


def _build(schema: WireSchema, kind: str, value: Any) -> Any:
    if value is None or kind.removeprefix("[]") not in schema.structs:
        return value
    if kind.startswith("[]"):
        return [_build(schema, kind[2:], each) for each in value]
    kinds = {each.name: each.type for each in schema.structs[kind]}
    fields = {name: _build(schema, kinds[name], each) for name, each in value.items()}
    return getattr(classes_of(schema.key), kind)(**fields)
