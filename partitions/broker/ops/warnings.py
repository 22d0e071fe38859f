"""Builds the health warnings of a running broker, which `quorate cluster status` and the metrics
report."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from heapq import nsmallest

from metadata.cluster.image import MetadataImage, Topic
from metadata.cluster.reconciling.situation import DiskState
from metadata.cluster.records import OperationKind
from metadata.cluster.settings.internal_topics import INTERNAL_TOPICS
from metadata.cluster.settings.workers import ID_DISTANCE
from metadata.input.partition_names import shortened, some_of
from metadata.input.text import shell_word
from partitions.broker.coordinators.groups.share import bounds
from partitions.broker.coordinators.groups.share.leader import ShareLeader
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.ops.health import CertificateExpiry
from partitions.broker.replicas.draining.decision import STAYS_READY, DrainReason
from partitions.broker.replicas.draining.hand_over import Draining
from partitions.broker.replicas.partition_retention import HeldPartition, Hold
from partitions.protocol.health_causes import HealthCause, HealthWarning, two_replicas_text
from raftlog.engine.network.certificates import EXPIRES_SOON
from raftlog.engine.network.identities import REPAIR_A_SPLIT
from raftlog.engine.network.refusals import PeerRefusal

DELAY_TOPICS_MAX = 20
"""A broker reports at most this many health warnings of each kind about delay topics, which hold
records until they are due and then deliver them to another topic."""
SHARE_GROUPS_MAX = 20
HOLDS_MAX = 20
MEMORY_WAIT_US = 10_000_000
"""A third of the clients' default `request.timeout.ms`."""


def of_idle_delays(topics: Iterable[str]) -> Iterator[HealthWarning]:
    """Warn about ordinary `topics` that receive records with a header requesting delayed delivery.
    Only a topic configured as a delay topic forwards such records when they are due, so these are
    never delivered."""
    for topic in topics:
        yield HealthWarning(
            HealthCause.IDLE_DELAY,
            f"{topic} gets records with a delay, but is not a delay topic, so they are not "
            "delivered; save them, delete the topic, and run `quorate delay create`",
            [topic],
        )


def of_certificates(
    node: int, ports: Iterable[CertificateExpiry], now_s: float
) -> Iterator[HealthWarning]:
    """Warn about TLS certificates that have expired, expire soon, or could not be renewed.

    Listeners usually share certificates, so those with the same expiry date share one warning.
    """
    listeners: dict[tuple[str, str], list[str]] = {}
    problems = set()
    for port in ports:
        if port.problem and port.problem not in problems:
            problems.add(port.problem)
            text = f"broker {node}: the former certificate stays in use; correct {port.problem}"
            yield HealthWarning(HealthCause.CERTIFICATE_REFUSED, text)
        for what, end_s in (("the certificate", port.own), ("a trusted certificate", port.trusted)):
            if end_s is not None and end_s <= now_s + EXPIRES_SOON.total_seconds():
                verb = "has expired" if end_s <= now_s else "expires"
                when = f"{verb} on {datetime.fromtimestamp(end_s, UTC):%Y-%m-%d}"
                listeners.setdefault((what, when), []).append(port.listener)
    for (what, when), names in listeners.items():
        text = f"broker {node}: {what} of {', '.join(names)} {when}; replace its file"
        yield HealthWarning(HealthCause.CERTIFICATE, text)


def of_request_memory(node: int, longest_wait_us: int) -> Iterator[HealthWarning]:
    """Warn if a request has waited long for the memory into which it can be read."""
    if longest_wait_us >= MEMORY_WAIT_US:
        yield HealthWarning(
            HealthCause.REQUEST_MEMORY,
            f"broker {node}: clients have waited for over {MEMORY_WAIT_US // 1_000_000} s for "
            "memory for their requests; raise queued.max.request.bytes, and the broker's memory "
            "limit to 16 times that, or let slow clients send smaller requests",
        )


def of_addresses(node: int, former: Mapping[int, str]) -> Iterator[HealthWarning]:
    """Warn about outdated addresses of other brokers in the settings of broker `node`.

    `former` maps the id of each broker that has moved to the old address in these settings.
    """
    for moved, address in sorted(former.items()):
        yield HealthWarning(
            HealthCause.FORMER_ADDRESS,
            f"broker {node}: its settings have broker {moved} at the former address {address}; "
            "correct controller.quorum.voters or controller.quorum.bootstrap.servers",
        )


