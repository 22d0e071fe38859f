"""Creating and deleting topics (Kafka's CreateTopics and DeleteTopics)."""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.delays import (
    bound_id,
    check_delay_topic,
    check_delay_topic_partitions,
    is_copy,
    target_of,
)
from metadata.cluster.decisions.kinds import check_kind, check_registry
from metadata.cluster.decisions.minimum_replication import check_new_topic, minimum_of
from metadata.cluster.decisions.placement import PlacementCandidate, Replicas, extend, place
from metadata.cluster.decisions.tiering import require_tiering_level, tier_topic
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import (
    ARRIVALS,
    COMPACTION,
    DEAD_LETTER_OWNERS,
    DEAD_LETTERS,
    DELAY_TOPICS,
    IMPORTS,
    KAFKAS_VALUES,
    MINIMUM_REPLICATION,
    PENDING_OPERATIONS,
    RECORDED_QUEUES,
    SAN_CHANGES,
    SCHEMA_CHECKS,
    SHARE_BACKOFF,
    require_level,
)
from metadata.cluster.image import MetadataImage, Topic
from metadata.cluster.image.draft import collision_name
from metadata.cluster.records import (
    ConfigResource,
    ConfigResourceType,
    ConfigSet,
    PartitionAssigned,
    Record,
    RemoteTopicSet,
    TopicCreated,
    TopicDeleted,
)
from metadata.cluster.settings.brokers import MIN_REPLICATION_FACTOR
from metadata.cluster.settings.consistency import topic_inconsistency
from metadata.cluster.settings.definition import ConfigDef
from metadata.cluster.settings.delays import DELAY_TARGET, DELAY_TARGET_ID
from metadata.cluster.settings.effective import BrokerLayers
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.groups.dead_letter_owner import OWNER
from metadata.cluster.settings.internal_topics import INTERNAL_TOPICS
from metadata.cluster.settings.table import topic_definition
from metadata.cluster.settings.topics import IMPORT_SOURCE, INHERITED_RETENTION, RETENTION_BASIS

NAME_CHARACTERS_MAX = 249
"""Kafka's limit: a partition's directory name, with number and suffix, must fit 255."""
PARTITIONS_PER_REQUEST_MAX = 10_000
PARTITIONS_MAX = 200_000
"""Maximum partitions of the cluster: every broker has the metadata of all in memory."""
REPLICATION_FACTOR_MAX = 7
"""With this limit, a topic of 10,000 partitions fits in one entry (codec.ENTRY_BYTES_MAX)."""
CONFIGS_PER_REQUEST_MAX = 100
NO_LAYERS = BrokerLayers()
_NO_BACKOFF = "share.redelivery.backoff.ms", 0
"""Allowed at every feature level, because the default backoff applies at every level. Releases that
do not know the setting ignore it, and never back off."""
_COMPACT_NOW = "compaction.requested.ms"
_NAME = re.compile(r"[a-zA-Z0-9._-]+")
_NO_ASSIGNMENTS: Mapping[int, tuple[int, ...]] = MappingProxyType({})
_NO_CONFIGS: Mapping[str, str | None] = MappingProxyType({})
DRAIN = "broker.drain.enable"
_SPACE_SETTINGS = (
    "auto.replica.rebalance.disk.percent.max",
    "auto.replica.rebalance.missing.brokers.max",
)


class NewTopic(NamedTuple):
    """A request to create a topic. A number that is -1 comes from the cluster's default, or from
    `assignments`."""

    name: str
    partitions: int = -1
    replication_factor: int = -1
    assignments: Mapping[int, tuple[int, ...]] = _NO_ASSIGNMENTS
    """Node ids by partition, preferred leader first; empty to let the controller choose."""
    configs: Mapping[str, str | None] = _NO_CONFIGS


class TopicDefaults(NamedTuple):
    """Defaults of new topics (num.partitions, default.replication.factor)."""

    partitions: int
    replication_factor: int


class Capacity(NamedTuple):
    """How many replicas a broker has memory for. `limit` describes the memory limit, for errors."""

    replicas: int
    limit: str


class CreatedTopic(NamedTuple):
    """The result of creating a topic. With `validate_only`, it has the id that the topic would
    get."""

    topic_id: bytes
    name: str
    partitions: int
    replication_factor: int
    configs: Mapping[str, str]
    """The topic's own settings."""


