"""Many groups on one log and one link: mistakes that only the engine can make."""

from typing import Any

from pytest import MonkeyPatch

from raftlog.core import Node, Timing, heartbeats
from raftlog.core.progress import Progress
from raftlog.engine.network.commits import CommitNotices
from raftlog.engine.snapshot_transfer import SnapshotTransfer
from raftlog.engine.wal_recycling import WalRecycler
from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation.options import SNAPSHOTS_OVER_BAD_LINKS
from raftlog.wal.segment_contents import SegmentContents
from raftlog.wal.wal import Wal
from tests.raftlog.sim.mutants.table import COALESCED, MANY_GROUPS, mutant


@mutant({"what was durable is recovered", "CorruptLog", "only damage takes a group offline"})
def recycles_parts_too_early(patch: MonkeyPatch) -> None:
    """A segment of the write-ahead log is reused before the groups' own files are synced."""

    def retire(self: Any, sequence: int, next_round: int) -> Any:
        segment = self.segments.pop(0)
        self.low = self.segments[0].first_round if self.segments else next_round
        return segment

    patch.setattr(SegmentContents, "retire", retire)
    patch.setattr(WalRecycler, "_step", lambda self, sweep: self._recycle(sweep))


@mutant({"a healed cluster converges"}, circumstances=MANY_GROUPS)
def covers_followers_that_are_behind(patch: MonkeyPatch) -> None:
    """The heartbeat between two nodes speaks for a group that still has something to say."""
    patch.setattr(Progress, "settled", lambda self, last, commit: True)


@mutant(
    {"committed entries never change"},
    circumstances={
        "faults": ("isolate_leader",),
        "fault_every_us": 400_000,
        "read_share": 0.0,
        "snapshot_every": 0,
        "quality": LinkQuality(100, 5_000, loss=0.2, slow=0.1, slow_factor=30),
    },
)
def tells_commits_beyond_what_matches(patch: MonkeyPatch) -> None:
    """The heartbeat between two nodes has the leader's commit index, whatever the follower has."""
    right = heartbeats.delegate

    def delegate(replica: Any, progress: Progress) -> int:
        right(replica, progress)
        return int(replica.log.commit)

    patch.setattr(heartbeats, "delegate", delegate)


@mutant({"a healed cluster converges"}, circumstances=COALESCED)
def tells_commits_only_once(patch: MonkeyPatch) -> None:
    """The answer to a later heartbeat is taken for that to the lost one with commit indexes."""
    right = CommitNotices.answered

    def answered(self: Any, sequence: int, groups: Any) -> None:
        right(self, min(sequence, self._sequence), groups)

    patch.setattr(CommitNotices, "answered", answered)


@mutant({"a healed cluster converges"}, circumstances=COALESCED)
def tells_no_commits_to_late_followers(patch: MonkeyPatch) -> None:
    """A follower that acknowledges an entry long after its commit is never told of that."""
    patch.setattr(Node, "is_behind", lambda self, replica: False)


@mutant(
    {"what was durable is recovered", "ValueError", "only damage takes a group offline"},
    circumstances={
        **SNAPSHOTS_OVER_BAD_LINKS,
        "quality": LinkQuality(delay_min_us=50, delay_max_us=20_000, duplicate=0.5, slow=0.3),
        "groups": 1,
        "faults": ("isolate_leader",),
        "fault_every_us": 300_000,
        "clients": 30,
        "snapshot_every": 3,
        "part_bytes": 4096,
        "payload_bytes": 2000,
        "sync_max_us": 5000,
        "timing": Timing(25_000, 100_000, 200_000, max_inflight_messages=1),
    },
)
def installs_a_snapshot_over_newer_entries(patch: MonkeyPatch) -> None:
    """What the write-ahead log has beyond the snapshot comes back after a crash."""
    right = SnapshotTransfer._install

    def install(self: Any, group: Any, sink: Any, meta: Any) -> None:
        with MonkeyPatch.context() as within:
            within.setattr(Wal, "stage_truncate", lambda *_: None)
            right(self, group, sink, meta)

    patch.setattr(SnapshotTransfer, "_install", install)