def of_links(
    node: int, errors: Mapping[int, str], losing_appends: Collection[int], breaking: Collection[int]
) -> Iterator[HealthWarning]:
    """Warn once about each bad link of broker `node`.

    `errors` has the last error for each peer that it cannot connect to. The peers `losing_appends`
    get its heartbeats but not its appends, and the links to the peers `breaking` keep breaking.
    Heavy loss of packets has the same signs as a wrong MTU, so the advice names both.
    """
    for peer in sorted({*errors, *losing_appends, *breaking}):
        link = f"broker {node}: its link to broker {peer}"
        if peer in errors and peer not in breaking:
            text = f"broker {node} cannot connect to broker {peer} ({errors[peer]})"
        elif peer in losing_appends:
            text = (
                f"{link} carries heartbeats, but no appends; check whether it loses packets at "
                "random, or drops large ones (MTU)"
            )
        else:
            text = (
                f"{link} keeps breaking; check whether it loses packets at random, drops large "
                "ones (MTU), or resets connections"
            )
        yield HealthWarning(HealthCause.BROKEN_LINK, text)


def of_draining(node: int, draining: Draining, wait_us: int) -> Iterator[HealthWarning]:
    """Say why broker `node` hands over its leaderships. `wait_us` is that of `DrainDecision`.

    A full or hanging disk is skipped, because it has a warning of its own.
    """
    for reason in draining.reasons:
        text = f"broker {node} is draining: {reason.value}"
        if reason in STAYS_READY:
            text += f"; it leads again once that has been over for {wait_us // 60_000_000} min"
        if reason not in (DrainReason.DISK_FULL, DrainReason.DISK_HANGS):
            yield HealthWarning(HealthCause.DRAINING, text)
    for peer, why in sorted(draining.obstacles().items()):
        text = f"broker {node} cannot hand over to broker {peer}: {why}"
        yield HealthWarning(HealthCause.HAND_OVER, text)


def of_disk(node: int, *, hangs: bool, is_behind: bool) -> Iterator[HealthWarning]:
    """Warn about a disk whose syncs hang, or do not keep up with the writes."""
    if hangs:
        text = f"broker {node}: its disk hangs, so it stores nothing; check the volume of log.dirs"
        yield HealthWarning(HealthCause.DISK, text)
    elif is_behind:
        yield HealthWarning(
            HealthCause.DISK_BEHIND,
            f"broker {node}: its disk does not keep up, so writers are held back; move partitions "
            "away, or use a faster volume",
        )


def of_space(node: int, disk: DiskState, percent_max: int) -> Iterator[HealthWarning]:
    """Warn about a disk so full that automatic balancing would move replicas away from it.

    A disk that already rejects writes is skipped, because it has a warning of its own.
    """
    if disk.available_bytes(percent_max) < 0 and not disk.is_full and disk.total > 0:
        used = 100 - 100 * disk.free // disk.total
        limit = f"auto.replica.rebalance.disk.percent.max={percent_max}"
        if used <= percent_max:
            limit = "log.dirs.free.bytes.min is near"
        yield HealthWarning(
            HealthCause.DISK_FILLING,
            f"broker {node}: its disk is {used}% full ({limit}); enlarge it, add a broker, or "
            "lower the retention",
        )


def of_two_replicas(image: MetadataImage) -> Iterator[HealthWarning]:
    """Warn about topics with a replication factor of two, which survives no broker's failure.

    A partition that has two replicas only until its re-replication completes does not count.
    """
    topics = [topic.name for topic in image.topics.values() if _has_factor(image, topic, 2)]
    if topics:
        text = partial(two_replicas_text, topics)
        yield HealthWarning(HealthCause.TWO_REPLICAS, text(), reworded=text)