def create_topic(
    image: MetadataImage,
    request: NewTopic,
    topic_id: bytes,
    defaults: TopicDefaults,
    *,
    validate_only: bool = False,
    capacity: Capacity | None = None,
    broker: BrokerLayers = NO_LAYERS,
    full: Collection[int] = (),
) -> Decision[CreatedTopic]:
    """Create a topic. `topic_id` is 16 random bytes, `broker` has the controller's own settings,
    and `full` has the brokers whose disks are full.

    Raises INVALID_TOPIC_EXCEPTION, TOPIC_ALREADY_EXISTS, INVALID_PARTITIONS,
    INVALID_REPLICATION_FACTOR, INVALID_REPLICA_ASSIGNMENT, INVALID_CONFIG, INVALID_REQUEST or
    POLICY_VIOLATION.
    """
    _check_name(image, request.name)
    if len(topic_id) != 16 or topic_id in image.topics or topic_id == bytes(16):
        raise MetadataError(ErrorCode.INVALID_REQUEST, f"topic id {topic_id.hex()} is not usable")
    configs = _checked_configs(request.configs)
    check_registry(request.name, configs, {}, broker)
    require_readable(image, configs, topic_definition)
    check_kind(request.name, None, configs, broker)
    configs.pop(DELAY_TARGET_ID, None)
    if configs.get(DELAY_TARGET) and not is_copy(image, {}, configs):
        configs[DELAY_TARGET_ID] = bound_id(image, configs[DELAY_TARGET])
    check_delay_topic(image, request.name, configs, broker)
    of_store = tier_topic(image, request.name, None, configs, broker)
    if (target := target_of(image, configs)) is not None:
        defaults = defaults._replace(partitions=len(target.partitions))
    minimum = minimum_of(broker)
    if request.name not in INTERNAL_TOPICS:
        defaults = defaults._replace(replication_factor=max(defaults.replication_factor, minimum))
    check_new_topic(request.name, _factor(request, defaults), minimum, len(image.brokers))
    if request.name in INTERNAL_TOPICS and full and not _can_avoid(image, request, defaults, full):
        full = ()  # Coordinators may use a disk's reserve: a full disk must not stop consumers.
    layout = _layout(image, request, defaults, full)
    check_disks(layout, full)
    check_delay_topic_partitions(image, configs, len(layout), ErrorCode.INVALID_CONFIG)
    if request.name not in INTERNAL_TOPICS:
        check_capacity(image, layout, capacity)
    created = CreatedTopic(topic_id, request.name, len(layout), len(layout[0]), configs)
    if validate_only:
        return Decision((), created)
    settings = [
        ConfigSet(ConfigResourceType.TOPIC, request.name, key, value)
        for key, value in configs.items()
    ]
    records: list[Record] = [*of_store, TopicCreated(topic_id, request.name), *settings]
    records += assigned(image, topic_id, 0, layout)
    return Decision(tuple(records), created)


def delete_topic(image: MetadataImage, topic: str | bytes) -> Decision[Topic]:
    """Delete a topic by name (str) or id (bytes). The result is the topic as it was.

    Raises UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID.
    """
    found = require_topic(image, topic)
    return Decision((TopicDeleted(found.topic_id),), found)


def forget_remote_topic(image: MetadataImage, topic_id: bytes) -> Decision[None]:
    """Record that a deleted topic's objects have been removed from the object store. An existing
    topic is not forgotten, because it may upload more."""
    name = image.remote_topics.get(topic_id)
    if name is None or topic_id in image.topics:
        return Decision((), None)
    return Decision((RemoteTopicSet(topic_id, name, False),), None)


def require_topic(image: MetadataImage, topic: str | bytes) -> Topic:
    """Return the topic with this name (str) or id (bytes), or raise MetadataError."""
    if isinstance(topic, str):
        found = image.topic(topic)
        if found is None:
            raise MetadataError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic {topic[:249]!r}"
            )
        return found
    found = image.topics.get(topic)
    if found is None:
        raise MetadataError(ErrorCode.UNKNOWN_TOPIC_ID, f"there is no topic id {topic.hex()[:64]}")
    return found


def assigned(
    image: MetadataImage, topic_id: bytes, first: int, layout: list[Replicas]
) -> list[PartitionAssigned]:
    """Return the records for new partitions numbered from `first`, each with the next Raft group
    id."""
    return [
        PartitionAssigned(topic_id, first + at, image.next_group_id + at, replicas, 0)
        for at, replicas in enumerate(layout)
    ]


