"""Lists the faults, workloads, topic features and settings from which each seed of the scenario
`swarm` picks its mix.

A test fails if a fault, a workload or a topic setting is missing here.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from random import Random
from types import MappingProxyType
from typing import Final, NamedTuple

from jepsen.simulated import mistakes, operator, starts, tiering
from jepsen.simulated.faults import FAULTS
from jepsen.simulated.schedule import ScheduledFault
from metadata.cluster import feature_levels as levels

NAME: Final = "swarm"
STORM_S: Final = 3.0
"""In a swarm test, all random faults begin within this many virtual seconds after the clients have
started."""
KIB: Final = 1024
LINK_BYTES_PER_S: Final = (0, 0, 0, 256 * KIB, 1024 * KIB)
DISK_BYTES_PER_S: Final = (0, 0, 0, 0, 0, 0, 1024 * KIB, 2048 * KIB)
UNSYNCED_BYTES: Final = 200 * KIB


class Feature(NamedTuple):
    """A feature that a swarm run can give to a topic or its producer, such as compaction or
    transactions."""

    configs: Mapping[str, str] = MappingProxyType({})
    level: int = 1
    """A topic can have this feature only if the cluster's feature level (its version of formats and
    protocols, like Kafka's `metadata.version`) is at least this."""
    excludes: tuple[str, ...] = ()


_COMPACT: Final = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}
_VALIDATE: Final = {"confluent.value.schema.validation": "true"}
FEATURES: Final = {
    "compaction": Feature(_COMPACT, excludes=("tiering", "retention")),
    "compaction-lag": Feature(
        {
            "min.compaction.lag.ms": "200",
            "max.compaction.lag.ms": "500",
            "delete.retention.ms": "500",
        }
    ),
    "tiering": Feature(tiering.CONFIGS | {"local.retention.ms": "100"}, levels.TIERED_STORAGE),
    "retention": Feature({"retention.bytes": "20000", "retention.ms": "600000"}),
    "rolling": Feature({"segment.ms": "300", "index.interval.bytes": "0"}),
    "transactions": Feature(),
    "room": Feature(level=levels.DELAY_TOPICS, excludes=("retention",)),
    "validation": Feature(_VALIDATE, levels.SCHEMA_CHECKS),
    "size-limit": Feature({"max.message.bytes": "10000"}),
    "recompression": Feature({"compression.type": "lz4"}),
    "append-time": Feature({"message.timestamp.type": "LogAppendTime"}),
    "time-limits": Feature(
        {"message.timestamp.before.max.ms": "3600000", "message.timestamp.after.max.ms": "3600000"}
    ),
    "one-replica": Feature(),
}
MAIN_WORKLOADS: Final = ("queue", "txn", "subscribe", "copy", "copy-once")
"""Workloads that use the same topic, so that a run has exactly one of them."""
SIDE_WORKLOADS: Final = {
    "table": 1,
    "admin": 1,
    "offsets": 1,
    "share": levels.DEAD_LETTERS,
    "delay": levels.DELAY_TOPICS,
}
ACTIVITIES: Final = {
    "operators": levels.IMPORTS,
    "moves": 1,
    "refill": 1,
    "healing": 1,
    "trims": 1,
    "hooks": 1,
    "store": levels.STORE_MEMBERS,
    "backup": 1,
    "mirror": 1,
    "recovery": 1,
}
"""Background activities that a swarm test may run beside its workload, each with the lowest feature
level that supports it."""
HISTORIES: Final = {"restore": 1, "clone": 1, "staging": levels.TIERED_STORAGE}
"""Activities that start brokers from copies of disks: a restore from snapshots, a cloned broker,
and a second cluster beside the original (`staging`). Each maps to the cluster feature level that it
needs. They are chosen with a separate random generator, so they do not affect a seed's other
choices."""
SICK_BROKERS: Final = "sick-brokers"
"""The activity that starves brokers, or drops their large packets, in a cluster of its own."""
SLOW_CLIENTS: Final = "slow-clients"
"""The activity that runs a fast producer beside a crowd of slow ones, on a broker of its own."""
GROUP_STORIES: Final = ("full-disks", "deletions")
"""Activities that test groups on full disks, and deletions under open transactions."""
DEAD_LETTER_TOPICS: Final[Mapping[str, dict[str, str]]] = {
    "plain": {},
    "compacted": {"cleanup.policy": "compact", "segment.bytes": "2000"},
    "small": {"max.message.bytes": "800"},
}
"""The dead-letter topic of a share group gets one of these sets of topic settings."""
LONE_FAULTS: Final = (
    *("kill", "power", "pause", "cut", "deaf", "unheard"),
    *("disk-hang", "disk-small", "disks-small", "flood", "drill", "loop-hang", "index-rot"),
)
STORM_FAULTS: Final = (*FAULTS, "file-modes")
SETTINGS: Final[Mapping[str, Sequence[str]]] = {
    "metadata.log.max.record.bytes.between.snapshots": ("200", "2000"),
    "wal.max.bytes": ("0",),
    "raft.max.inflight.messages": ("2",),
    "raft.max.inflight.bytes": ("65536",),
    "raft.max.append.bytes": ("2000",),
    "replica.selector.class": ("org.apache.kafka.common.replica.RackAwareReplicaSelector",),
    "log.index.cache.bytes": ("0", "4096"),
    "log.record.validation": ("header",),
    "log.scrub.interval.ms": ("3000",),
    "log.retention.check.interval.ms": ("500",),
    "follower.catch.up.partitions.max": ("1",),
    "leader.imbalance.check.interval.seconds": ("1",),
}