def of_minimum_replication(image: MetadataImage, minimum: int) -> Iterator[HealthWarning]:
    """Count the topics that have fewer replicas than `min.replication.factor` now asks for."""
    topics = sorted(
        topic.name
        for topic in (image.topics.values() if minimum > 1 else ())
        if topic.name not in INTERNAL_TOPICS
        and any(image.wanted_replicas(each) < minimum for each in topic.partitions)
    )

    def text(allows: Callable[[str], bool]) -> str:
        known = [name for name in topics if allows(name)]
        count = "1 topic has" if len(topics) == 1 else f"{len(topics)} topics have"
        return (
            f"{count} fewer replicas than min.replication.factor={minimum}: "
            f"{shortened(known, len(topics) - len(known), 'topic')}; "
            f"`quorate topic reassign TOPIC --replication-factor {minimum:d}` adds the rest"
        )

    if topics:
        yield HealthWarning(HealthCause.BELOW_MINIMUM, text(lambda _: True), reworded=text)


def of_grown_cluster(image: MetadataImage, schemas_topic: str) -> Iterator[HealthWarning]:
    """Warn about what still depends on one broker, although there are three to share it.

    The workers of one supervisor count as one broker, because they stop together.
    """
    supervisors = {
        (each.registration.peer_host, each.node % ID_DISTANCE) for each in image.brokers.values()
    }
    if len(supervisors) < 3:
        return
    for name in sorted({*INTERNAL_TOPICS, schemas_topic}):
        topic = image.topic(name)
        if topic is not None and _has_factor(image, topic, 1):
            yield HealthWarning(
                HealthCause.INTERNAL_TOPIC_UNREPLICATED,
                f"the internal topic {name} has one replica, so it tolerates no failure; "
                f"`quorate topic reassign {shell_word(name)} --replication-factor 3` adds two",
                [] if name in INTERNAL_TOPICS else [name],  # Kafka's names are no secret.
            )
    if 0 < len(image.voters) < 3:
        yield HealthWarning(
            HealthCause.TOO_FEW_VOTERS,
            "the metadata quorum has fewer than three voters, so it tolerates no failure; "
            "`quorate cluster voters add ID` adds one",
        )


def _has_factor(image: MetadataImage, topic: Topic, factor: int) -> bool:
    """Return whether a partition is meant to have `factor` replicas, and has no more now."""
    return any(
        len(image.wishes.get((OperationKind.REPLICAS, each.group)) or each.replicas) == factor
        for each in topic.partitions
        if len(each.replicas) <= factor
    )


def of_delay_topics(problems: Iterable[tuple[str, str, str]]) -> Iterator[HealthWarning]:
    """Warn about delay topics that are stuck. A delay topic holds records until they are due, and
    then delivers them to a target topic.

    Each of `problems` is (delay topic, target topic, why delivery fails).
    """
    for topic, target, problem in sorted(set(problems))[:DELAY_TOPICS_MAX]:
        text = f"the records of {topic} wait, because {problem}"
        yield HealthWarning(HealthCause.DELAY_TOPIC_STUCK, text, [topic, target])


def of_delay_topic_contents(
    keeping: Iterable[str], narrow: Iterable[str]
) -> Iterator[HealthWarning]:
    """Warn about two problems of delay topics, which hold records until they are due and then
    deliver them to a target topic. Those in `keeping` hold records that their target has rejected,
    and those in `narrow` have fewer partitions than their target."""
    for topic in sorted(keeping)[:DELAY_TOPICS_MAX]:
        yield HealthWarning(
            HealthCause.DELAY_TOPIC_KEEPS,
            f"{topic} keeps records that its target has refused; see them with `quorate delay list "
            f"{shell_word(topic)} --refused`, and retry or drop them",
            [topic],
        )
    for topic in sorted(narrow)[:DELAY_TOPICS_MAX]:
        yield HealthWarning(
            HealthCause.DELAY_TOPIC_SPLITS_KEYS,
            f"{topic} has fewer partitions than its target, so a key's delayed records reach "
            f"a different partition than its other records; add partitions to {topic}",
            [topic],
        )


