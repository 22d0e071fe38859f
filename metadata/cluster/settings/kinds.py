"""Defines what each kind of topic (ordinary, delay or internal) allows, and what each state (such
as open, or being restored) allows.

A topic has one kind, and each of its partitions is in one state. An action is allowed if both the
`TopicKind` and the `TopicState` allow it. Other code reads the fields of these objects, and not the
topic settings from which they follow:

| Question | Decided in |
|---|---|
| who may append or delete records | `partitions.broker.replicas.admission` |
| what retention deletes | `PartitionReplica.kept_from` |
| which settings may be combined | `metadata.cluster.decisions.kinds` |
| how a topic is restored or mirrored | `partitions.clients.copy.cluster.describing` |
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.internal_topics import is_internal
from metadata.cluster.settings.table import TOPIC_CONFIGS
from metadata.cluster.settings.tiering import RESTORE_FROM
from metadata.cluster.settings.topics import IMPORT_SOURCE


class PartitionWriter(Enum):
    """The kinds of writers that can append to a partition."""

    PRODUCER = auto()
    """A client produces records."""
    DELIVERY = auto()
    """The writer is a broker that appends the records of a delay topic that have become due, or the
    records that a share group has given up on (dead letters)."""
    COPIER = auto()
    """The writer is a restore from a backup, or a mirror of another cluster. It appends batches
    with their original offsets."""
    COORDINATOR = auto()
    """The writer is a group, transaction or share coordinator, which stores its state in an
    internal topic."""
    MARKER = auto()
    """The write is a transaction's commit or abort marker. Markers are never refused, so no
    `TopicRules.writers` needs to list this value."""


class Retention(Enum):
    """What `retention.ms` and `retention.bytes` may delete."""

    ANY_RECORD = auto()
    NO_WAITING_RECORD = auto()
    NOTHING = auto()


class CopyPolicy(Enum):
    """Says whether restores and mirrors copy a kind of topic."""

    SAME_KIND = auto()
    """A restore or a mirror creates its copy as the same kind of topic: a delay topic stays a delay
    topic. Such a kind must allow the state FILLING and the writer COPIER, with which the records
    are imported."""
    LEFT_OUT = auto()
    """Restores and mirrors skip topics of this kind. That only works for a kind that is recognized
    by the topic's name, as internal topics are, and not by a setting."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class TopicRules:
    """The common base of `TopicKind` (such as delay topic) and `TopicState` (such as being
    restored). It says who may write to such a topic, and what retention may delete."""

    name: str
    """The name completes the sentence "The topic is ..." in error messages."""
    setting: str = ""
    """The topic setting that selects this kind or state, such as `delay.target.topic`. It does so
    if the topic itself has a value for it that is neither empty nor false."""
    writers: tuple[PartitionWriter, ...]
    error: str = "POLICY_VIOLATION"
    """A write to the topic by anyone who is not listed in `writers` is refused with the Kafka error
    code of this name."""
    advice: str = ""
    """When a write to the topic is refused, this hint is appended to the error message, such as
    "clients may only read it"."""
    retention: Retention = Retention.ANY_RECORD

    def is_selected_by(self, own: Mapping[str, str]) -> bool:
        """Return whether a topic's own settings give it this kind or state."""
        return self.setting in own and bool(TOPIC_CONFIGS[self.setting].parse(own[self.setting]))


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class TopicState(TopicRules):
    """A phase in the life of a topic, such as being open for producers or being restored, with what
    it allows. If a topic setting selects the state, that setting can only be given when the topic
    is created."""

    participle: str = ""
    """The end of the error message "TOPIC cannot be ...", such as "restored from the object store".
    Only states that a topic setting selects need it."""
    writes_markers: bool = True
    """If this is false, a partition in this state acknowledges a request to write a transaction's
    commit or abort marker without appending anything."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class TopicKind(TopicRules):
    """A kind of topic, such as ordinary, delay or internal, with what it allows."""

    begins_as: tuple[TopicState, ...] = ()
    """A topic of this kind can be created in these special states, such as being restored. Every
    kind can be created in the normal state, OPEN."""
    can_be_compacted: bool = True
    can_be_tiered: bool = True
    can_be_trimmed: bool = True
    """If this is false, clients' DeleteRecords requests for such a topic are refused, with the
    Kafka error in `error`. Deletion by retention, restores and mirrors is not affected."""
    fixed_settings: tuple[str, ...] = ()
    """The settings that cannot change after creation, such as an internal topic's
    `retention.ms`."""
    stays_because: str = ""
    """If this is not empty, a topic of this kind can never become another kind, as a delay topic
    cannot become an ordinary one. The text is the reason that the error message gives."""
    copy: CopyPolicy


_ALL_BUT_COPIERS: Final = (
    PartitionWriter.PRODUCER,
    PartitionWriter.DELIVERY,
    PartitionWriter.COORDINATOR,
)

OPEN: Final = TopicState(
    name="open for producers",
    writers=_ALL_BUT_COPIERS,
    advice="it is not being filled, or no longer is",
)
FILLING: Final = TopicState(
    name="being filled from a backup or another cluster",
    participle="filled from a backup or another cluster",
    setting=IMPORT_SOURCE,
    writers=(PartitionWriter.COPIER,),
    advice="it takes no producers until the restore ends or `quorate mirror promote` opens it",
    retention=Retention.NOTHING,
    writes_markers=False,  # A marker would end nothing, and take the offset of a record.
)
RESTORING: Final = TopicState(
    name="being restored from the object store",
    participle="restored from the object store",
    setting=RESTORE_FROM,
    writers=_ALL_BUT_COPIERS,
    retention=Retention.NOTHING,
)
"""A topic that is being restored from segments in the object store.

