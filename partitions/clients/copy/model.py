"""Defines the data types, errors and interfaces that a copy's source and target share. The structs
are also stored in backups, as JSON."""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Final, NamedTuple, Protocol

from msgspec import Struct, field

from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.kafka.cluster import QUORUM_TOPIC
from partitions.protocol.internal_topics import CONSUMER_OFFSETS

SCHEMAS: Final = "_schemas"
"""The default name of the schema registry's topic. `ClusterDescription.registry` has the actual
name."""
JOURNAL: Final = "__mirror_journal"
"""Mirrors record what they have written in this topic of their target cluster. It is never copied
itself."""
UNREADABLE: Final = "it is not copied, because this user lacks DESCRIBE_CONFIGS on the topic"


class CopyError(Exception):
    """A backup, restore or mirror cannot begin or continue. The message is meant for the user."""


class CopyRefused(CopyError):
    """The copy would overwrite something, or is impossible as requested. A retry does not help."""


class Exists(CopyRefused):
    """The target cluster already has a topic with the name of one that is to be copied."""


class Unprotected(CopyRefused):
    """The copy would be open to somebody whom the source keeps out."""


class BackupMissing(CopyRefused):
    """The requested backup does not exist, or a requested topic is not in the backup or mirror."""


class CopyUnavailable(CopyError):
    """The source or the target of a copy has failed temporarily, so a retry may succeed."""


class BackupDamaged(CopyError):
    """An object of a backup is missing or corrupt."""


class TopicSelection(Struct, frozen=True):
    """Selects topics by the shell-style patterns of `--topic` and `--exclude`. Empty `topics`
    selects all."""

    topics: Collection[str] = ()
    excluded: Collection[str] = ()

    def __call__(self, name: str) -> bool:
        """Return whether the topic with this name is selected."""
        is_named = not self.topics or any(fnmatchcase(name, each) for each in self.topics)
        return is_named and not self.excludes(name)

    def unmatched(self, names: Collection[str]) -> list[str]:
        """Return a message for each `--topic` pattern that matches none of these topic names."""
        return [
            f"--topic {pattern} matches no topic"
            for pattern in self.topics
            if not any(fnmatchcase(name, pattern) for name in names)
        ]

    def excludes(self, name: str) -> bool:
        """Return whether an `--exclude` pattern matches the name. Only that leaves out the schema
        registry's topic, because records need their schemas."""
        return any(fnmatchcase(name, each) for each in self.excluded)


class CopySubject(StrEnum):
    """The kinds of items that a backup, restore or mirror copies and compares, such as topics,
    groups and ACLs. Schemas are not among them, because they are copied as the records of the
    registry's topic."""

    TOPIC = "topics"
    PARTITION = "partitions"
    GROUP = "groups"
    GROUP_SETTING = "group_settings"
    SETTING = "settings"
    ACL = "rules"
    QUOTA = "quotas"
    USER = "users"


NOT_READ: Final = {
    subject: f"this user may not read {what}: it needs {permission}"
    for subject, what, permission in (
        (CopySubject.SETTING, "the cluster's settings", "DESCRIBE_CONFIGS on the cluster"),
        (CopySubject.USER, "the users", "DESCRIBE on the cluster"),
        (CopySubject.ACL, "the ACLs", "DESCRIBE on the cluster"),
        (CopySubject.QUOTA, "the quotas", "DESCRIBE_CONFIGS on the cluster"),
        (
            CopySubject.GROUP_SETTING,
            "the settings of groups",
            "DESCRIBE_CONFIGS on them and on the cluster",
        ),
    )
}
"""What `ClusterDescription.omitted` says of each subject that is hidden from the user."""


class SourcePartition(NamedTuple):
    """Identifies a partition by the id that its topic has in the source cluster."""

    topic_id: str
    partition: int


class OffsetSpan(Struct, frozen=True):
    """A range of offsets in a partition, from `start` up to but excluding `end`."""

    start: int
    end: int


class DelayState(Struct, frozen=True):
    """Says which records in a partition of a delay topic are delivered or cancelled."""

    data: bytes
    """The brokers' encoding of which records in a delay topic's partition are delivered or
    cancelled. The copier does not parse it. It is empty if there are no such records."""
    may_repeat: bool = False
    """The delay topic was delivering records while this list of delivered records was read from the
    brokers. So its target topic may have records that are not on the list."""


