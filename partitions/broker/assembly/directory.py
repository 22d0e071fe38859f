"""Reads and checks the first things that a starting broker needs from its data directory: the
peers' addresses, and the write-ahead log."""

from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from random import Random

import structlog

from metadata.cluster.image import ImageDelta
from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from metadata.cluster.settings import BrokerSettings
from partitions.broker.assembly.rewound import empty_rewound, is_rewound
from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.replicas.directories import partition_directories
from partitions.broker.replicas.mount import refuse_unmounted
from partitions.broker.storage.file_system import PartitionFileSystem
from raftlog.addresses import InvalidAddress, join, normal
from raftlog.disk.forced_recovery import precedes_recovery
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.peer_addresses import FORMER_NAME, read_addresses, update_addresses
from raftlog.disk.properties import Properties
from raftlog.disk.segment_log import SegmentLog
from raftlog.disk.stale_directory import refuse_stale_directory
from raftlog.engine.opening import Known, open_log
from raftlog.engine.returning import check_readable, is_final
from raftlog.errors import KEEP_OLD_DATA, CorruptLog, Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import METADATA_GROUP, Configuration
from raftlog.wal.references import RunAll
from raftlog.wal.wal import Recovered, RecoveredGroup, Wal

log = structlog.get_logger()

WAL_DIRECTORY = "wal"
STALE_DIRECTORY_CURE = (
    "Move it away, format a new one with `quorate storage format --directory-id new{recovery}`, "
    "start the broker, and run `quorate broker re-replicate {node}`. But if all brokers were "
    "restored from snapshots, keep it, and see `quorate cluster recover --restored-as` in "
    "docs/operate/recovery.md"
)
OnPeers = Callable[[Mapping[int, str]], None]
"""A callback of this type runs when brokers' addresses change. It gets the address of each broker's
inter-broker listener, by broker id."""


class PeerAddresses:
    """Tracks the address of each broker's inter-broker listener, in the attribute `known`. The
    addresses come from the cluster metadata, and until that is available, from a file that this
    broker saved before its restart."""

    def __init__(
        self,
        fs: FileSystem,
        properties: Properties,
        own: str,
        changed: OnPeers,
        *,
        settings: BrokerSettings,
    ) -> None:
        """Load the addresses of the last run. A new data directory has only those that it was
        formatted with."""
        self._node, self._own, self._changed = properties.node_id, own, changed
        self._fs = fs
        initial_voters = {voter.node_id: voter.address for voter in properties.voters}
        self.known = read_addresses(fs) or initial_voters
        self._bootstrap = settings.bootstrap
        self._voters = {voter.node: join(voter.host, voter.port) for voter in settings.voters}
        self._configured = {normal(each) for each in (*self._bootstrap, *self._voters.values())}
        self._former = read_addresses(fs, FORMER_NAME)
        """By broker id, addresses that are still in this broker's settings, and with which their
        brokers had registered before they moved. Only these are known to be outdated. Any other
        mismatch between settings and a registration may just be a second name of the same
        machine."""

    def to_search(self) -> list[str]:
        """Return the addresses from the settings to try while no peer is connected, since all peers
        may have moved since the last run."""
        moved = [
            address
            for node, address in self._voters.items()
            if node != self._node and normal(address) != self.known.get(node)
        ]
        return list(dict.fromkeys([*self._bootstrap, *moved]))

    def outdated(self) -> dict[int, str]:
        """Return, by broker id, the addresses that brokers have left but that are still in this
        broker's settings."""
        left = self._configured - {*self.known.values()}
        former = self._former.items()
        return {node: address for node, address in former if node in self.known and address in left}

    def address_of(self, node: int) -> str:
        """Return the address of a broker's peer listener, or an empty string if it is unknown."""
        return self._own if node == self._node else self.known.get(node, "")

    def update(self, delta: ImageDelta) -> None:
        """Take over and save the peer addresses from changed broker registrations.

        Earlier releases have accepted mistyped addresses. In that case the former address stays
        until the broker registers again.
        """
        known, former = dict(self.known), dict(self._former)
        for before, after in delta.brokers:
            if after is not None:
                address = join(after.registration.peer_host, after.registration.peer_port)
                try:
                    known[after.node] = normal(address)
                except InvalidAddress as error:
                    log.warning("cannot connect to a broker", peer=after.node, reason=str(error))
                was = self.known.get(after.node, "")
                if before is not None and was in self._configured and was != known[after.node]:
                    former[after.node] = was
            elif before is not None:
                known.pop(before.node, None)
                former.pop(before.node, None)
        if former != self._former:
            self._former = former
            update_addresses(self._fs, former, FORMER_NAME)
        if known != self.known:
            self.known = known
            update_addresses(self._fs, known)
            self._changed(known)