The topic keeps the setting `remote.log.restore.from` forever. So each partition leaves the state by
itself, as soon as its log refers to all the restored segments.
"""
CLOSING: Final = TopicState(
    name="becoming a delay topic",
    writers=(),
    error="NOT_ENOUGH_REPLICAS",
    advice="send the batch again",
)
"""An ordinary topic that is being turned into a delay topic, for which it must be empty. A leader
that has confirmed that its partition is empty briefly refuses all writes, so that it stays so."""
OPENING: Final = TopicState(
    name="a delay topic that this node has not opened yet",
    writers=(),
    error="NOT_LEADER_OR_FOLLOWER",
    advice="it takes no records until its metadata is up to date",
    retention=Retention.NOTHING,
)
"""In this state a delay topic's partition refuses writes, because its broker's metadata is not up
to date yet and the broker has not begun to handle delays. A batch appended now would not get the
timestamps from which due times are computed, and would be delivered at the wrong time."""
STATES: Final = (OPEN, FILLING, RESTORING, CLOSING, OPENING)

ORDINARY: Final = TopicKind(
    name="an ordinary topic",
    writers=(PartitionWriter.PRODUCER, PartitionWriter.DELIVERY, PartitionWriter.COPIER),
    begins_as=(FILLING, RESTORING),
    copy=CopyPolicy.SAME_KIND,
)
DELAY_TOPIC: Final = TopicKind(
    name="a delay topic",
    setting=DELAY_TARGET,
    writers=(PartitionWriter.PRODUCER, PartitionWriter.DELIVERY, PartitionWriter.COPIER),
    begins_as=(FILLING,),
    retention=Retention.NO_WAITING_RECORD,
    can_be_compacted=False,
    can_be_tiered=False,
    stays_because="records may wait in it: give it another target, or delete the topic",
    copy=CopyPolicy.SAME_KIND,
)
INTERNAL: Final = TopicKind(
    name="an internal topic, in which the brokers store their state",
    writers=(PartitionWriter.COORDINATOR,),
    error="INVALID_TOPIC_EXCEPTION",
    advice="clients may only read it",
    retention=Retention.NOTHING,
    can_be_tiered=False,
    can_be_trimmed=False,
    fixed_settings=("cleanup.policy", "message.timestamp.type", "retention.bytes", "retention.ms"),
    copy=CopyPolicy.LEFT_OUT,
)
"""A topic is internal because of its name, and not because of a setting."""
KINDS: Final = (ORDINARY, DELAY_TOPIC, INTERNAL)


def kind_of(topic: str, own: Mapping[str, str]) -> TopicKind:
    """Return the kind of a topic with this name and these settings of its own."""
    if is_internal(topic):
        return INTERNAL
    return next((kind for kind in KINDS if kind.is_selected_by(own)), ORDINARY)


def state_of(own: Mapping[str, str]) -> TopicState:
    """Return the state, such as open or being restored, that a topic's own settings select.

    A single partition can be in another state, for example once its restore has finished: see
    `PartitionReplica.state`.
    """
    return next((state for state in STATES if state.is_selected_by(own)), OPEN)
