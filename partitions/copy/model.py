"""What sources and targets exchange. The structs are also stored in backups, as JSON."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Final, NamedTuple, Protocol, TypeVar

from msgspec import Struct, field

from metadata.settings.delays import DELAY_TARGET

T = TypeVar("T")

SCHEMAS: Final = "_schemas"
"""The usual name of the schema registry's topic. `ClusterDescription.registry` has the actual
one."""
JOURNAL: Final = "__mirror_journal"
"""In this topic of their target, mirrors record what they have made. It is never copied."""
UNREADABLE: Final = "it is not copied, because this user lacks DESCRIBE_CONFIGS on it"
DELIVERY_COUNTS: Final = "delivery counts are not kept: the waiting messages of queues begin at 0"


class CopyError(Exception):
    """A copy cannot begin, or cannot go on. `str` gives a sentence."""


class CopyRefused(CopyError):
    """The copy would overwrite something, or is impossible as it was asked for."""


class Exists(CopyRefused):
    """The target has a topic of that name."""


class BackupMissing(CopyRefused):
    """There is no such backup, or no such topic in it."""


class CopyUnavailable(CopyError):
    """The same may succeed later."""


class BackupDamaged(CopyError):
    """An object of a backup is missing, or is not as it was written."""


class TopicSelection(Struct, frozen=True):
    """Chooses topics by patterns as in a shell. Without `topics`, all are chosen."""

    topics: Collection[str] = ()
    excluded: Collection[str] = ()

    def __call__(self, name: str) -> bool:
        """Is this topic chosen?"""
        is_named = not self.topics or any(fnmatchcase(name, each) for each in self.topics)
        return is_named and not self.excludes(name)

    def unmatched(self, names: Collection[str]) -> list[str]:
        """Return a sentence for each pattern of `topics` that matches none of these names."""
        return [
            f"--topic {pattern} matches no topic"
            for pattern in self.topics
            if not any(fnmatchcase(name, pattern) for name in names)
        ]

    def excludes(self, name: str) -> bool:
        """Only this leaves out the registry's topic, because records need their schemas."""
        return any(fnmatchcase(name, each) for each in self.excluded)


class CopySubject(StrEnum):
    """The kinds of things that a cluster has. Schemas are the records of a topic."""

    TOPIC = "topics"
    PARTITION = "partitions"
    GROUP = "groups"
    GROUP_SETTING = "group_settings"
    SETTING = "settings"
    ACL = "rules"
    QUOTA = "quotas"
    USER = "users"


class SourcePartition(NamedTuple):
    """A partition of the source."""

    topic_id: str
    partition: int


class OffsetSpan(Struct, frozen=True):
    """The offsets of a partition: from `start` to before `end`."""

    start: int
    end: int


class DelayState(Struct, frozen=True):
    """Says which records in a partition of a delay topic are delivered or cancelled."""

    data: bytes
    """Only brokers read this. It is empty if no record is to count as done."""
    may_repeat: bool = False
    """The delay topic was delivering, so its target may have records that do not count as
    delivered."""


class SourceTopic(Struct, frozen=True, kw_only=True):
    """A topic of the source."""

    id: str
    """32 hexadecimal digits."""
    name: str
    replication_factor: int
    settings: dict[str, str]
    """Those that are set for this topic."""
    inherited: dict[str, str]
    """The values of all others, which the topic has from the brokers."""
    partitions: list[OffsetSpan | None]
    """None: its leader has not answered."""
    watermarks: dict[int, int] = {}
    """The high watermarks of the partitions in which an open transaction holds back records."""
    delay_states: list[DelayState | None] = field(name="rooms", default_factory=list)
    """A delay topic has a state for each partition, which is None if it is not known this time.
    The list is empty if the source is of a release that does not export them. Backups keep the
    released name of this field."""
    is_bound: bool = True
    """If not, this delay topic delivers nothing, because the topic of its target's name is another
    one."""

    @property
    def may_repeat(self) -> bool:
        """Was this delay topic delivering while it was described?"""
        return any(state and state.may_repeat for state in self.delay_states)

    @property
    def delay_target(self) -> str:
        """The topic into which this one delivers. It is empty unless this is a delay topic."""
        return self.settings.get(DELAY_TARGET, "")

    @property
    def effective(self) -> dict[str, str]:
        """All settings that are in force."""
        return self.inherited | self.settings

    @property
    def tombstones_ms(self) -> int | None:
        """How long tombstones are kept; None if the topic is not compacted."""
        effective = self.effective
        if "compact" not in effective.get("cleanup.policy", ""):
            return None
        return int(effective.get("delete.retention.ms", 0))

    def spans(self) -> Iterator[tuple[SourcePartition, OffsetSpan | None]]:
        """Each partition, with its offsets."""
        for number, span in enumerate(self.partitions):
            yield SourcePartition(self.id, number), span