def placed(
    image: MetadataImage, partitions: int, factor: int, full: Collection[int] = ()
) -> list[Replicas]:
    """Choose the replicas of new partitions.

    They go to live brokers, and to draining ones only if there are too few others. If the live
    brokers are too few, or on too few machines, a minority of each partition's replicas goes to
    brokers that are down. A broker whose disk is `full` counts as down, and creates its replica
    once it has space.

    A replica on a broker that is down is an initial voter like the others, in the directory that
    the broker has registered. However late that directory returns, it has neither voted nor
    acknowledged anything. A broker that returns with another directory is another replica, which
    only a leader can add.

    Raises INVALID_REPLICATION_FACTOR if there are too few brokers, or no live majority.
    """
    live: list[PlacementCandidate] = []
    down: list[PlacementCandidate] = []
    for broker in image.brokers.values():
        candidate = PlacementCandidate(
            broker.replica, broker.registration.peer_host, broker.registration.rack
        )
        (down if broker.fenced or broker.node in full else live).append(candidate)
    if factor > len(image.brokers):
        raise MetadataError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"replication factor {factor} cannot be met with {len(image.brokers)} brokers",
        )
    start, machines = image.next_group_id - 1, _machines(live + down)
    lacking_machines = max(0, min(factor, machines) - _machines(live))
    absent = max(factor - len(live), lacking_machines)
    if 2 * absent >= factor:
        reason = f"{len(live)} of {len(image.brokers)} brokers"
        if 2 * len(live) > factor:
            reason = f"{_machines(live)} of {machines} machines"
        state = f"live and have space ({_full_disks(full)})" if full else "live"
        raise MetadataError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"replication factor {factor} cannot be met now: only {reason} are {state}, and a new "
            "partition needs a live majority of its replicas",
        )
    present = factor - absent
    live = _staying(image, live, present, min(present, _machines(live)))
    layout = place(live, partitions, present, start)
    if not absent:
        return layout
    staying = _staying(image, down, absent, 1)
    if _machines(live + staying) >= min(factor, machines):
        down = staying
    return extend(layout, live, down, absent, start)


def _can_avoid(
    image: MetadataImage, request: NewTopic, defaults: TopicDefaults, full: Collection[int]
) -> bool:
    """Return whether a majority of each new partition's replicas can be on disks with space."""
    try:
        check_disks(_layout(image, request, defaults, full), full)
    except MetadataError:
        return False
    return True


