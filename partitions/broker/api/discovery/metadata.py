"""Handles Metadata (3), which lists brokers, topics, partitions and leaders from this broker's
metadata image.

Every leader is also in the response's list of brokers, with its address on the client's listener.
Fenced brokers are omitted unless they lead, or may lead behind a network partition
(`leader_guesses`). `isr_nodes` leaves out the `offline_replicas`, and the replicas that are behind
(`partitions.broker.replicas.isr`).

As in Kafka, a topic that is requested repeatedly gets one result.

With `auto.create.topics.enable`, missing topics are created. As in Kafka, the response does not
wait for them: a topic is unknown until it can be used, and the client retries.

Encoded responses are cached until the image or the leaders change, because all clients of a cluster
send the same requests.
"""

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Any, NamedTuple

from metadata.cluster.decisions.balance import has_majority
from metadata.cluster.decisions.topics import name_fault
from metadata.cluster.image import BrokerImage, MetadataImage, Partition, Topic
from metadata.cluster.leaders import Leader
from metadata.cluster.settings.delays import DELAY_PREFIX
from partitions.broker.api.discovery.leader_guesses import LeaderGuesses
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.authorization import NOT_ASKED
from partitions.broker.api.framework.context import CancellablePending, EncodedBody, RequestContext
from partitions.broker.api.framework.leadership import endpoint
from partitions.broker.api.framework.response_queue import Steps
from partitions.broker.api.framework.topic_creation import new_topic
from partitions.broker.security import CLUSTER, Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from partitions.protocol.wire import metadata as schema
from raftlog.time_slices import slices

NO_NODE = -1
PARTITIONS_PER_PASS = 2_000
"""A response with more partitions than this is built over several iterations of the event loop."""
NO_ID = bytes(16)
LISTENER_NOT_FOUND_VERSION = 6
TOPIC_ID_VERSION = 12
"""From this version, Metadata can request topics by id. Versions 10 and 11 have the field, but do
not use it."""

_Broker = schema.MetadataResponseBroker
_Topic = schema.MetadataResponseTopic
_Wanted = schema.MetadataRequestTopic
type _Answer = EncodedBody | CancellablePending[Any]
AUTO_CREATE_MAX = 100
"""One Metadata request creates at most this many topics."""


def broker_list(services: DiscoveryServices, listener: str) -> dict[int, _Broker]:
    """Return the unfenced brokers that clients of `listener` can reach, by broker id.

    Those that have shut down are left out only while a majority of the voters remains. Otherwise
    clients would take the rest for the whole cluster, and forget the brokers that have to return.
    """
    image = services.image()
    running = [broker for broker in image.unfenced() if services.leadership.is_live(broker)]
    if has_majority(image.voters, {broker.node for broker in running}):
        return reachable_brokers(running, listener)
    return reachable_brokers(image.unfenced(), listener)


def reachable_brokers(candidates: Iterable[BrokerImage], listener: str) -> dict[int, _Broker]:
    """Return those `candidates` that have an address on `listener`, by broker id."""
    brokers = {}
    for broker in candidates:
        address = endpoint(broker, listener)
        if address is not None:
            brokers[broker.node] = _Broker(
                node_id=broker.node,
                host=address.host,
                port=address.port,
                rack=broker.registration.rack,
            )
    return brokers


def controller_node(services: DiscoveryServices, brokers: Mapping[int, _Broker]) -> int:
    """Choose which of `brokers` to show to clients as the controller, to which they send
    administration requests.

    Every broker forwards such requests, so it is normally this broker. The client is connected to
    it, and refreshes its metadata when that connection breaks; not all clients do so when they lose
    another connection. Only a broker that is cut off from all others names one of them, since they
    may have a controller.
    """
    known = services.image().brokers
    running = [node for node in brokers if services.leadership.is_live(known[node])]
    others = [node for node in running if node != services.node_id]
    heard = [node for node in others if services.partitions.is_connected(known[node].replica)]
    if services.node_id in brokers and (heard or not others):
        return services.node_id
    return next(iter(heard or others), NO_NODE)