class CopiedOffset(Struct, frozen=True, omit_defaults=True):
    """Where a group continues in a partition."""

    topic_id: str
    partition: int
    offset: int
    metadata: str | None = None
    done: int = 0
    """A share group has done at most this many later records. A copy does not know which."""

    @property
    def repeats_text(self) -> str:
        """The sentence about the records that are `done`."""
        return (
            f"up to {self.done} messages after offset {self.offset} may be done already, and are "
            "delivered again"
        )


class CopiedGroup(Struct, frozen=True, omit_defaults=True):
    """A group of any kind that has offsets or settings."""

    name: str
    is_share: bool = False
    offsets: list[CopiedOffset] = []
    settings: dict[str, str] = {}


class AclBinding(Struct, frozen=True, order=True):
    """An ACL, with Kafka's numbers."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission: int


class Quota(Struct, frozen=True):
    """One limit of one entity."""

    entity: tuple[tuple[str, str | None], ...]
    """Kinds and names, in order. None is the default of a kind."""
    name: str
    value: float


class CopiedUser(Struct, frozen=True):
    """What checks a user's password with one mechanism of SCRAM."""

    user: str
    mechanism: int
    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes


class ClusterDescription(Struct, frozen=True, kw_only=True):
    """All that a source has at one time, except the records."""

    cluster_id: str
    taken_ms: int
    """Every record that consumers could see at this time is below the ends of the partitions."""
    topics: list[SourceTopic]
    groups: list[CopiedGroup] = []
    acls: list[AclBinding] = field(default_factory=list, name="rules")
    quotas: list[Quota] = []
    settings: dict[str, str] = {}
    """The dynamic defaults of all brokers."""
    users: list[CopiedUser] = []
    omitted: list[str] = []
    """A sentence for each thing that the source has, and that is not here."""
    denied: list[str] = []
    """Those of the `omitted` without which a copy is not complete. The others are notices."""
    unseen: list[CopySubject] = []
    """Of these the source may have more than is here, so what is absent need not be deleted."""
    left_out: list[str] = []
    """The topics that were not chosen."""
    unnamed: list[str] = []
    """Those of `left_out` that are not excluded, but only not among the topics that were named."""
    unreadable: list[str] = []
    """The chosen topics whose settings this user may not read."""
    registry: str = SCHEMAS
    """The name of the schema registry's topic, which need not exist."""


class CopyPosition(NamedTuple):
    """How far a partition is copied."""

    first: int
    """The offset at which this copy has begun."""
    offset: int
    """The next one to copy."""
    since_ms: int
    """No tombstone that the copy still needs was compacted before this time."""
    epoch: int = -1
    """The source's leader epoch of the batch before `offset`; -1 if that is not known."""
    generation: int = 0
    """Tells apart the copies of a partition that had to be copied anew."""
    last_batch: tuple[int, int] | None = None
    """The first offset and the `fingerprint` of the source's batch that ends at `offset`. While
    the source has this batch, no records need to be compared with the copy's."""


class WantedRange(NamedTuple):
    """What is to be read of a partition."""

    position: CopyPosition
    end: int


class CopyChunk(NamedTuple):
    """The offsets from `start` to before `end` have exactly these batches."""

    start: int
    end: int
    batches: bytes
    epoch: int = -1
    """As in the `CopyPosition` after it."""
    is_compacted: bool = False
    """The source has removed records between these offsets."""
    times: tuple[int, int] = (-1, -1)
    """The lowest and the highest of its batches' latest timestamps."""
    last_batch: tuple[int, int] | None = None
    """As in the `CopyPosition` after it."""


class CopyFaultKind(StrEnum):
    """Why a partition cannot be continued."""

    OVERTAKEN = "overtaken"
    TOMBSTONES = "tombstones"
    TRUNCATED = "truncated"
    RECREATED = "recreated"
    EXISTS = "exists"
    DAMAGED = "damaged"
    UNAVAILABLE = "unavailable"
    HIDDEN = "hidden"
    DELETED = "deleted"
    PURGED = "purged"
    """The source has deleted records that all its groups were past, so the copy goes on."""
    PROMOTED = "promoted"
    """The copy has ended as it should, so this never becomes a `CopyFault`."""