class Draw(NamedTuple):
    """The mix of workloads, features, faults and settings for one run of the scenario `swarm`.

    The defaults turn everything off, so that a test can name just what it needs.
    """

    workload: str = "queue"
    sides: tuple[str, ...] = ()
    ledgers: tuple[tuple[str, ...], ...] = ((),)
    """Each item describes one extra test topic by the names of its features (see FEATURES), such as
    compaction. Its producer remembers every record that it sent, so that the topic's content can be
    checked exactly."""
    queue_feature: str = ""
    """The entry of FEATURES, such as `compaction`, whose settings the share group's topic gets;
    empty for none."""
    activities: tuple[str, ...] = ()
    steps: tuple[ScheduledFault, ...] = ()
    lone_faults: tuple[str, ...] = ()
    brokers: int = 3
    level: int = levels.LEVEL_MAX
    """The cluster is bootstrapped at this feature level, and upgraded while the faults run."""
    settings: tuple[tuple[str, str], ...] = ()
    tiny_share: float = 0.0
    """The fraction of the brokers' internal thresholds that are set to a tiny value. Thresholds
    (`raftlog.thresholds`) are the sizes and counts at which the code takes another path, which
    short runs would otherwise never reach."""
    wal_part_bytes: int = 64 * KIB
    has_little_memory: bool = False
    """If True, brokers may hold only a little unsynced data (UNSYNCED_BYTES), so that producers
    often have to wait for the disk."""
    dead_letter_topic: str = ""
    """If this names one of DEAD_LETTER_TOPICS, the run includes a share group with a retry backoff
    and dead letters."""
    has_late_retry: bool = False
    """If True, the run makes a producer retry a batch at a replica that has truncated it."""
    link_bytes_per_s: int = 0
    """The bandwidth of each link while the faults run; 0 is unlimited."""
    disk_bytes_per_s: int = 0
    """Unless 0, the run includes a cluster whose disks have this throughput, and are saturated."""
    is_old: bool = False
    """If True, epochs and sequence numbers start just below their ends."""