def of_share_groups(
    node: int, image: MetadataImage, leader: ShareLeader, states: ShareStateCoordinators
) -> Iterator[HealthWarning]:
    """Warn about share groups whose consumers get no more records because a limit is reached, and
    about those whose failing records will lead there."""
    failing = nsmallest(SHARE_GROUPS_MAX, bounds.exhausted(leader))
    full = nsmallest(SHARE_GROUPS_MAX, bounds.reached(leader))
    if failing or full:  # Leaders are not told when a group is deleted.
        leader.forget_deleted_groups()
    for key, reason in failing:
        if (topic := image.topics.get(key.topic_id)) is not None:
            where = f"{topic.name}-{key.partition}"
            text = f"share group {key.group_id} keeps retrying records of {where}: {reason}"
            yield HealthWarning(HealthCause.SHARE_GROUP_FAILING, text, [topic.name])
    for key, reason in full:
        if (topic := image.topics.get(key.topic_id)) is not None:
            text = f"share group {key.group_id} gets no new records of {topic.name}-{key.partition}"
            yield HealthWarning(HealthCause.SHARE_GROUP_FULL, f"{text}: {reason}", [topic.name])
    if any(each.is_full for each in states.by_state()[CoordinatorState.ACTIVE]):
        yield HealthWarning(HealthCause.SHARE_GROUP_FULL, f"broker {node}: {bounds.STORED_STATE}")


def of_retention(held: Iterable[HeldPartition]) -> Iterator[HealthWarning]:
    """Warn about partitions that keep records far beyond their retention, or on a full disk."""
    partitions: dict[tuple[str, Hold], list[int]] = {}
    for each in held:
        if each.retention.needs_attention:
            key = each.topic, each.hold._replace(offset=0)
            partitions.setdefault(key, []).append(each.partition)
    for topic, hold in nsmallest(HOLDS_MAX, partitions, key=lambda key: key[0]):
        names = some_of([f"{topic}-{number}" for number in sorted(partitions[topic, hold])])
        text = f"retention is held back in {names}: {hold.explained(topic)}"
        yield HealthWarning(HealthCause.RETENTION_HELD, text, [topic])


def of_dead_letters(
    stuck: Mapping[ShareKey, str], image: MetadataImage, leader: ShareLeader
) -> Iterator[HealthWarning]:
    """Warn about share groups whose dead letters cannot be written; `stuck` has the reasons."""
    reasons = {
        key.group_id: (source.name, reason)
        for key, reason in stuck.items()
        if (source := image.topics.get(key.topic_id)) is not None
    }
    for group, (source_name, reason) in nsmallest(SHARE_GROUPS_MAX, reasons.items()):
        text = f"the dead letters of share group {group} are stuck: {reason}"
        topic = leader.rules(group).dead_letter_topic
        yield HealthWarning(HealthCause.DEAD_LETTERS_STUCK, text, [source_name, topic])


def of_moves(stuck: Mapping[str, str], incomplete: Mapping[str, str]) -> Iterator[HealthWarning]:
    """Warn about reassignments that are stuck, and partitions with fewer replicas than wanted.

    Both arguments map a warning's text to the topic that it names, or to "" if it names none.
    """
    for cause, found in (HealthCause.MOVE, stuck), (HealthCause.TOO_FEW_REPLICAS, incomplete):
        for text, topic in found.items():
            yield HealthWarning(cause, text, [topic] if topic else [])


def of_refusals(refusals: Iterable[tuple[int, PeerRefusal]]) -> Iterator[HealthWarning]:
    """Warn about the peers whose connections this broker rejects, each given with its node id."""
    for node, refusal in refusals:
        if refusal is PeerRefusal.STALE_DIRECTORY:
            yield HealthWarning(
                HealthCause.STALE_DIRECTORY,
                f"broker {node} was started on a stale copy of its directory, which counts as a "
                f"lost disk; format a new one, and run `quorate broker re-replicate {node:d}`",
            )
        elif refusal is PeerRefusal.FORK:
            yield HealthWarning(
                HealthCause.STALE_DIRECTORY,
                f"broker {node} was refused in the last minute, because it is in another history "
                "of this cluster, as after a broker has run beside its clone, or brokers were "
                f"started on snapshots; {REPAIR_A_SPLIT}",
            )
        elif refusal is PeerRefusal.ACCUSER:
            yield HealthWarning(
                HealthCause.STALE_DIRECTORY,
                f"a duplicate or stale copy of broker {node} was refused in the last minute, "
                "which has run with copies of other brokers; stop that process, and format nothing",
            )
        else:
            yield HealthWarning(
                HealthCause.DUPLICATE_NODE,
                f"a second process with node.id {node} was refused in the last minute; the log "
                f"of broker {node} says where it runs",
            )