class SourceTopic(Struct, frozen=True, kw_only=True):
    """Describes a topic of the source cluster: its settings, and the offset range of each
    partition."""

    id: str
    """The topic's id in the source, as 32 hexadecimal digits."""
    name: str
    replication_factor: int
    settings: dict[str, str]
    """The settings that are set on the topic itself."""
    inherited: dict[str, str]
    """The values of the settings that the topic inherits from the brokers."""
    partitions: list[OffsetSpan | None]
    """Each partition's range from its log start offset to its last stable offset, or None if its
    leader did not respond."""
    watermarks: dict[int, int] = {}
    """The high watermarks of the partitions in which an open transaction holds back records."""
    held_back: list[int] = []
    """The partitions in which some of those records are known to be committed, or to be in no
    transaction."""
    delay_states: list[DelayState | None] = field(name="rooms", default_factory=list)
    """For a delay topic, this says for each partition which records are already delivered or
    cancelled, or has None if that could not be read this time.

    The list is empty if the source runs a release that cannot export this state. Backups store the
    field under its old name, `rooms`.
    """
    is_bound: bool = True
    """Whether a delay topic is still connected to the target topic into which it delivers due
    records. It is False once that topic was deleted, even if a new one has the same name, and
    nothing is delivered then."""

    @property
    def may_repeat(self) -> bool:
        """Return whether this delay topic was delivering while it was described, so that its copy
        may deliver records twice."""
        return any(state and state.may_repeat for state in self.delay_states)

    @property
    def delay_target(self) -> str:
        """Return the topic into which this delay topic delivers, or an empty string if it is not a
        delay topic."""
        return self.settings.get(DELAY_TARGET, "")

    @property
    def effective(self) -> dict[str, str]:
        """Return all settings that apply to the topic, both its own and the inherited ones."""
        return self.inherited | self.settings

    @property
    def is_compacted(self) -> bool:
        """Return whether the topic's `cleanup.policy` includes compaction."""
        inherited = self.inherited.get("cleanup.policy", "")
        return "compact" in self.settings.get("cleanup.policy", inherited)

    @property
    def tombstones_ms(self) -> int | None:
        """Return the topic's `delete.retention.ms`, or None if it is not compacted."""
        return int(self.effective.get("delete.retention.ms", 0)) if self.is_compacted else None

    def spans(self) -> Iterator[tuple[SourcePartition, OffsetSpan | None]]:
        """Yield each partition of the topic with its offset range, which is None if unknown."""
        for number, span in enumerate(self.partitions):
            yield SourcePartition(self.id, number), span


class CopiedOffset(Struct, frozen=True, omit_defaults=True):
    """A consumer group's committed offset in one partition, or a share group's start offset."""

    topic_id: str
    partition: int
    offset: int
    metadata: str | None = None
    done: int = 0
    """A share group has already acknowledged at most this many records after `offset`. A copy does
    not know which, and delivers them again."""

    @property
    def repeats_text(self) -> str:
        """Return the warning that the already acknowledged records after this offset will be
        delivered again."""
        return (
            f"up to {self.done} messages after offset {self.offset} may be done already, and are "
            "delivered again"
        )


class CopiedGroup(Struct, frozen=True, omit_defaults=True):
    """A consumer, streams or share group of the source, with its offsets and settings."""

    name: str
    is_share: bool = False
    offsets: list[CopiedOffset] = []
    settings: dict[str, str] = {}
    queue_topics: list[str] | None = None
    """The ids of the topics that the source has recorded for this queue. It is None for any other
    group, and for data before 0.14.0 or from a cluster that records none."""
    starts: dict[str, list[int]] = {}
    """By topic id, the partitions without an offset that a consumer group reads from their start.
    A topic is also listed without such partitions, if the group reads it but only has offsets in
    other topics."""

    def topics_of_queue(self, ids: Mapping[str, str]) -> list[str]:
        """Return the ids of the topics whose unfinished messages retention must keep for this
        group. `ids` has those of the source's topics by name."""
        if not self.settings.get(DEAD_LETTERS):
            return []
        read = {each.topic_id for each in self.offsets if self.is_share}
        if self.queue_topics is None and not read and self.name in ids:
            return [ids[self.name]]
        return sorted(read.union(self.queue_topics or ()))


