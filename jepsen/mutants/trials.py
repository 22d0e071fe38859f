"""Faults and workloads that reveal each mutant."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

Level = Literal["simulated", "live"]


class Trial(NamedTuple):
    """One way to detect a mutant."""

    mutant: str
    level: Level
    faults: str
    """The name of a scenario in simulations."""
    seen: int = 1
    """A seed that detects the mutant."""
    workload: str = "queue"
    system: str = "quorate"


SIMULATED: Final = (
    Trial("ack-before-sync", "simulated", "power", 2),
    Trial("count-itself-before-sync", "simulated", "power", 2),
    Trial("never-sync", "simulated", "power"),
    Trial("ack-before-quorum", "simulated", "cut"),
    Trial("sync-only-the-reference", "simulated", "power"),
    Trial("count-a-minority", "simulated", "cut"),
    Trial("forget-term-and-vote", "simulated", "power"),
    Trial("vote-for-shorter-logs", "simulated", "storm"),
    Trial("cut-to-commit-for-a-new-leader", "simulated", "storm", 3),
    Trial("keep-what-conflicts", "simulated", "cut"),
    Trial("serve-what-is-not-committed", "simulated", "cut"),
    Trial("accept-every-sequence", "simulated", "cut", 6),
    Trial("forget-producers-on-failover", "simulated", "storm", 3, "copy"),
    Trial("answer-groups-before-commit", "simulated", "groups", 2, "offsets"),
    Trial("serve-groups-before-they-are-loaded", "simulated", "groups", workload="offsets"),
    Trial("take-commits-of-zombies", "simulated", "groups", workload="offsets"),
    Trial("lose-a-marker", "simulated", "quiet", 5, "copy-once"),
    Trial("keep-the-epoch", "simulated", "transactions", 4, "copy-once"),
    Trial("ignore-the-last-stable-offset", "simulated", "quiet", 2, "copy-once"),
    Trial("serve-aborted-records", "simulated", "quiet", workload="copy-once"),
    Trial("drop-the-latest-value", "simulated", "compaction", workload="table"),
    Trial("drop-deletions-at-once", "simulated", "compaction", workload="table"),
    Trial("answer-workers-before-it-is-stored", "simulated", "share", workload="share"),
    Trial("forget-single-records-on-failover", "simulated", "share", workload="share"),
    Trial("count-deliveries-anew-on-failover", "simulated", "share", workload="share"),
    Trial("take-acknowledgements-without-a-lock", "simulated", "share", workload="share"),
    Trial("lose-dead-letters", "simulated", "share-letters", workload="share"),
    Trial("take-offsets-for-records", "simulated", "share-compacted", workload="share"),
    Trial("deliver-what-is-almost-due", "simulated", "delays", 2, "delay"),
    Trial("let-retention-pass-waiting-records", "simulated", "delays", 2, "delay"),
    Trial("go-on-before-the-target-commits", "simulated", "delays", 2, "delay"),
    Trial("ignore-the-mark-of-a-room", "simulated", "delays", 2, "delay"),
    Trial("let-the-mark-of-a-room-expire", "simulated", "delays", 4, "delay"),
    Trial("deliver-aborted-records", "simulated", "delays", 2, "delay"),
    Trial("forget-cancellations-on-failover", "simulated", "delays", 2, "delay"),
    Trial("deliver-in-the-order-of-offsets", "simulated", "delays", 2, "delay"),
    Trial("fence-members-that-join-again", "simulated", "rejoin", workload="offsets"),
    Trial("delete-replicas-before-the-move", "simulated", "reassign"),
    Trial("trust-old-assignments", "simulated", "reassign", 8),
    Trial("vote-without-the-log", "simulated", "reassign", 34),
    Trial("count-learners", "simulated", "reassign", 55),
    Trial("prefer-replicas-that-do-not-vote", "simulated", "operator"),
    Trial("leave-the-store-behind", "simulated", "voters", workload="admin"),
    Trial("recover-without-checksums", "simulated", "power", 2),
    Trial("trust-the-disk", "simulated", "rot", 3),
    Trial("serve-reads-after-a-truncation", "simulated", "cold", 2),
    Trial("trim-leaders-only", "simulated", "behind"),
    Trial("vouch-for-what-a-follower-once-knew", "simulated", "idle", 2),
    Trial("forget-the-duplicate", "simulated", "cut", workload="subscribe"),
    Trial("go-on-with-a-bad-log", "simulated", "rot", 6),
    Trial("call-late-changes-done", "simulated", "topics", workload="admin"),
    Trial("let-engines-stand", "simulated", "disk-full", 2),
    Trial("wait-for-tcp", "simulated", "blackout"),
    Trial("hide-what-the-controller-does-not-hear", "simulated", "link", 2),
    Trial("delete-before-the-commit", "simulated", "tiered"),
    Trial("upload-the-index-of-another-segment", "simulated", "tiered"),
    Trial("remove-before-the-manifest", "simulated", "tiered", 3),
    Trial("keep-uploads-of-former-leaders", "simulated", "tiered", 7),
)
LIVE: Final = (
    Trial("ack-before-sync", "live", "power:all"),
    Trial("never-sync", "live", "power:all"),
    Trial("ack-before-quorum", "live", "partition:one"),
    Trial("count-a-minority", "live", "partition:one"),
    Trial("forget-term-and-vote", "live", "kill:one"),
    Trial("serve-what-is-not-committed", "live", "partition:one"),
    Trial("read-without-a-quorum", "live", "freeze:one", workload="register", system="store"),
    Trial("accept-every-sequence", "live", "kill:one,partition:clients"),
    Trial("take-commits-of-zombies", "live", "pause:one", workload="offsets"),
    Trial("serve-aborted-records", "live", "kill:one", workload="copy-once"),
)
TRIALS: Final = (*SIMULATED, *LIVE)
