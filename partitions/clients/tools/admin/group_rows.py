"""Defines the rows that `admin.groups` returns. The commands print their fields as JSON."""

from collections.abc import Mapping
from typing import NotRequired, TypedDict, final


class OffsetRow(TypedDict):
    """A consumer, share or streams group's offset and lag in one partition."""

    topic: str
    partition: int
    offset: int | None
    end: int | None
    lag: int | None
    age_s: int | None
    """How long the oldest record of the lag has been waiting."""

    # Only consumer groups and streams groups have these.
    member: NotRequired[str | None]
    client_id: NotRequired[str | None]
    host: NotRequired[str | None]
    metadata: NotRequired[str | None]

    # Only share groups have these. They are None if the leader's admin port does not tell them.
    locked: NotRequired[int | None]
    redelivered: NotRequired[int | None]


class MemberRow(TypedDict):
    """One member of a consumer, share or streams group, with its assignment."""

    member: str
    instance_id: str | None
    client_id: str
    host: str

    # Members of consumer groups and share groups have partitions, by topic.
    partitions: NotRequired[int]
    assignment: NotRequired[Mapping[str, list[int]]]

    # Members of streams groups have tasks, by subtopology.
    process: NotRequired[str]
    epoch: NotRequired[int]
    active: NotRequired[Mapping[str, list[int]]]
    standby: NotRequired[Mapping[str, list[int]]]
    warmup: NotRequired[Mapping[str, list[int]]]


class SubtopologyRow(TypedDict):
    """The topics of one subtopology of a streams group."""

    subtopology: str
    source_topics: list[str]
    repartition_sources: list[str]
    repartition_sinks: list[str]
    changelogs: list[str]


class ProgressRow(TypedDict):
    """A consumer, share or streams group's offsets in all its partitions, and its total lag."""

    lag: int | None
    age_s: int | None
    offsets: list[OffsetRow]
    hidden_partitions: int
    failures: list[str]
    """Why the end offsets of some partitions could not be fetched. `error_kind` classifies these
    failures together."""
    error_kind: str | None


class LastRebalanceRow(TypedDict):
    """The cause of a group's last rebalance, and the member behind it, if there was one."""

    s_ago: int
    cause: str
    member: str | None
    client_id: str | None
    host: str | None
    client_reason: str | None


class RebalanceCauseRow(TypedDict):
    """How often a cause has begun a rebalance, or has removed a member during one."""

    cause: str
    count: int


class RebalancesRow(TypedDict):
    """How often a group has rebalanced within the last `window_s` seconds."""

    count: int
    window_s: int
    last: LastRebalanceRow | None
    causes: list[RebalanceCauseRow]
    """The most frequent first."""


class BelowStartRow(TypedDict):
    """A partition whose log starts `missed` offsets after the group's committed offset."""

    topic: str
    partition: int
    offset: int
    start: int
    missed: int


class UncommittedRow(TypedDict):
    """A partition in which a consumer group has no commit."""

    topic: str
    partition: int
    starts_at: str | None
    """`log start`, `auto.offset.reset`, or None if the coordinator does not tell."""


class OpenTransactionRow(TypedDict):
    """An open transaction that holds a group back in a partition."""

    topic: str
    partition: int
    holds: str
    """`records` if consumers with read_committed stop at `from_offset`. `commit` if it has sent an
    offset of the group, for which a member that gets the partition waits."""
    from_offset: int | None
    producer_id: int | None
    transactional_id: str | None
    open_s: int | None


class StallsRow(TypedDict):
    """What may keep a group from advancing. `rebalances` is None if its coordinator cannot tell."""

    rebalances: RebalancesRow | None
    open_transactions: list[OpenTransactionRow]
    below_log_start: list[BelowStartRow]
    without_commit: list[UncommittedRow]


class _Described(ProgressRow, StallsRow):
    group: str
    type: str
    state: str
    coordinator: int | None
    members: list[MemberRow]


@final
class ConsumerGroupDescription(_Described):
    """A consumer group or a share group, as `quorate group describe` prints it."""

    assignor: str | None


@final
class StreamsGroupDescription(_Described):
    """A streams group, as `quorate group describe` prints it. `problem` says why it cannot run."""

    problem: str | None
    epoch: int
    assignment_epoch: int
    topology_epoch: int | None
    topology: list[SubtopologyRow]


GroupDescription = ConsumerGroupDescription | StreamsGroupDescription
"""`quorate group describe` prints one of these descriptions, according to the group's type."""


class ResetRow(TypedDict):
    """The reset of a group's offset in one partition."""

    topic: str
    partition: int
    old: int | None
    new: int
    remark: str | None
    error: str | None
    error_kind: str | None
    new_group: bool
    group: str