class _View:
    """Builds one response from one metadata image, and collects the brokers that it must list."""

    __slots__ = (
        "_context",
        "_controller",
        "_empty",
        "_guesses",
        "_image",
        "_live",
        "_operations",
        "_services",
        "_unfinished",
        "brokers",
    )

    def __init__(
        self,
        services: DiscoveryServices,
        context: RequestContext,
        guesses: LeaderGuesses,
        unfinished: frozenset[str],
        operations: bool,
    ) -> None:
        """Prepare to build one Metadata response. `guesses` supplies likely leaders for partitions
        whose majority this broker cannot reach. The topics in `unfinished` are new and have no
        leaders yet, so they are reported as unknown. With `operations`, each topic's result
        includes the client's authorized operations."""
        self._unfinished = unfinished
        self._operations = operations
        self._guesses = guesses
        self._services = services
        self._context = context
        self._image: MetadataImage = services.image()
        self._live = services.leadership.live_replicas()
        self.brokers = broker_list(services, context.listener)
        self._controller = controller_node(services, self.brokers)
        self._empty: list[tuple[Topic, list[schema.MetadataResponsePartition]]] = []
        """Topics already in the response, each with its list of partitions still to be filled."""

    def allowed(self, name: str) -> bool:
        """Return whether the client may describe the topic."""
        return self._services.access.is_allowed(
            self._context, Operation.DESCRIBE, topic_resource(name)
        )

    def all_topics(self) -> Iterable[_Topic]:
        """Return a result for every topic that the client may describe, sorted by name."""
        topics = [topic for name, topic in sorted(self._named()) if name not in self._unfinished]
        return (self.topic(topic) for topic in topics if self.allowed(topic.name))

    def _named(self) -> list[tuple[str, Topic]]:
        return [(topic.name, topic) for topic in self._image.topics.values()]

    def asked(self, wanted: _Wanted) -> _Topic:
        """Return the result for one topic that the request names by name or id."""
        name = wanted.name
        if name is None or _is_by_id(wanted):
            return self._asked_by_id(wanted.topic_id)
        if not self._services.access.may_access(
            self._context, Operation.DESCRIBE, topic_resource(name)
        ):
            return _failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        if name_fault(name):
            return self._missing(name, ErrorCode.INVALID_TOPIC_EXCEPTION)
        if name in self._unfinished and self._services.settings.reuses_topic_names:
            # librdkafka fails its records if a topic that it has known for 30 s becomes unknown.
            return self._missing(name, ErrorCode.LEADER_NOT_AVAILABLE)
        topic = self._image.topic(name)
        if topic is None or name in self._unfinished:
            return self._missing(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        return self.topic(topic)

    def _missing(self, name: str, code: ErrorCode) -> _Topic:
        answer = _failed(name, code)
        answer.topic_authorized_operations = self._operations_on(name)
        return answer

    def _operations_on(self, name: str) -> int:
        if not self._operations:
            return NOT_ASKED
        return self._services.access.operations_on_topic(self._context, name)

    def _asked_by_id(self, topic_id: bytes) -> _Topic:
        topic = self._image.topics.get(topic_id)
        if topic is None or topic.name in self._unfinished or not self.allowed(topic.name):
            # The same answer either way: an id must not reveal that a topic exists.
            return _Topic(error_code=ErrorCode.UNKNOWN_TOPIC_ID.value, topic_id=topic_id, name=None)
        return self.topic(topic)

    def topic(self, topic: Topic) -> _Topic:
        """Return the result for an existing topic. Its list of partitions stays empty until
        `add_partitions` runs."""
        partitions: list[schema.MetadataResponsePartition] = []
        self._empty.append((topic, partitions))
        return _Topic(
            error_code=0,
            name=topic.name,
            topic_id=topic.topic_id,
            is_internal=topic.name in INTERNAL_TOPICS,
            partitions=partitions,
            topic_authorized_operations=self._operations_on(topic.name),
        )

    def add_partitions(self) -> Iterator[None]:
        """Add the partitions to the topics of the Metadata response. The generator yields after
        each partition, so that the caller can let other work run."""
        for topic, partitions in self._empty:
            for number, partition in enumerate(topic.partitions):
                partitions.append(self._partition(number, partition))
                yield

    def _partition(self, number: int, partition: Partition) -> schema.MetadataResponsePartition:
        state = self._services.leadership.partition_state(self._live, partition)
        leader = state.leader
        if self._guesses.beyond:
            leader = self._guesses.leader(partition, leader)
            if state.leader is None:
                self._list_candidates(partition)
        code, node, epoch = self._leader(leader)
        return schema.MetadataResponsePartition(
            error_code=code.value,
            partition_index=number,
            leader_id=node,
            leader_epoch=epoch,
            replica_nodes=state.nodes,
            isr_nodes=state.in_sync,
            offline_replicas=[node for node in state.nodes if node in state.offline],
        )

    def _list_candidates(self, partition: Partition) -> None:
        """Add to the response's list of brokers those that are cut off from this broker and may
        lead the partition.

        They may be reported as its leader later, and clients close their connections to brokers
        that are not listed.
        """
        nodes = [node for node in self._guesses.candidates(partition) if node not in self.brokers]
        unlisted = [self._image.brokers[node] for node in nodes]
        self.brokers.update(reachable_brokers(unlisted, self._context.listener))

    def _list_coordinators(self) -> None:
        """Add to the response's list of brokers those that are cut off from this broker and may
        lead a partition of the coordinators' internal topics, since FindCoordinator may name
        them."""
        for name in sorted(INTERNAL_TOPICS):
            topic = self._image.topic(name)
            if topic is not None:
                for partition in topic.partitions:
                    self._list_candidates(partition)

    def _leader(self, leader: Leader | None) -> tuple[ErrorCode, int, int]:
        if leader is None:
            return ErrorCode.LEADER_NOT_AVAILABLE, NO_NODE, -1
        if leader.node not in self.brokers:  # fenced, and leads all the same
            broker = self._image.brokers[leader.node]
            self.brokers.update(reachable_brokers([broker], self._context.listener))
        if leader.node in self.brokers:
            return ErrorCode.NONE, leader.node, leader.term
        if self._context.api_version >= LISTENER_NOT_FOUND_VERSION:
            return ErrorCode.LISTENER_NOT_FOUND, NO_NODE, -1
        return ErrorCode.LEADER_NOT_AVAILABLE, NO_NODE, -1

    def response(self, topics: list[_Topic], operations: bool) -> schema.MetadataResponse:
        """Build the Metadata response from the results in `topics`, adding the brokers, the cluster
        id and the controller. With `operations`, it includes the client's authorized operations on
        the cluster."""
        if topics and self._guesses.beyond:
            self._list_coordinators()
        return schema.MetadataResponse(
            brokers=list(self.brokers.values()),
            cluster_id=self._services.cluster_id,
            controller_id=self._controller,
            topics=topics,
            cluster_authorized_operations=self._services.access.operations_on_cluster(self._context)
            if operations
            else NOT_ASKED,
        )


class Operations(NamedTuple):
    """Whether a request wants the authorized operations on topics and on the cluster (KIP-430)."""

    topics: bool
    cluster: bool


def handle(
    services: DiscoveryServices, context: RequestContext, request: schema.MetadataRequest
) -> _Answer:
    """Handle Metadata from this broker's copy of the cluster's metadata. If requested topics do not
    exist, and the client may auto-create them, start their creation."""
    wanted = _asked_topics(context, request)
    operations = Operations(
        request.include_topic_authorized_operations,
        request.include_cluster_authorized_operations,
    )
    if wanted is not None and context.api_version < TOPIC_ID_VERSION:
        _check_names(wanted)
    creatable, refused = _to_create(services, context, request, wanted)
    if creatable:
        topics = [new_topic(name) for name in creatable]
        services.auto_creation.begin(topics, context)
    return _Question(services, context, wanted, operations, refused).answer()


class Missing(NamedTuple):
    """The requested topics that do not exist, by whether the client may create them."""

    creatable: Sequence[str] = ()
    refused: frozenset[str] = frozenset()


def _to_create(
    services: DiscoveryServices,
    context: RequestContext,
    request: schema.MetadataRequest,
    wanted: list[_Wanted] | None,
) -> Missing:
    """Determine which missing topics the request creates automatically, and for which the client
    lacks the permission."""
    if not wanted or not request.allow_auto_topic_creation:
        return Missing()
    if not services.settings.auto_create_topics:
        return Missing()
    image = services.image()
    named = [w.name for w in wanted if w.name is not None and not any(w.topic_id)]
    names = [name for name in named if image.topic(name) is None]
    possible = [n for n in dict.fromkeys(names) if n not in INTERNAL_TOPICS and not name_fault(n)]
    possible = [n for n in possible if not _awaits_delay_topic(services, n)]
    if not possible:
        return Missing()
    known = [
        n
        for n in possible
        if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(n))
    ]
    if services.access.is_allowed(context, Operation.CREATE, CLUSTER):
        return Missing(known[:AUTO_CREATE_MAX])
    allowed = [
        n for n in known if services.access.may_access(context, Operation.CREATE, topic_resource(n))
    ]
    return Missing(allowed[:AUTO_CREATE_MAX], frozenset(known).difference(allowed))