OVERTAKEN_ENDING: Final = " before they were copied"
"""The sentence of `CopyFaultKind.OVERTAKEN` ends so, and no other. A stopped mirror stores only its
sentence, by which this and earlier releases recognize the kind. So the words must not change."""


class CopyFaultCause(NamedTuple):
    """Why the offsets from `start` to before `end` are not copied. The end is -1 if it is open."""

    kind: CopyFaultKind
    start: int
    end: int
    text: str


Read = Callable[[int, int], Awaitable[CopyChunk | CopyFaultCause]]
"""Reads one partition from an offset on: at least one offset, and at most to before an end."""
ReadBack = Callable[[SourcePartition, CopyPosition], Read]
"""Gives the `Read` of a copy that has come as far as this position."""


class CopyFault(Struct, frozen=True, kw_only=True):
    """A `CopyFaultCause`, with its topic. `str` gives a sentence."""

    kind: CopyFaultKind
    topic: str
    partition: int | None
    """None: the whole topic."""
    start: int
    end: int
    text: str
    is_copied_anew: bool = False
    """The partition is copied again, from the source's first offset."""

    def __str__(self) -> str:
        where = self.topic if self.partition is None else f"{self.topic}-{self.partition}"
        anew = "; the partition is copied anew" if self.is_copied_anew else ""
        return f"{where}: {self.text}{anew}"

    @property
    def is_cured(self) -> bool:
        """The new copy makes up for it, so users only get a notice."""
        return self.is_copied_anew and self.kind in (
            CopyFaultKind.TOMBSTONES,
            CopyFaultKind.TRUNCATED,
        )


def pages(items: Iterable[T], size: int = 200) -> list[list[T]]:
    """The items in lists of at most this size, such as for one request."""
    listed = list(items)
    return [listed[at : at + size] for at in range(0, len(listed), size)]


def offsets_text(start: int, end: int) -> str:
    """A range in words, with its last offset in place of its end."""
    return f"offset {start}" if end <= start + 1 else f"offsets {start} to {end - 1}"


class CopySource(Protocol):
    """What is copied. Its methods raise ClientError and CopyError."""

    async def describe(self) -> ClusterDescription:
        """What there is now."""

    async def hidden(self, names: Collection[str]) -> list[str]:
        """Those of these topics of which this user may not know whether they exist."""

    async def check(
        self, positions: Mapping[SourcePartition, CopyPosition], read_back: ReadBack
    ) -> Mapping[SourcePartition, CopyPosition | CopyFaultCause]:
        """Compare copies with the source, unless it is known to be the log that they were made of.
        Each that is compared gets its position with `last_batch`, or why it cannot go on."""

    async def read(
        self, wanted: Mapping[SourcePartition, WantedRange], bytes_max: int
    ) -> Mapping[SourcePartition, CopyChunk | CopyFaultCause]:
        """The next chunk of some of these partitions, the first ones by preference, with about
        `bytes_max` in all. A position beyond its end gets an empty chunk, if the source has it.
        A partition that needs a `check` gets no chunk."""


class CopyTarget(Protocol):
    """Where it is copied to. Its methods raise ClientError and CopyError."""

    keeps_generations: bool
    """A partition that cannot be continued can be copied anew, beside the copy so far."""

    async def begin(
        self, description: ClusterDescription, positions: dict[SourcePartition, CopyPosition]
    ) -> Mapping[str, CopyFaultCause]:
        """Prepare for the topics, and put into `positions` what is there and not yet known.
        Returns why topics cannot be written, by their ids."""

    async def held(self) -> Collection[str]:
        """After `begin`: the names of the topics that earlier cycles have copied."""

    def read_back(self, partition: SourcePartition, position: CopyPosition) -> Read:
        """See `ReadBack`."""

    async def write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        positions: Mapping[SourcePartition, CopyPosition],
    ) -> Mapping[SourcePartition, CopyFaultCause]:
        """Make chunks durable that begin at these positions. Returns why some are not."""

    async def finish(
        self,
        description: ClusterDescription,
        positions: Mapping[SourcePartition, CopyPosition],
        faults: list[CopyFault],
    ) -> None:
        """The records up to `positions` are written: write all else."""