class AclBinding(Struct, frozen=True, order=True):
    """One ACL, with the numeric codes of Kafka's protocol."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission: int


class Quota(Struct, frozen=True):
    """One client quota of one entity, such as a user's `producer_byte_rate`."""

    entity: tuple[tuple[str, str | None], ...]
    """The entity as sorted (type, name) pairs. The name None stands for the type's default."""
    name: str
    value: float


class CopiedUser(Struct, frozen=True):
    """A user's stored credential for one SCRAM mechanism."""

    user: str
    mechanism: int
    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes


class ClusterDescription(Struct, frozen=True, kw_only=True):
    """Describes everything that a cluster has at one time, except its records."""

    cluster_id: str
    taken_ms: int
    """The wall-clock time at which the cluster was described. Every record that consumers could see
    then is below the end offsets in this description."""
    topics: list[SourceTopic]
    groups: list[CopiedGroup] = []
    acls: list[AclBinding] = field(default_factory=list, name="rules")
    has_authorizer: bool = False
    """Whether the cluster enforces ACLs. Earlier releases did not store it."""
    has_logins: bool = False
    """Whether the cluster was read with a login. Earlier releases did not store it."""
    quotas: list[Quota] = []
    settings: dict[str, str] = {}
    """The cluster-wide dynamic broker settings."""
    users: list[CopiedUser] = []
    omitted: list[str] = []
    """A message for each thing that the source has, but that could not be included in this
    description."""
    denied: list[str] = []
    """The messages in `omitted` about things that could not be read, for example for lack of
    permissions, and without which a copy counts as incomplete. The other messages in `omitted` are
    only notices."""
    unauthorized: list[str] = []
    """A message for each thing that a backup was asked for, and that its user may not see."""
    unseen: list[CopySubject] = []
    """The kinds of items, such as ACLs or quotas, that could not be read in full from the cluster.
    If this description lacks an item of such a kind, that does not mean that it was deleted."""
    left_out: list[str] = []
    """The names of the topics that the user's options did not select."""
    unnamed: list[str] = []
    """The names of the topics that are not copied only because no `--topic` pattern matches them.
    `left_out` has these too, and also those that match an `--exclude`."""
    unreadable: list[str] = []
    """The names of the selected topics whose settings this user may not read."""
    missing_groups: list[str] | None = None
    """The groups whose coordinators did not answer, as far as their names are known, or None if all
    coordinators did. A recovery point has `missing_groups_fault` instead."""
    is_doubted: bool = False
    """Whether the broker that gave this description is probably out of date (see
    `cluster.current_broker`). A copy then only gains records and topics: nothing that it has is
    replaced or removed, and the user gets no advice. A recovery point has `DOUBT` instead."""
    registry: str = SCHEMAS
    """The name of the topic in which the cluster's schema registry stores its schemas. The cluster
    need not have that topic."""


class CopyPosition(NamedTuple):
    """Records how far a partition has been copied."""

    first: int
    """The source offset at which this copy of the partition began."""
    offset: int
    """The next offset to copy."""
    since_ms: int
    """The wall-clock time at which the partition's copy was begun, or had last caught up with
    the source. Tombstones that the copy still needs can only have been compacted away after this
    time."""
    epoch: int = -1
    """The source's leader epoch of the batch before `offset`; -1 if that is not known."""
    generation: int = 0
    """Distinguishes a backup's copies of one partition. It rises whenever the partition must be
    copied again from its start."""
    last_batch: tuple[int, int] | None = None
    """The base offset and content checksum (`fingerprint`) of the last batch that was copied, or
    None. If the source still has that batch, it has not been truncated, and no single records need
    to be compared."""


class WantedRange(NamedTuple):
    """Requests the records of a partition from a copy's position up to, but excluding, offset
    `end`."""

    position: CopyPosition
    end: int


class CommitMarker(Struct, frozen=True, array_like=True):
    """The marker that has committed a transaction in one partition."""

    offset: int
    epoch: int
    """The producer's epoch. With KIP-890, it is higher than that of the transaction's records."""
    number: int
    """The transaction's number within the epoch, or 0."""
    time_ms: int


class TransactionPart(Struct, frozen=True, array_like=True):
    """What a range of a partition has of one committed transaction."""

    producer: int
    epoch: int
    start: int
    end: int
    """The offsets of its records lie between `start` and this. Both are equal if it has none."""
    start_ms: int
    """The timestamp of its first batch."""
    marker: CommitMarker | None = None
    """None if the marker lies beyond the range."""


