"""Lists, for each mutant (a deliberate bug), the faults and the workload that reveal it, and the
anomalies that it must cause.

No random seeds are listed, because every change of the brokers changes what a seed does. If random
faults reveal a bug with fewer than about a third of the seeds, it gets a scripted scenario in
`jepsen.simulated.scripts`.
"""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

from jepsen.histories.fault_words import DEFAULT_FAULTS

Level = Literal["simulated", "live"]


class Trial(NamedTuple):
    """One way to detect a mutant (a deliberate bug): the faults and workload to run, and the
    anomalies to expect."""

    mutant: str
    level: Level
    faults: str
    """The faults that should expose the deliberate bug: the name of a scenario for a simulation, or
    fault names separated by commas for a test with real processes."""
    anomalies: str
    """The names of the anomalies that the deliberate bug should cause, separated by spaces. Only
    these count as detecting the bug."""
    workload: str = "queue"
    system: str = "quorate"

    def caught_by(self, found: Iterable[str]) -> list[str]:
        """Return the anomalies among `found` that count as a detection of this deliberate bug."""
        return sorted(set(found).intersection(self.anomalies.split()))


LOST: Final = "lost-write unseen inconsistent-offsets shrunken-log"
"""A test that loses a committed record reports at least one of these anomalies, whose names are
separated by spaces."""
SIMULATED: Final = (
    Trial("ack-before-sync", "simulated", "power", LOST),
    Trial("count-itself-before-sync", "simulated", "hung-leader", "unreplicated-write"),
    Trial("never-sync", "simulated", "power", "CorruptLog"),
    Trial("ack-before-quorum", "simulated", "cut", LOST),
    Trial("ack-one-before-quorum", "simulated", "cut", LOST),
    Trial("sync-only-the-reference", "simulated", "power", "stuck unsettled offline-replica"),
    Trial("count-a-minority", "simulated", "cut", LOST),
    Trial("forget-term-and-vote", "simulated", "power", "CorruptLog"),
    Trial("vote-for-shorter-logs", "simulated", "brief-leader", LOST),
    Trial("cut-to-commit-for-a-new-leader", "simulated", "brief-leader", LOST),
    Trial("keep-what-conflicts", "simulated", "cut", "unsettled divergent-replicas"),
    Trial("serve-what-is-not-committed", "simulated", "cut", LOST),
    Trial("accept-every-sequence", "simulated", "cut", "duplicate"),
    Trial("forget-producers-on-failover", "simulated", "storm", "duplicate", "copy"),
    Trial("answer-groups-before-commit", "simulated", "groups", "lost-commit", "offsets"),
    Trial("serve-groups-before-they-are-loaded", "simulated", "groups", "lost-commit", "offsets"),
    Trial("take-commits-of-zombies", "simulated", "groups", "zombie-commit", "offsets"),
    Trial("lose-a-marker", "simulated", "zombie-producer", "lost-write"),
    Trial("keep-the-epoch", "simulated", "zombie-producer", "unfenced-producer"),
    Trial("take-reused-sequences-for-retries", "simulated", "quiet", "lost-write", "copy-once"),
    Trial("ignore-the-last-stable-offset", "simulated", "quiet", "lost-write G1a", "copy-once"),
    Trial(
        "serve-aborted-records", "simulated", "quiet", "unexpected duplicate-copy G1a", "copy-once"
    ),
    Trial("drop-the-latest-value", "simulated", "compaction", "lost-value", "table"),
    Trial("drop-deletions-at-once", "simulated", "compaction", "lost-deletion", "table"),
    Trial("answer-workers-before-it-is-stored", "simulated", "share", "redelivered", "share"),
    Trial("forget-single-records-on-failover", "simulated", "share", "redelivered", "share"),
    Trial(
        "count-deliveries-anew-on-failover", "simulated", "share", "forgotten-deliveries", "share"
    ),
    Trial("take-acknowledgements-without-a-lock", "simulated", "share", "two-holders", "share"),
    Trial("lose-dead-letters", "simulated", "share-letters", "lost-write", "share"),
    Trial("take-offsets-for-records", "simulated", "share-compacted", "PhantomRecords", "share"),
    Trial("deliver-what-is-almost-due", "simulated", "delays", "early-delivery", "delay"),
    Trial("let-retention-pass-waiting-records", "simulated", "delays", "lost-write", "delay"),
    Trial("go-on-before-the-target-commits", "simulated", "delays", "lost-write", "delay"),
    Trial("ignore-the-mark-of-a-room", "simulated", "delays", "duplicate", "delay"),
    Trial("let-the-mark-of-a-room-expire", "simulated", "delays", "duplicate", "delay"),
    Trial("deliver-aborted-records", "simulated", "delays", "G1a", "delay"),
    Trial("forget-cancellations-on-failover", "simulated", "delays", "cancelled-delivery", "delay"),
    Trial("deliver-in-the-order-of-offsets", "simulated", "delays", "delivery-order", "delay"),
    Trial("fence-members-that-join-again", "simulated", "rejoin", "failed-rejoin", "offsets"),
    Trial("delete-replicas-before-the-move", "simulated", "reassign", LOST),
    Trial("trust-old-assignments", "simulated", "moved-back", "lost-write unreadable-partition"),
    Trial("vote-without-the-log", "simulated", "empty-voter", "stale-leader"),
    Trial("count-learners", "simulated", "lone-voter", "unreplicated-write"),
    Trial("prefer-replicas-that-do-not-vote", "simulated", "preferred-learner", "Misconfigured"),
    Trial("leave-the-store-behind", "simulated", "voters", "stranded-store", "admin"),
    Trial("recover-without-checksums", "simulated", "power", "offline-replica"),
    Trial("trust-the-disk", "simulated", "rotten-leader", "lost-write"),
    Trial("serve-reads-after-a-truncation", "simulated", "cold", "offline-replica CorruptLog"),
    Trial("trim-leaders-only", "simulated", "behind", "WatermarkWentBack divergent-replicas"),
    Trial("vouch-for-what-a-follower-once-knew", "simulated", "idle", "unsettled"),
    Trial(
        "forget-the-duplicate", "simulated", "cut", "inconsistent-offsets duplicate", "subscribe"
    ),
    Trial("go-on-with-a-bad-log", "simulated", "rotten-leader", "unreadable-partition"),
    Trial("call-late-changes-done", "simulated", "topics", "lost-change", "admin"),
    Trial("let-engines-stand", "simulated", "no-room", "unsettled stuck"),
    Trial("wait-for-tcp", "simulated", "blackout", "slow-recovery"),
    Trial("hide-what-the-controller-does-not-hear", "simulated", "link", "hidden-leader"),
    Trial("delete-before-the-commit", "simulated", "tiered", "skipped-offsets"),
    Trial("upload-the-index-of-another-segment", "simulated", "tiered", "wrong-index"),
    Trial("remove-before-the-manifest", "simulated", "tiered", "lost-object"),
    Trial("keep-uploads-of-former-leaders", "simulated", "orphaned-upload", "unsettled-tier"),
    Trial("protect-queues-only-once-read", "simulated", "life", "lost-job"),
    Trial("overlook-the-topics-of-queues", "simulated", "life", "lost-job"),
    Trial("keep-deleted-queues", "simulated", "life", "late-deletion"),
    Trial("keep-queues-without-dead-letters", "simulated", "life", "late-deletion"),
    Trial("find-queues-by-name", "simulated", "life", "late-deletion"),
    Trial("wait-for-any-coordinator", "simulated", "life", "late-deletion"),
    Trial("let-default-retention-expire-messages", "simulated", "life", "lost-job"),
    Trial("spare-jobs-from-own-retention", "simulated", "life", "late-deletion"),
    Trial("spare-jobs-from-the-size-limit", "simulated", "life", "late-deletion"),
    Trial("refuse-dead-letters-on-full-disks", "simulated", "life", "missing-dead-letter"),
    Trial("drop-dead-letters-on-full-followers", "simulated", "life", "missing-dead-letter"),
    Trial("keep-the-empty-policy", "simulated", "life", "late-deletion"),
    Trial("follow-the-shortest-file", "simulated", "life", "early-deletion"),
    Trial("believe-a-clock-that-was-ahead", "simulated", "life", "late-deletion"),
    Trial("believe-a-clock-that-is-behind", "simulated", "life", "early-deletion"),
    Trial("merge-old-records-with-new", "simulated", "life", "late-deletion"),
    Trial("leave-erased-values-in-the-wal", "simulated", "life", "unerased-value"),
    Trial("start-added-partitions-at-their-end", "simulated", "life", "skipped-record"),
    Trial("overlook-empty-partitions", "simulated", "life", "skipped-record"),
    Trial("overlook-new-topics", "simulated", "life", "skipped-record"),
    Trial("send-groups-to-the-end", "simulated", "life", "skipped-record"),
    Trial("take-every-partition-for-added", "simulated", "life", "unwanted-record"),
    Trial("take-old-topics-for-new", "simulated", "life", "unwanted-record"),
    Trial("take-every-young-topic-for-new", "simulated", "life", "unwanted-record"),
    Trial("keep-the-starts-of-deleted-offsets", "simulated", "life", "unwanted-record"),
    Trial("keep-the-starts-of-deleted-groups", "simulated", "life", "unwanted-record"),
    Trial("send-groups-back-for-ever", "simulated", "life", "unwanted-record"),
)
SKIPPED: Final = "poll-skip int-poll-skip"
"""A record that consumers miss shows as one of these, before the final reads can call it lost."""
REWOUND: Final = "nonmonotonic-poll int-nonmonotonic-poll"
_DEFAULT: Final = ",".join(DEFAULT_FAULTS)
REPORTED: Final = (
    Trial("answer-failed-writes-with-offset-zero", "live", _DEFAULT, LOST),
    Trial("rewind-consumers-on-failover", "live", _DEFAULT, REWOUND),
    Trial("drop-open-transactions-on-failover", "live", _DEFAULT, f"{SKIPPED} {LOST}", "txn"),
    Trial("forget-markers-on-failover", "live", _DEFAULT, f"G1a {SKIPPED} {LOST}", "txn"),
    Trial("keep-offsets-of-an-earlier-term", "live", _DEFAULT, "lost-commit", "offsets"),
    Trial("refuse-repeated-commits", "live", _DEFAULT, "G1a", "txn"),
    Trial("refuse-repeated-batches", "live", _DEFAULT, "duplicate"),
    Trial("hide-records-until-the-next-write", "live", _DEFAULT, "unseen"),
    Trial("hide-records-at-the-fetch-limit", "live", _DEFAULT, f"{SKIPPED} {LOST}"),
)
"""The bugs of `jepsen.mutants.reported`, which the default faults must reveal."""
LIVE: Final = (
    *REPORTED,
    Trial("ack-before-sync", "live", "power:all", LOST),
    Trial("never-sync", "live", "power:all", f"ended {LOST}"),
    Trial("ack-before-quorum", "live", "partition:one", LOST),
    Trial("count-a-minority", "live", "partition:one", LOST),
    Trial("forget-term-and-vote", "live", "kill:one", "ended"),
    Trial("serve-what-is-not-committed", "live", "partition:one", LOST),
    Trial("read-without-a-quorum", "live", "freeze:one", "nonlinearizable", "register", "store"),
    Trial("accept-every-sequence", "live", "kill:one,partition:clients", "duplicate"),
    Trial("accept-any-first-sequence", "live", "freeze:one", "int-nonmonotonic-send"),
    Trial("take-commits-of-zombies", "live", "pause:one", "zombie-commit", "offsets"),
    Trial("keep-the-epoch", "live", "kill:one", LOST, "txn"),
    Trial(
        "serve-aborted-records", "live", "kill:one", "unexpected duplicate-copy G1a", "copy-once"
    ),
)
TRIALS: Final = (*SIMULATED, *LIVE)
