"""The table that decides how a copy or a read with findings fails, and so gives its exit code."""

from collections.abc import Collection
from typing import Final, NamedTuple

from partitions.clients.copy.findings import END_THE_TRANSACTION, CopyFinding, CopyOutcome
from partitions.clients.tools.errors import Denied, Differs, Failed, TimedOut


class _Row(NamedTuple):
    error: type[Failed]
    reason: str
    """It may use the caller's words, and these about the findings that have the same exit code:
    their `{count}`, the `{first}` of them, or `{all}`."""
    advice: str = ""


_FAILURES: Final = {
    # --- exit code 1
    CopyOutcome.NO_POINT: _Row(
        Failed, "no recovery point was made, because the schemas could not be copied"
    ),
    CopyOutcome.ALL_HIDDEN: _Row(
        Denied,
        "no topic was saved, because this user may not describe any",
        "it needs READ and DESCRIBE_CONFIGS on the topics",
    ),
    CopyOutcome.POINT_FAULTY: _Row(Failed, "the recovery point was made, with {count} problem(s)"),
    CopyOutcome.TOPIC_HIDDEN: _Row(Denied, "the recovery point was made, with {count} problem(s)"),
    CopyOutcome.BACKUP_DAMAGED: _Row(
        Failed,
        "the backup has {count} problem(s)",
        "`quorate backup create --full` makes a whole recovery point, and `prune` removes the "
        "earlier ones",
    ),
    CopyOutcome.BACKUP_OVERTAKEN: _Row(
        Failed,
        "no object is damaged, but the source deleted records between two recovery points",
        "keep the recovery points, which can be restored, and back up more often",
    ),
    CopyOutcome.BACKUP_INCOMPLETE: _Row(
        Failed,
        "nothing is damaged, but the newest recovery point is not complete",
        "`quorate backup create` copies what is not copied yet, so wait for one that is catching "
        "up; any other problem has to be fixed first",
    ),
    CopyOutcome.WRONG_PASSPHRASE: _Row(
        Failed, "nothing is damaged, but the credentials cannot be read with this passphrase"
    ),
    CopyOutcome.LIST_INCOMPLETE: _Row(Failed, "topics may be missing from this list: {first}"),
    CopyOutcome.NOT_PRUNED: _Row(
        Failed, "{first}", "all others are removed, and the next prune tries these again"
    ),
    CopyOutcome.NOT_RESTORED: _Row(
        Failed,
        "records are missing, so the topics still refuse producers",
        "repeat the command to resume, or add --skip-damaged to leave out what is lost",
    ),
    CopyOutcome.MIRROR_STOPPED: _Row(
        Failed,
        "{count} topic(s) are stopped",
        "delete a stopped topic in this cluster to mirror it again from the start",
    ),
    CopyOutcome.PROMOTION_SPLIT: _Row(
        Failed,
        "a delay topic and its target belong together, and nothing was opened",
        "choose both or neither with --topic and --exclude",
    ),
    CopyOutcome.PROMOTION_UNEQUAL: _Row(
        Failed,
        "the copy is not equal to its source, and nothing was opened for producers",
        "--force opens it",
    ),
    # --- exit code 4
    CopyOutcome.PROMOTION_LATE: _Row(
        TimedOut, "the copy is not final after {wait_s:g} s, and nothing was opened for producers"
    ),
    # --- exit code 7
    CopyOutcome.POINT_HELD_BACK: _Row(
        Differs, "the recovery point was made, but an open transaction has held back records"
    ),
    CopyOutcome.POINT_AFTER_GAP: _Row(
        Differs,
        "the recovery point was made, but records since the last one are in no backup",
        "back up more often, or raise the topics' retention",
    ),
    CopyOutcome.POINT_UNAUTHORIZED: _Row(
        Differs,
        "the recovery point was made, but this user may not see all that was asked for",
        "give it the permissions that are named above, or name the topics with --topic",
    ),
    CopyOutcome.BACKUP_LACKING: _Row(
        Differs,
        "nothing is damaged, but the backup lacks what is named above",
        "remove the cause, and run `quorate backup create` again",
    ),
    CopyOutcome.COPY_DIFFERS: _Row(Differs, "the backup {state}, with {count} difference(s)"),
    CopyOutcome.MIRROR_DIFFERS: _Row(
        Differs, "this cluster differs from its source", "is `quorate mirror run` running?"
    ),
    CopyOutcome.PROMOTION_FORCED: _Row(
        Differs, "the topics are open for producers, but may lack what is named above"
    ),
    CopyOutcome.LEFT_BEHIND: _Row(
        Differs,
        "the mirrored topics {state}, but what is named above stays in the source",
        "do not clear the source out yet",
    ),
    CopyOutcome.READ_HELD_BACK: _Row(Differs, "{first}", END_THE_TRANSACTION),
    CopyOutcome.READ_OVERTAKEN: _Row(
        Differs, "{first}", "read faster, or raise the topic's retention"
    ),
    CopyOutcome.READ_STALLED: _Row(Differs, "{first}", "allow more time with --timeout-ms"),
    CopyOutcome.READ_UNFILTERED: _Row(
        Differs,
        "{first}",
        "read such a record without a filter, with --partition, --offset and --count 1",
    ),
    CopyOutcome.TOO_FEW_REPLICAS: _Row(Differs, "{all}"),
}
"""If the findings have several outcomes, the first row decides. `CopyOutcome.WHOLE` has no row."""


def failure_of(findings: Collection[CopyFinding], **words: object) -> Failed:
    """Return the failure of a result that has at least one difference among its findings."""
    outcomes = {finding.outcome for finding in findings}
    row = next(row for outcome, row in _FAILURES.items() if outcome in outcomes)
    causes = [
        str(finding)
        for finding in findings
        if finding.is_difference
        and (_FAILURES[finding.outcome].error is Differs) == (row.error is Differs)
    ]
    reason = row.reason.format(count=len(causes), first=causes[0], all="; ".join(causes), **words)
    return row.error(reason, row.advice)


def require_whole(findings: Collection[CopyFinding], **words: object) -> None:
    """Raise Failed unless all findings are notices. `words` complete the error's sentence."""
    if any(finding.is_difference for finding in findings):
        raise failure_of(findings, **words)