def _awaits_delay_topic(services: DiscoveryServices, name: str) -> bool:
    """Return whether a missing topic is named like a delay topic, and so is not created: an
    ordinary topic would acknowledge delayed records, and never deliver them."""
    if not name.startswith(DELAY_PREFIX) or services.settings.creates_delay_names:
        return False
    reason = "it is named like a delay topic: use `quorate delay create` or `quorate topic create`"
    services.auto_creation.decline(name, reason)
    return True


def _asked_topics(context: RequestContext, request: schema.MetadataRequest) -> list[_Wanted] | None:
    """Return the requested topics without duplicates, or None for all topics (a null list, or an
    empty one in version 0)."""
    topics = request.topics
    if topics is None or (context.api_version == 0 and not topics):
        return None
    return list({(item.name, item.topic_id): item for item in topics}.values())


class _Question(NamedTuple):
    """The parameters of one Metadata request, for finding its cached response or building it."""

    services: DiscoveryServices
    context: RequestContext
    wanted: list[_Wanted] | None
    operations: Operations
    refused: frozenset[str]
    """Requested topics that do not exist, and that the client may not create."""

    def answer(self) -> _Answer:
        """Return the response at once, unless it is large and not cached.

        In that case it is pending, and is built over several iterations of the event loop.
        """
        services, key = self.services, self._key()
        guesses, unfinished = LeaderGuesses(services), services.unfinished_topics()
        generation = self._generation(guesses, unfinished)
        if (kept := services.metadata_cache.find(generation, key)) is not None:
            return kept
        if self._is_large():
            return services.metadata_queue.add(services.reactor, key, self._steps())
        view = _View(services, self.context, guesses, unfinished, self.operations.topics)
        topics = list(self._topics(view))
        for _ in view.add_partitions():
            pass
        return self._encoded(generation, view.response(topics, self.operations.cluster))

    def _steps(self) -> Steps:
        """Build a large Metadata response as a generator, which yields between steps so that other
        work can run.

        Topics and replicas are shown as they were at the first step, and each partition's leader as
        it is at the step that adds the partition.
        """
        services = self.services
        guesses, unfinished = LeaderGuesses(services), services.unfinished_topics()
        generation = self._generation(guesses, unfinished)
        if (kept := services.metadata_cache.find(generation, self._key())) is not None:
            return kept
        view = _View(services, self.context, guesses, unfinished, self.operations.topics)
        topics: list[_Topic] = []
        for some in slices(self._topics(view), PARTITIONS_PER_PASS):
            topics += some
            yield
        for _ in slices(view.add_partitions(), PARTITIONS_PER_PASS):
            yield
        return self._encoded(generation, view.response(topics, self.operations.cluster))

    def _key(self) -> Hashable:
        """Identify the request. Topics are hashed, since the cache counts only responses' bytes."""
        context = self.context
        asked = None
        if self.wanted is not None:
            topics = [(w.name, w.topic_id, w.name in self.refused) for w in self.wanted]
            asked = sha256(repr(topics).encode()).digest()
        scope = self.services.access.authorizer.scope(context)
        return context.api_version, context.listener, scope, self.operations, asked

    def _generation(self, guesses: LeaderGuesses, unfinished: frozenset[str]) -> Hashable:
        leaders = self.services.partitions.leaders_version, guesses.beyond, guesses.turn
        return self.services.image().position, leaders, unfinished

    def _is_large(self) -> bool:
        image = self.services.image()
        size = len(image.groups)
        if size > PARTITIONS_PER_PASS and self.wanted is not None:
            topics = [
                image.topics.get(w.topic_id) or image.topic(w.name or "") for w in self.wanted
            ]
            size = sum(len(topic.partitions) for topic in topics if topic is not None)
        return size > PARTITIONS_PER_PASS

    def _topics(self, view: _View) -> Iterable[_Topic]:
        if self.wanted is None:
            return view.all_topics()
        return (
            _failed(item.name, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
            if item.name in self.refused
            else view.asked(item)
            for item in self.wanted
        )

    def _encoded(self, generation: Hashable, response: schema.MetadataResponse) -> EncodedBody:
        version = self.context.api_version
        cache = self.services.metadata_cache
        return cache.encoded(generation, self._key(), version, lambda: response)


def _is_by_id(item: _Wanted) -> bool:
    """Return whether a topic is requested by id. Java's client sends an empty name with the id, not
    null."""
    return item.name is None or item.topic_id != NO_ID


def _check_names(wanted: list[_Wanted]) -> None:
    if any(map(_is_by_id, wanted)):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"topics: requests by topic id need Metadata version {TOPIC_ID_VERSION}",
        )


def _failed(name: str | None, code: ErrorCode) -> _Topic:
    return _Topic(error_code=code.value, name=name, topic_id=NO_ID)


def refuse(
    context: RequestContext, request: schema.MetadataRequest, error: KafkaError
) -> schema.MetadataResponse:
    """Build a response with this error in every requested topic. A request for all topics has no
    topic to carry it."""
    topics = [
        _Topic(error_code=error.code.value, name=item.name or "", topic_id=item.topic_id)
        for item in _asked_topics(context, request) or ()
    ]
    return schema.MetadataResponse(brokers=[], topics=topics, error_code=error.code.value)