def open_wal(
    settings: BrokerSettings,
    properties: Properties,
    peers: PeerAddresses,
    fs: FileSystem,
    *,
    random: Random,
    run_syncs: RunAll,
) -> tuple[Wal, Recovered]:
    """Check the data directory, and open its write-ahead log for the broker's start.

    A spare WAL segment is preallocated before the first write, because a sync that also grows its
    file takes twice as long.
    """
    refuse_stale_directory(fs)
    if not peers.known and not settings.bootstrap:
        raise Misconfigured(
            "this broker knows no other broker, so it can never find a cluster: set "
            "controller.quorum.bootstrap.servers to the peer listeners of some brokers"
        )
    part_bytes, check = settings.integer("wal.part.bytes"), partial(_check, fs, properties)
    wal, recovered = Wal.open(
        fs, WAL_DIRECTORY, part_bytes=part_bytes, random=random, run_all=run_syncs, check=check
    )
    if empty_rewound(fs, wal, recovered.groups):
        wal.close()
        return open_wal(settings, properties, peers, fs, random=random, run_syncs=run_syncs)
    wal.max_bytes = settings.integer("wal.max.bytes")
    allocate = wal.prepare_spare_job()
    if allocate is not None:
        allocate()
    return wal, recovered


def _check(fs: FileSystem, properties: Properties, known: Known, last_round: int) -> None:
    """Validate the data directory before a starting broker writes anything to it. Raise the errors
    that would otherwise stop the start later, such as for an unmounted disk or a lost write-ahead
    log."""
    names = fs.listdir("")
    for name in (PARTITIONS_DIRECTORY, STATE_DIRECTORIES[METADATA_GROUP]):
        if name in names:
            fs.mkdir(name)  # it creates nothing, and fails for a file or a link to nothing
    partition_directories(PartitionFileSystem(fs))
    if not last_round:
        _refuse_lost_log(fs)
    if known.keys() <= STATE_DIRECTORIES.keys():
        refuse_unmounted(fs)
    for group, name in STATE_DIRECTORIES.items():
        if group in known and not known[group].offline:
            check_readable(fs, name)
    if METADATA_GROUP in known and not is_rewound(known, METADATA_GROUP):
        _check_metadata(fs, properties, known[METADATA_GROUP])


def _check_metadata(fs: FileSystem, properties: Properties, known: RecoveredGroup) -> None:
    if precedes_recovery(known.hard_state, properties.recovery):
        raise Misconfigured(
            "a forced recovery or a restore of this directory was interrupted: repeat the same "
            "`quorate cluster recover`"
        )
    if is_final(known.offline):
        raise CorruptLog(known.offline)
    path, initial_voters = STATE_DIRECTORIES[METADATA_GROUP], Configuration(properties.founders)
    with closing(open_log(OverlayFileSystem(fs), path, known, initial_voters)) as metadata:
        metadata.snapshot_bytes()


def _refuse_lost_log(fs: FileSystem) -> None:
    """Raise CorruptLog if the write-ahead log is empty but other files need its entries.

    An interrupted first start leaves no partition directories, and a metadata log with only the
    initial snapshot: that is accepted.
    """
    found = [f"{PARTITIONS_DIRECTORY}/{name}" for name in partition_directories(fs)[:1]]
    state = STATE_DIRECTORIES.values()
    found += [f"{name}/" for name in state if SegmentLog.has_entries(fs, name)]
    if found:
        raise CorruptLog(
            f"{WAL_DIRECTORY}/: the write-ahead log is empty, but {found[0]} needs entries of it. "
            "Is its disk mounted? If it was removed, so were votes and entries acknowledged to "
            "others, so this broker must not start like a new one. Restore the files, or format "
            f"the data directory again with a new id. {KEEP_OLD_DATA}"
        )