class LoggedCommit(Struct, frozen=True, array_like=True):
    """A record of `__consumer_offsets`. One outside of a transaction has the producer id -1, and is
    its own marker."""

    log_partition: int
    part: TransactionPart
    group: str
    offset: CopiedOffset
    """Its offset is -1 if it was deleted."""
    follows_gap: bool
    """Whether compaction may have removed a commit between this one and the last of its offset."""


class LoggedCommits(Struct, frozen=True):
    """The offsets that transactions have committed in a period, and later changes of these."""

    commits: list[LoggedCommit]
    is_truncated: bool = False
    """Whether the oldest ones are left out, because there were too many."""


class CopyChunk(NamedTuple):
    """Holds all committed batches of a partition from offset `start` up to, but excluding,
    `end`."""

    start: int
    end: int
    batches: bytes
    epoch: int = -1
    """The source's leader epoch of the chunk's last batch, or -1 if it is not known."""
    is_compacted: bool = False
    """Whether these batches have gaps in their offsets that compaction has left in the source."""
    times: tuple[int, int] = (-1, -1)
    """The lowest and the highest `max_timestamp` of the chunk's batches, or -1 for both without
    batches."""
    last_batch: tuple[int, int] | None = None
    """The base offset and content checksum of the last of these batches, or None. The copier later
    looks for that batch in the source, to check that the source was not truncated."""
    parts: Sequence[TransactionPart] = ()
    """The transactions of these batches, and of the commit markers between them. Those of one
    producer are in order."""


class CopyFaultKind(StrEnum):
    """Classifies why the copy of a partition or topic cannot be continued.

    OVERTAKEN    the source deleted records before they were copied
    TOMBSTONES   the source may have compacted tombstones away before they were copied
    TRUNCATED    the source has lost records that the copy has
    RECREATED    the source's topic was deleted and created again
    EXISTS       the target has another topic or other records in the way
    DAMAGED      batches or objects are corrupt or missing
    UNAVAILABLE  a broker did not respond or refused; the next cycle tries again
    HIDDEN       this user may not describe the topic
    DELETED      the source no longer has the topic
    """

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
    """The source deleted records before they were copied, but all its groups had read them, so the
    copy continues. A recovery point has such a fault if retention may have been the cause."""
    PROMOTED = "promoted"
    """The topic is no longer mirrored because it was promoted (opened to producers). That is the
    normal end of a mirror, and is never reported as a fault."""


OVERTAKEN_ENDING: Final = " before they were copied"
"""The message about records that the source deleted before they were copied
(`CopyFaultKind.OVERTAKEN`) ends with these words, and no other fault's does.

A stopped mirror stores only the message, and this and earlier releases recognize the kind of fault
by its ending. So the words must not change.
"""


class CopyFaultCause(NamedTuple):
    """Explains why the offsets from `start` up to `end` were not copied. `end` is -1 if the range
    is open-ended."""

    kind: CopyFaultKind
    start: int
    end: int
    text: str


Read = Callable[[int, int], Awaitable[CopyChunk | CopyFaultCause]]
"""A function `read(start, end)` that returns a partition's batches from offset `start` on, or the
reason why they cannot be read. The result covers at least one offset, and does not pass `end`."""
ReadBack = Callable[[SourcePartition, CopyPosition], Read]
"""A function that takes a partition and how far it has been copied, and returns a function that
reads the copied batches back from the target, for comparison with the source."""


class CopyFault(Struct, frozen=True, kw_only=True):
    """A problem in copying a topic or partition: a `CopyFaultCause` with its location. `str` gives
    the message for the user."""

    kind: CopyFaultKind
    topic: str
    partition: int | None
    """The affected partition, or None if the fault concerns the whole topic."""
    start: int
    end: int
    text: str
    is_copied_anew: bool = False
    """Whether the partition is copied again from the source's log start offset because of this
    fault."""

    def __str__(self) -> str:
        where = self.topic if self.partition is None else f"{self.topic}-{self.partition}"
        anew = "; the partition is copied anew" if self.is_copied_anew else ""
        return f"{where}: {self.text}{anew}"

    @property
    def is_cured(self) -> bool:
        """Return whether the fault was a truncation or missed tombstones, and copying the partition
        again from its start has repaired it. The user then only gets a notice."""
        return self.is_copied_anew and self.kind in (
            CopyFaultKind.TOMBSTONES,
            CopyFaultKind.TRUNCATED,
        )