def draw(seed: int) -> Draw:
    """Return the random mix of workloads, topic features, faults and settings that a swarm test
    runs with this seed."""
    random = Random(f"{NAME}/{seed}")
    level = levels.LEVEL_MAX
    if random.random() < 0.2:
        level = random.randrange(levels.DEAD_LETTERS, level)

    def some(needs: Mapping[str, int], share: float) -> tuple[str, ...]:
        return tuple(name for name in needs if random.random() < share and needs[name] <= level)

    activities = some(ACTIVITIES, 0.22)
    if "backup" in activities:
        activities = tuple(name for name in activities if name != "mirror")
    brokers = operator.BROKERS if {"operators", "moves"} & {*activities} else 3
    steps = list(_storm(random, brokers, level))
    names = {step.fault.partition(" ")[0] for step in steps}
    if "operators" in activities and names & {"file-modes", "folder-modes"}:
        # Operators re-replicate unreadable replicas. Rot in a second one would take the majority.
        steps = [step for step in steps if not step.fault.startswith("rot ")]
    if "operators" in activities and "rot" not in names and random.random() < 0.4:
        loss = random.choice(mistakes.LOSSES)
        node = brokers if loss == mistakes.COPY else random.randint(1, brokers)
        steps.append(
            ScheduledFault(random.uniform(0.3, STORM_S), f"{loss} {node}", random.uniform(0.7, 1.5))
        )
    steps += _new_addresses(Random(f"{NAME}/{seed}/addresses"), brokers)
    needs = {name: feature.level for name, feature in FEATURES.items()}
    queue_feature = random.choice(("compaction", "tiering", "rolling"))
    apart = Random(f"{NAME}/{seed}/histories")
    histories = [name for name in HISTORIES if apart.random() < 0.25 and HISTORIES[name] <= level]
    for_groups = Random(f"{NAME}/{seed}/groups")
    activities += tuple(name for name in GROUP_STORIES if for_groups.random() < 0.25)
    if Random(f"{NAME}/{seed}/sickness").random() < 0.2:
        activities += (SICK_BROKERS,)
    if Random(f"{NAME}/{seed}/crowd").random() < 0.2:
        activities += (SLOW_CLIENTS,)
    return Draw(
        workload=random.choice(MAIN_WORKLOADS),
        sides=some(SIDE_WORKLOADS, 0.2),
        ledgers=tuple(_compatible(some(needs, 0.35), random) for _ in range(random.randint(1, 3))),
        queue_feature=queue_feature if needs[queue_feature] <= level else "",
        activities=activities + tuple(histories),
        steps=tuple(steps),
        lone_faults=tuple(name for name in LONE_FAULTS if random.random() < 0.2),
        brokers=brokers,
        level=level,
        settings=tuple((n, random.choice(v)) for n, v in SETTINGS.items() if random.random() < 0.4),
        tiny_share=random.choice((0, 0.2, 0.4, 0.8)),
        wal_part_bytes=random.choice((64, 64, 256, 1024)) * KIB,
        has_little_memory=random.choice((False, False, True)),
        dead_letter_topic=random.choice(list(DEAD_LETTER_TOPICS))
        if some({"queue": levels.SHARE_BACKOFF}, 0.4)
        else "",
        has_late_retry=Random(f"late retry/{seed}").random() < 0.4,
        link_bytes_per_s=Random(f"links/{seed}").choice(LINK_BYTES_PER_S),
        disk_bytes_per_s=Random(f"disks/{seed}").choice(DISK_BYTES_PER_S),
        is_old=Random(f"age/{seed}").random() < 0.25,
    )


def _compatible(names: Iterable[str], random: Random) -> tuple[str, ...]:
    kept: list[str] = []
    for name in sorted(names, key=lambda _: random.random()):
        if not any(name in FEATURES[n].excludes or n in FEATURES[name].excludes for n in kept):
            kept.append(name)
    return tuple(sorted(kept))


def _new_addresses(random: Random, brokers: int) -> Iterator[ScheduledFault]:
    """Yield restarts of up to three brokers, after which some peers cannot reach them."""
    for node in random.sample(range(1, brokers + 1), random.choice((0, 0, 0, 0, 1, 2, 3))):
        yield ScheduledFault(random.uniform(0.3, STORM_S), f"{starts.NEW_ADDRESS} {node}", 0.1)


def _storm(random: Random, brokers: int, level: int) -> Iterator[ScheduledFault]:
    """Yield the faults of a swarm run: a few kinds, each perhaps several times."""
    kinds = random.sample([name for name in STORM_FAULTS if name != "bucket"], random.randint(1, 3))
    # These are drawn more often, because no other scenario has them.
    kinds += [
        name for name in starts.FAULTS if name != starts.NEW_ADDRESS and random.random() < 0.3
    ]
    if level >= levels.TIERED_STORAGE and random.random() < 0.2:
        kinds.append("bucket")
    targets = ["leader", "controller", "coordinator", *map(str, range(1, brokers + 1))]
    if brokers > 3:
        targets += ["learner"] * len(targets)
    for kind in [*kinds, *random.choices(kinds, k=random.randint(1, 3))]:
        has_one = kind in FAULTS and "one" in FAULTS[kind].variants
        variant = ":one" if has_one and random.random() < 0.6 else ""
        fault = f"{kind}{variant} {random.choice(targets)}"
        yield ScheduledFault(random.uniform(0.3, STORM_S), fault, random.uniform(0.1, 1.5))