def check_disks(layout: list[Replicas], full: Collection[int]) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless a majority of each partition's brokers has disk
    space."""
    if full:
        for replicas in layout:
            nodes = [replica.node for replica in replicas if replica.node in full]
            if 2 * len(nodes) >= len(replicas):
                raise _misassigned(_full_disks(nodes))


def _full_disks(nodes: Collection[int]) -> str:
    return ", ".join([f"the disk of broker {node} is full" for node in sorted(nodes)])


def _staying(
    image: MetadataImage, brokers: list[PlacementCandidate], count: int, machines: int
) -> list[PlacementCandidate]:
    """Return the brokers that are not draining, if at least `count` remain on at least `machines`
    machines. Otherwise return all brokers."""
    staying = [each for each in brokers if not is_draining(image, each.replica.node)]
    return staying if len(staying) >= count and _machines(staying) >= machines else brokers


def _machines(brokers: Sequence[PlacementCandidate]) -> int:
    return len({broker.machine for broker in brokers})


def is_draining(image: MetadataImage, node: int) -> bool:
    """Return whether the broker is being drained of its leaderships, that is, has the dynamic
    setting `broker.drain.enable=true`. A value in the broker's settings file does not count,
    because the metadata does not have it."""
    own = image.config(ConfigResource(ConfigResourceType.BROKER, str(node)))
    return own.get(DRAIN) == "true"


def explicit(
    image: MetadataImage, assignments: Mapping[int, tuple[int, ...]], first: int
) -> list[Replicas]:
    """Validate an operator's assignment, and return its replicas. Raises
    INVALID_REPLICA_ASSIGNMENT.

    The partitions must be numbered from `first` without gaps, and each must have the same number of
    distinct, registered brokers.
    """
    numbers = sorted(assignments)
    if numbers != list(range(first, first + len(numbers))):
        raise _misassigned(
            f"the assigned partitions must be {first}, {first + 1}, ... without a gap"
        )
    widths = {len(nodes) for nodes in assignments.values()}
    if len(widths) != 1:
        raise _misassigned("all partitions must have the same number of replicas")
    _check_width(widths.pop(), ErrorCode.INVALID_REPLICA_ASSIGNMENT)
    return [replicas_on(image, number, assignments[number]) for number in numbers]


def replicas_on(image: MetadataImage, number: int, nodes: tuple[int, ...]) -> Replicas:
    """Return the replica ids for these nodes. Raises INVALID_REPLICA_ASSIGNMENT if a node is
    repeated or not registered."""
    if len(set(nodes)) < len(nodes):
        raise _misassigned(f"partition {number}: {list(nodes)} names a node twice")
    for node in nodes:
        if node not in image.brokers:
            raise _misassigned(f"partition {number}: there is no broker with node id {node}")
    return tuple([image.brokers[node].replica for node in nodes])


def check_capacity(image: MetadataImage, layout: list[Replicas], capacity: Capacity | None) -> None:
    """Raise POLICY_VIOLATION if the average broker would have more replicas than `capacity`
    allows."""
    if capacity is None:
        return
    added, most = sum(map(len, layout)), capacity.replicas * len(image.brokers)
    if len(image.groups) * REPLICATION_FACTOR_MAX + added <= most:
        return
    topics = [topic.partitions for topic in image.topics.values() if topic.partitions]
    present = sum(len(partitions) * len(partitions[0].replicas) for partitions in topics)
    if present + added > most:
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"{added} more replicas of partitions, beside the present {present}, need too much "
            f"memory: with {capacity.limit}, a broker can have {capacity.replicas}. Raise that "
            "limit, add brokers, or delete unused topics",
        )


def check_amount(image: MetadataImage, partitions: int) -> None:
    """Raise POLICY_VIOLATION if the new partitions exceed the limit of one request, or of the
    cluster."""
    if partitions > PARTITIONS_PER_REQUEST_MAX:
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"{partitions} partitions in one request, at most {PARTITIONS_PER_REQUEST_MAX} are "
            "allowed: create the rest with further requests",
        )
    present = len(image.groups)
    if present + partitions > PARTITIONS_MAX:
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"{partitions} more partitions, beside the present {present}, would exceed the "
            f"cluster's limit of {PARTITIONS_MAX}: delete unused topics first",
        )


def _check_name(image: MetadataImage, name: str) -> None:
    reason = name_fault(name)
    if reason:
        raise MetadataError(
            ErrorCode.INVALID_TOPIC_EXCEPTION, f"topic name {name[:260]!r} {reason}"
        )
    if name in image.topic_ids:
        raise MetadataError(ErrorCode.TOPIC_ALREADY_EXISTS, f"topic {name} already exists")
    other = image.collision_names.get(collision_name(name))
    if other is not None:
        raise MetadataError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"topic name {name!r} collides with {other!r}: names must differ in more than '.' "
            "and '_'",
        )


def name_fault(name: str) -> str:
    """Return why the name is not a valid topic name, or an empty string if it is valid."""
    if not 1 <= len(name) <= NAME_CHARACTERS_MAX:
        return f"must have 1 to {NAME_CHARACTERS_MAX} characters"
    if name in (".", ".."):
        return "must not be '.' or '..'"
    if not _NAME.fullmatch(name):
        return "may only have the characters a-z A-Z 0-9 . _ -"
    return ""


def _checked_configs(configs: Mapping[str, str | None]) -> dict[str, str]:
    if len(configs) > CONFIGS_PER_REQUEST_MAX:
        raise MetadataError(
            ErrorCode.INVALID_CONFIG,
            f"{len(configs)} settings, at most {CONFIGS_PER_REQUEST_MAX} are allowed",
        )
    checked = {}
    for name, value in sorted(configs.items()):
        try:
            definition = topic_definition(name)
            if value is None:
                raise InvalidConfig(name, f"{name} has no value")
            checked[name] = definition.normal(value)
        except InvalidConfig as error:
            raise MetadataError(ErrorCode.INVALID_CONFIG, error.message) from error
    require_consistent(checked)
    return checked


def require_consistent(configs: Mapping[str, str]) -> None:
    """Raise INVALID_CONFIG if the settings of a topic contradict each other."""
    if problem := topic_inconsistency(configs):
        raise MetadataError(ErrorCode.INVALID_CONFIG, problem)


def require_readable(
    image: MetadataImage, configs: Mapping[str, str | None], definition: Callable[[str], ConfigDef]
) -> None:
    """Raise UNSUPPORTED_VERSION for settings that brokers of an earlier release, which may still be
    in the cluster, cannot read."""
    policies = (configs.get("cleanup.policy"), configs.get("log.cleanup.policy"))
    if any(policy not in (None, "", "delete") for policy in policies) or _COMPACT_NOW in configs:
        require_level(image, COMPACTION, "compacted topics")
    values = [value for name, value in configs.items() if name.startswith("errors.deadletter")]
    if any(value not in (None, "false") for value in values):
        require_level(image, DEAD_LETTERS, "dead letters of share groups")
    if configs.get(OWNER) is not None:
        require_level(image, DEAD_LETTER_OWNERS, "owners of dead letters")
    if any(
        (name, definition(name).parse(value)) != _NO_BACKOFF
        for name, value in configs.items()
        if name.startswith("share.redelivery.") and value is not None
    ):
        require_level(image, SHARE_BACKOFF, "pauses between the deliveries of share groups")
    if any(name.startswith("confluent.") and value is not None for name, value in configs.items()):
        require_level(image, SCHEMA_CHECKS, "checks of the schemas of records")
    if any(name.startswith("delay.") and value is not None for name, value in configs.items()):
        require_level(image, DELAY_TOPICS, "delay topics")
    if configs.get(IMPORT_SOURCE) is not None:
        require_level(image, IMPORTS, "topics that are filled from a backup or another cluster")
    if configs.get("ssl.allow.san.changes") is not None:
        require_level(image, SAN_CHANGES, "changes of ssl.allow.san.changes without a restart")
    if configs.get(MIN_REPLICATION_FACTOR) is not None:
        require_level(image, MINIMUM_REPLICATION, f"dynamic values of {MIN_REPLICATION_FACTOR}")
    if any(name.endswith(RETENTION_BASIS) and configs[name] is not None for name in configs):
        require_level(image, ARRIVALS, f"values of {RETENTION_BASIS}")
    if configs.get(INHERITED_RETENTION) is not None:
        require_level(image, RECORDED_QUEUES, f"values of {INHERITED_RETENTION}")
    require_tiering_level(image, configs)
    _require_space_level(image, configs)
    if "" in policies:
        require_level(image, KAFKAS_VALUES, "topics without a cleanup policy")
    for name, value in configs.items():
        if value is not None and definition(name).lesser_effect(value):
            require_level(image, KAFKAS_VALUES, f"values like this one of {name}")


def _require_space_level(image: MetadataImage, configs: Mapping[str, str | None]) -> None:
    if any(configs.get(name) is not None for name in _SPACE_SETTINGS):
        require_level(image, PENDING_OPERATIONS, "dynamic settings for balancing disk space")


def _factor(request: NewTopic, defaults: TopicDefaults) -> int:
    """Return the replication factor that a request asks for, without validating it."""
    if request.assignments:
        return min(map(len, request.assignments.values()))
    return (
        defaults.replication_factor
        if request.replication_factor == -1
        else request.replication_factor
    )


def _layout(
    image: MetadataImage, request: NewTopic, defaults: TopicDefaults, full: Collection[int]
) -> list[Replicas]:
    if request.assignments:
        if request.partitions != -1 or request.replication_factor != -1:
            raise MetadataError(
                ErrorCode.INVALID_REQUEST,
                "with assignments, partitions and replication factor must both be -1",
            )
        check_amount(image, len(request.assignments))
        return explicit(image, request.assignments, 0)
    partitions = _number(
        request.partitions, defaults.partitions, ErrorCode.INVALID_PARTITIONS, "partitions"
    )
    factor = _number(
        request.replication_factor,
        defaults.replication_factor,
        ErrorCode.INVALID_REPLICATION_FACTOR,
        "replication factor",
    )
    check_amount(image, partitions)
    _check_width(factor, ErrorCode.INVALID_REPLICATION_FACTOR)
    return placed(image, partitions, factor, full)


def _number(given: int, default: int, code: ErrorCode, what: str) -> int:
    if given == -1:
        return default
    if given < 1:
        raise MetadataError(code, f"{what} {given} must be at least 1, or -1 for the default")
    return given


def _check_width(width: int, code: ErrorCode) -> None:
    if not 1 <= width <= REPLICATION_FACTOR_MAX:
        raise MetadataError(
            code,
            f"{width} replicas per partition, but the valid range is 1 to {REPLICATION_FACTOR_MAX}",
        )


def _misassigned(message: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"assignments: {message}")