def missing_groups_fault(names: Collection[str]) -> CopyFault:
    """Return the fault for groups without a working coordinator. There may be more than `names`."""
    text = (
        "a coordinator has failed or does not answer, so the offsets of its groups are missing or "
        "out of date"
    )
    if names:
        text += f", including those of {', '.join(sorted(names))}"
    kind = CopyFaultKind.UNAVAILABLE
    return CopyFault(kind=kind, topic=CONSUMER_OFFSETS, partition=None, start=0, end=-1, text=text)


DOUBT: Final = CopyFault(
    kind=CopyFaultKind.UNAVAILABLE,
    topic=QUORUM_TOPIC,
    partition=None,
    start=0,
    end=-1,
    text="the source's metadata may be out of date, because no controller confirms it, and too few "
    "brokers or coordinators do; meanwhile, nothing that was copied earlier is replaced or removed",
)
"""The fault of a cycle whose description is doubted."""


def pages[T](items: Iterable[T], size: int = 200) -> list[list[T]]:
    """Split the items into lists of at most `size`, for example to limit the size of requests."""
    listed = list(items)
    return [listed[at : at + size] for at in range(0, len(listed), size)]


def offsets_text(start: int, end: int) -> str:
    """Format the range from `start` up to `end` for a message, such as "offsets 5 to 9" for (5,
    10)."""
    return f"offset {start}" if end <= start + 1 else f"offsets {start} to {end - 1}"


class CopySource(Protocol):
    """The interface through which the copier reads a cluster or a backup. Methods raise ClientError
    and CopyError."""

    async def describe(self) -> ClusterDescription:
        """Describe what the source has now: topics with their offset ranges, groups, settings,
        ACLs, quotas and users."""

    async def hidden(self, names: Collection[str]) -> list[str]:
        """Return the topics among `names` that this user may not describe, so that their existence
        is unknown."""

    async def check(
        self, positions: Mapping[SourcePartition, CopyPosition], read_back: ReadBack
    ) -> Mapping[SourcePartition, CopyPosition | CopyFaultCause]:
        """Check that the source has not lost or replaced records that were already copied, up to
        `positions`. Partitions for which that is already known are skipped.

        Returns, for each compared partition, its position with `last_batch` updated, or why its
        copy cannot be continued.
        """

    async def read(
        self, wanted: Mapping[SourcePartition, WantedRange], bytes_max: int
    ) -> Mapping[SourcePartition, CopyChunk | CopyFaultCause]:
        """Read the next batches of some of the `wanted` partitions, preferring the first ones,
        about `bytes_max` in all.

        A partition that is already at or beyond its wanted end offset gets an empty result, if the
        source has that offset. A partition is omitted if the method `check` must first verify that
        the source still has its copied records.
        """


class CopyTarget(Protocol):
    """The interface through which the copier writes to a cluster or a backup. Methods raise
    ClientError and CopyError."""

    keeps_generations: bool
    """Whether a partition that cannot be continued can be copied again beside its old copy. That is
    true of backups, but not of clusters."""

    def is_first_copy(self, partition: SourcePartition, offset: int) -> bool:
        """Return whether a copy that has reached `offset` is the partition's *first copy*: it is
        still below the end that the source had when the partition was first seen."""

    async def begin(
        self, description: ClusterDescription, positions: dict[SourcePartition, CopyPosition]
    ) -> Mapping[str, CopyFaultCause]:
        """Prepare the target for the described topics, and update `positions` to what it already
        has.

        Returns, by topic id, why a topic cannot be written.
        """

    async def held(self) -> Collection[str]:
        """Return the names of the topics that earlier cycles have copied. Call `begin` first."""

    def read_back(self, partition: SourcePartition, position: CopyPosition) -> Read:
        """Return a function that reads batches back from the target's copy of a partition, to
        compare them with the source."""

    async def write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        positions: Mapping[SourcePartition, CopyPosition],
    ) -> Mapping[SourcePartition, CopyFaultCause]:
        """Append each partition's batches durably to its copy, which ends at its entry in
        `positions`. Returns the cause for each partition whose write failed."""

    async def finish(
        self,
        description: ClusterDescription,
        positions: Mapping[SourcePartition, CopyPosition],
        faults: list[CopyFault],
    ) -> None:
        """Complete a cycle by writing everything other than records, such as group offsets and
        ACLs. The records up to `positions` are already written."""
