"""Defines the kinds of topics and their states, as two tables of what each allows.

A topic has one kind, and each of its partitions is in one state. An action is allowed if both the
kind's row and the state's row allow it. Other code reads the rows' fields, and does not look at the
settings that select a row:

| Question | Decided in |
|---|---|
| who may append or trim | `partitions.replicas.admission` |
| what retention deletes | `PartitionReplica.kept_from` |
| which settings may be combined | `metadata.cluster.decisions.kinds` |
| how a topic is restored or mirrored | `partitions.copy.cluster.describing` |
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from metadata.settings.delays import DELAY_TARGET
from metadata.settings.internal_topics import is_internal
from metadata.settings.table import TOPIC_CONFIGS
from metadata.settings.tiering import RESTORE_FROM
from metadata.settings.topics import IMPORT_SOURCE


class PartitionWriter(Enum):
    """The kinds of writers that can append to a partition."""

    PRODUCER = auto()
    """A client produces records."""
    DELIVERY = auto()
    """A broker delivers a delay topic's due records, or a share group's dead letters."""
    COPIER = auto()
    """A restore or a mirror imports batches at their own offsets."""
    COORDINATOR = auto()
    """A coordinator stores its state."""
    MARKER = auto()
    """A transaction marker is written. That is never refused, so no kind or state lists this
    writer."""


class Retention(Enum):
    """What `retention.ms` and `retention.bytes` may delete."""

    ANY_RECORD = auto()
    NO_WAITING_RECORD = auto()
    NOTHING = auto()


class CopyPolicy(Enum):
    """Says whether restores and mirrors copy a kind of topic."""

    SAME_KIND = auto()
    """The copy has the same kind. It is filled first, so the kind must allow FILLING and the
    COPIER."""
    LEFT_OUT = auto()
    """Topics of this kind are not copied. This only works for a kind that a topic's name
    selects."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class TopicRules:
    """The rules that both a kind of topic and a state of a topic have."""

    name: str
    """The name completes the sentence "The topic is ..." in error messages."""
    setting: str = ""
    """A topic has this kind or state if this setting of its own is neither empty nor false."""
    writers: tuple[PartitionWriter, ...]
    error: str = "POLICY_VIOLATION"
    """A writer that is not in `writers` gets the Kafka error of this name."""
    advice: str = ""
    """This advice ends the message that a refused writer gets."""
    retention: Retention = Retention.ANY_RECORD

    def is_selected_by(self, own: Mapping[str, str]) -> bool:
        """Return whether a topic's own settings give it this kind or state."""
        return self.setting in own and bool(TOPIC_CONFIGS[self.setting].parse(own[self.setting]))


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class TopicState(TopicRules):
    """A phase in the life of a topic. Its setting can only be given when the topic is created."""

    participle: str = ""
    """For a state with a setting, it completes the sentence "The topic cannot be ..."."""
    writes_markers: bool = True
    """If this is false, the end of a transaction is acknowledged without writing a marker."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class TopicKind(TopicRules):
    """A kind of topic, such as ordinary, delay or internal, with what it allows."""

    begins_as: tuple[TopicState, ...] = ()
    """A topic of this kind can be created in these states, besides OPEN."""
    can_be_compacted: bool = True
    can_be_tiered: bool = True
    can_be_trimmed: bool = True
    """If this is false, DeleteRecords fails with `error`. Retention and copiers are not
    affected."""
    fixed_settings: tuple[str, ...] = ()
    """Clients cannot change these settings of a topic of this kind."""
    stays_because: str = ""
    """If this is not empty, the setting that selects the kind cannot be removed, for this
    reason."""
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
"""The setting that selects RESTORING is never removed. A partition becomes OPEN as soon as its log
refers to all the restored segments."""
CLOSING: Final = TopicState(
    name="becoming a delay topic",
    writers=(),
    error="NOT_ENOUGH_REPLICAS",
    advice="send the batch again",
)
"""While a topic becomes a delay topic, a leader that has confirmed that its partition is empty
keeps it empty for a moment."""
OPENING: Final = TopicState(
    name="a delay topic that this node has not opened yet",
    writers=(),
    error="NOT_LEADER_OR_FOLLOWER",
    advice="it takes no records until its metadata is up to date",
    retention=Retention.NOTHING,
)
"""Until a broker's metadata is current, a delay topic refuses writes: a batch without the delay
topic's stamp would be due at the wrong time."""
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
    """Return the state that a topic's settings select. `PartitionReplica.state` knows more."""
    return next((state for state in STATES if state.is_selected_by(own)), OPEN)
