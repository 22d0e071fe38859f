"""Defines what a backup, a restore, a mirror or a read can report, and turns that into text.

`partitions.clients.tools.outcomes` has the table that gives each `CopyOutcome` its exit code.
"""

from collections.abc import Collection, Iterable, Mapping
from enum import Enum, auto, unique
from typing import Final, NamedTuple

from metadata.input.partition_names import shortened
from metadata.input.text import shell_word

DELIVERY_COUNTS: Final = "delivery counts are not kept: the waiting messages of queues begin at 0"
END_THE_TRANSACTION: Final = (
    "end it, or wait longer with --timeout. `quorate txn list --state Ongoing` shows open "
    "transactions, and `quorate txn list --hanging` those that no coordinator will end"
)
_NAMED_MAX: Final = 10
_HOLDS_BACK: Final = "records are missing, because an open transaction holds back {where}"
_BETWEEN: Final = "between the recovery points --time {earlier} and --time {later}"
_MAY_SKIP: Final = "it may skip records; to let it start earlier, which may repeat work: {cures}"
_SEPARATELY: Final = "restore it separately with {cures}"
_SCHEMA: Final = "version {version} of subject {subject}"
_SCHEMA_IS_LATE: Final = (
    "and its timestamp is after the restored time; it is restored in case clocks differ, so delete "
    "it if producers must not use it"
)
_COMPACTED: Final = (
    "it was not compacted at {time}, and cleanup.policy={policy} keeps only the last record of "
    "each key"
)


class CopyOutcome(Enum):
    """What a finding means for the whole result. Any but WHOLE makes its command fail."""

    WHOLE = auto()

    # --- backup create
    NO_POINT = auto()
    ALL_HIDDEN = auto()
    TOPIC_HIDDEN = auto()
    POINT_FAULTY = auto()
    POINT_HELD_BACK = auto()
    POINT_AFTER_GAP = auto()
    POINT_UNAUTHORIZED = auto()

    # --- backup verify, list and prune
    BACKUP_DAMAGED = auto()
    BACKUP_OVERTAKEN = auto()
    BACKUP_INCOMPLETE = auto()
    BACKUP_LACKING = auto()
    WRONG_PASSPHRASE = auto()
    LIST_INCOMPLETE = auto()
    NOT_PRUNED = auto()

    # --- backup restore
    NOT_RESTORED = auto()
    COPY_DIFFERS = auto()

    # --- mirror status and promote
    MIRROR_STOPPED = auto()
    MIRROR_DIFFERS = auto()
    PROMOTION_SPLIT = auto()
    PROMOTION_UNEQUAL = auto()
    PROMOTION_LATE = auto()
    PROMOTION_FORCED = auto()
    LEFT_BEHIND = auto()

    # --- reads of records
    READ_HELD_BACK = auto()
    READ_OVERTAKEN = auto()
    READ_STALLED = auto()
    READ_UNFILTERED = auto()

    # --- apply
    TOO_FEW_REPLICAS = auto()


@unique
class FindingKind(Enum):
    """What a finding says, the most serious first. The names, in lower case, appear in the JSON.

    Each value is the sentence. It may use the finding's subject and facts, `{0}` for the first
    cure, and `{cures}` for all of them as alternatives.
    """

    # --- records that are missing
    FAULT = "{fault}"
    DAMAGE = "{subject}: {damage}"
    POINT_DAMAGED = "{damage}, so the recovery point of {time} is used"
    ALL_LOST = "the cluster has lost all its topics: {0} restores them"
    ALL_LEFT_OUT = "the newest recovery point leaves out all topics: {0} restores them"
    LEFT_OUT = (
        "a topic is left out of the backup after {time}, and is not restored: {subject}; {0} "
        "brings it back, and {1} the state before it was left out"
    )
    AS_OF = "{subject} was {why}; it is restored as of {time}"
    MADE_ANEW = (
        "{subject} was deleted after {time} with {offsets} offsets, and made anew: {0} or {1} "
        "restores the former one"
    )
    TRUNCATED = (
        "{subject} was truncated after {time}, and has lost {offsets} offsets: {0} restores them"
    )
    EMPTIED = (
        "{subject} was emptied after {time}, and has lost {offsets} offsets: {0} or {1} restores "
        "them"
    )
    RECREATED = (
        f"topic {{subject}} was deleted and created again {_BETWEEN}; the deleted one is restored, "
        "and {cures} restores its successor"
    )
    NEVER_READ = "{subject}-{partition} is empty: the backup has never read it"
    BEHIND = "the backup is behind in {reason}"
    HELD_BACK = (
        "{subject}-{partition} lacks committed records after offset {end}, which an open "
        "transaction held back, so other transactions may be restored only in part; a recovery "
        "point from after its end has them"
    )
    SPLIT_TRANSACTION = (
        "transactions near that time, or their groups' offsets, may be restored only in part, "
        "because {why}"
    )
    GAP = "{subject}-{partition}: the backup does not have {offsets}"
    MAY_END_EARLY = "{subject}-{partition} may end too early: {damage}"
    NOT_CONTINUED = (
        "{subject}-{partition} was {why} later, so it ends at offset {end}{as_with}; for later "
        f"records, {_SEPARATELY}"
    )
    OLDER_COPY = f"topic {{subject}}: {{copy}} has records that this restore lacks: {_SEPARATELY}"
    COMPACTED_UNSEEN = (
        f"topic {{subject}} became compacted {_BETWEEN}; records after the earlier one may have "
        "been removed before the backup saw them"
    )
    SCHEMA_LOST = (
        "version {version} of subject {subject} may have existed at that time, but was deleted "
        "before the backup saw it"
    )
    SCHEMAS_UNUSABLE = "{count} records of {subject} cannot be used"
    SCHEMA_DIFFERS = "{schema}"
    NOT_SAVED = "not in the backup: {what}"

    # --- records that may be deleted, skipped or repeated
    DELETES_SOONER = (
        f"topic {{subject}} changed {{changes}} {_BETWEEN}; the earlier settings delete records "
        "sooner; to keep the records: {cures}"
    )
    GROUP_WENT_BACK = f"group {{subject}} went back in {{topics}} {_BETWEEN}; {_MAY_SKIP}"
    GROUP_CHANGED_TYPE = (
        f"group {{subject}} changed its type {_BETWEEN}; it is restored with the earlier one; for "
        "the later one, delete the group with its restored offsets, `{0}`, and then let it start "
        "at the beginning, `{1}`"
    )
    GROUP_STARTED = f"group {{subject}} got its first offsets in {{topics}} {_BETWEEN}; {_MAY_SKIP}"
    GROUP_STARTS_LATE = f"group {{subject}} changed {{changes}} {_BETWEEN}; {_MAY_SKIP}"
    GROUP_TOO_NEW = f"group {{subject}} has offsets of a later time; {_MAY_SKIP}"
    GROUP_PAST_END = "group {subject} in {where} goes back from {offset} to the end, {end}"
    REDELIVERED = "group {subject} in {where}: {repeats}"
    DELAY_UNBOUND = (
        "{subject} holds its records and delivers none, because {why}; to deliver them: {cures}"
    )
    DELAY_STATELESS = "the copy of {subject} does not say which records were delivered: {effect}"
    DELAY_REPEATS = "the last records that {subject} has delivered may arrive twice in {target}"
    DELAY_NOT_RESTORED = (
        "messages for {target} may wait in {subject}, which is not restored; to deliver them, "
        f"{_SEPARATELY}"
    )
    RETENTION_DELETES = "{subject}: {setting} deletes records"
    BECAME_COMPACTED = f"topic {{subject}}: {_COMPACTED}; to keep the others, {_SEPARATELY}"

    # --- access
    ACL_REVOKED = f"{{subject}} was {{change}} {_BETWEEN}; that access stays revoked"
    USER_REVOKED = f"{{subject}} was {{change}} {_BETWEEN}; the earlier password stays revoked"
    USERS_UNKNOWN = f"users may have lost access {_BETWEEN}; the later one's cannot be read"

    # --- what the target has in place of what was saved
    REFUSED = "{subject}: not copied: {reason} [{code}]"
    NOT_REMOVED = "{subject}: not removed: {reason}"
    UNEQUAL = "{text}"
    VALUE_KEPT = "{kept}"
    OFFSET_KEPT = "group {subject}: the offset in {where} stays {offset}; the source has {wanted}"
    STORE_DIFFERS = "{store}"
    RETENTION_LIFTED = (
        "topic {subject}: {key} is -1, because {value} {effect}; "
        "to set it back, which deletes those records: `{0}`; a drill of this topic alone can keep "
        "the value with `{1}`, and then loses them too"
    )
    COMPACTION_LIFTED = (
        f"topic {{subject}}: {{changes}}, because {_COMPACTED}; to turn compaction back on, which "
        "deletes the other records: {cures}"
    )
    SETTING_LEFT_OUT = "{subject}: {reason}"
    FEWER_REPLICAS = (
        "topic {subject}: the replication factor is {replicas} in place of {wanted}, because there "
        "are no more brokers"
    )

    # --- the time
    SCHEMA_ADDED = f"{_SCHEMA} was registered {_BETWEEN}, {_SCHEMA_IS_LATE}"
    SCHEMA_TOO_NEW = f"{_SCHEMA} was registered before the first recovery point, {_SCHEMA_IS_LATE}"
    AS_IT_IS = "{0} takes the newest state as it is"
    BACKUP_ENDS = "the backup only reaches {time}"
    BACKUP_BEGINS = "the first recovery point is of {time}: settings and groups are of that time"
    WRONG_CLOCK = (
        "a writer's clock was wrong: the recovery points of {time} and {other} were made in the "
        "other order"
    )
    POINT_PARTIAL = (
        "this recovery point is partial: any other --time also takes records from others"
    )
    OPEN_TRANSACTION = (
        "{subject}-{partition} ends at offset {end}, where a transaction was still open at its "
        "last backup"
    )

    # --- ordinary events
    PURGED = (
        "{subject} was purged of {offsets} consumed offsets after {time}: {0} or {1} restores them"
    )
    NOT_SELECTED = "left out of the backup on request: {subject}"
    GONE = "not restored, because {why}: {subject}; {0} brings it back"
    WITHOUT_CREDENTIALS = "{what} left out, as was asked"
    GROUP_ACTIVE = (
        "group {subject} gets no offsets in {topic}, because it has members, which read other "
        "topics"
    )
    NO_DEAD_LETTERS = (
        "group {subject} can write no dead letters until the topic {topic} exists: restore it with "
        "{0}, or create it"
    )
    TOPIC_DELETED = (
        f"topic {{subject}} was deleted {_BETWEEN}; it is restored as of the earlier one"
    )
    TOPIC_APPEARED = f"topic {{subject}} appeared {_BETWEEN}; it is restored without records"
    TOPIC_GREW = (
        f"topic {{subject}} grew to {{count}} partitions {_BETWEEN}; it is restored with "
        "{restored}, because the others have no records of that time"
    )
    SETTINGS_CHANGED = (
        f"{{subject}} changed {{changes}} {_BETWEEN}; the earlier settings are restored"
    )
    ENTRY_CHANGED = f"{{subject}} was {{change}} {_BETWEEN}; the earlier state is restored"
    GROUP_APPEARED = (
        f"group {{subject}} appeared {_BETWEEN}; it is restored with its later settings"
    )
    OFFSETS_DELETED = (
        f"group {{subject}} lost its offsets in {{topics}} {_BETWEEN}; the earlier ones are "
        "restored"
    )
    COMPACTED = (
        "{subject} is compacted: a value that was replaced before the backup saw it is not there; "
        "the time of a recovery point has no such gaps"
    )
    COUNTS_RESTART = DELIVERY_COUNTS
    STORE_RESTORED = (
        "the key-value store gets its keys and users of {time}, with new and higher revisions"
    )

    # --- commands other than a restore
    SENTENCE = "{sentence}"
    """A message that is complete already, such as one that a recovery point has stored."""
    SCHEMAS_NOT_COPIED = "no records are saved while the schemas cannot be copied"
    POINT_HELD_BACK = f"{_HOLDS_BACK}; {END_THE_TRANSACTION}"
    OBJECTS_KEPT = "{count} object(s) could not be removed: {refusal}"
    READ_HELD_BACK = _HOLDS_BACK
    READ_OVERTAKEN = "records are missing, because they were deleted during the read of {where}"
    READ_STALLED = "nothing received for {seconds} s, though the end is not reached in {where}"
    READ_UNFILTERED = "the filter could not judge {count} large {records}"


Cure = tuple[str, ...]
"""The words of a whole `quorate` command, or else options to add to a further restore."""


class CopyFinding(NamedTuple):
    """One thing that the user should know about a result. `str` gives its sentence."""

    kind: FindingKind
    subject: str
    """The name of the topic, group or other item. It is empty if the finding is about none."""
    outcome: CopyOutcome
    cures: tuple[Cure, ...]
    facts: Mapping[str, object]
    """The further values of the sentence."""

    def __str__(self) -> str:
        cures = [cure_text(each) for each in self.cures]
        alternatives = " or ".join(f"`{each}`" for each in cures)
        return self.kind.value.format(
            *cures, subject=self.subject, cures=alternatives, **self.facts
        )

    @property
    def is_difference(self) -> bool:
        """Return whether the finding makes its command fail. Otherwise it is a *notice*."""
        return self.outcome is not CopyOutcome.WHOLE

    def for_cluster(self, options: Cure) -> CopyFinding:
        """Add these connection options to the commands among the cures. Without them, a pasted
        command would change the default cluster, which may be the source."""
        cures = []
        for cure in self.cures:
            end = cure.index("--") if "--" in cure else len(cure)
            cures.append((*cure[:end], *options, *cure[end:]) if cure[0] == "quorate" else cure)
        return self._replace(cures=tuple(cures))

    def to_json(self) -> dict[str, object]:
        """Return the values and the sentence, for `--output json`."""
        return {
            "kind": self.kind.name.lower(),
            "subject": self.subject,
            "is_difference": self.is_difference,
            "cures": self.cures,
            "facts": self.facts,
            "message": str(self),
        }


def finding(
    outcome: CopyOutcome, kind: FindingKind, subject: str = "", **facts: object
) -> CopyFinding:
    """Return a finding without cures."""
    return CopyFinding(kind, subject, outcome, (), facts)


def sentences(outcome: CopyOutcome, messages: Iterable[object]) -> list[CopyFinding]:
    """Return a finding for each of these complete messages."""
    return [finding(outcome, FindingKind.SENTENCE, sentence=str(each)) for each in messages]


def notice(kind: FindingKind, subject: str = "", *cures: Cure, **facts: object) -> CopyFinding:
    """Return a finding that does not change the exit code."""
    return CopyFinding(kind, subject, CopyOutcome.WHOLE, cures, facts)


def difference(kind: FindingKind, subject: str = "", *cures: Cure, **facts: object) -> CopyFinding:
    """Return a finding that makes a restore inexact (exit code 7)."""
    return CopyFinding(kind, subject, CopyOutcome.COPY_DIFFERS, cures, facts)


def command(verb: str, name: str, *options: str) -> Cure:
    """Return the cure `quorate VERB NAME OPTIONS`, also for a name that looks like an option."""
    rest = (*options, "--", name) if name.startswith("-") else (name, *options)
    return ("quorate", *verb.split(), *rest)


def config_options(settings: Mapping[str, str]) -> Cure:
    """Return a `--config` option for each setting."""
    return tuple(word for key, value in settings.items() for word in ("--config", f"{key}={value}"))


def cure_text(cure: Cure) -> str:
    """Format a cure so that it can be pasted into a shell."""
    return " ".join(map(shell_word, cure))


def some_of(names: Collection[str]) -> str:
    """Join the first ten names in sorted order for a message, and count the rest."""
    return shortened(sorted(names), 0, "", _NAMED_MAX)


def held_back_names(ends: Iterable[tuple[tuple[str, int], int]]) -> str:
    """Name the first ten partitions with their last stable offsets, and count the rest."""
    names = [
        f"{topic} partition {number} from offset {end}" for (topic, number), end in sorted(ends)
    ]
    if len(names) > _NAMED_MAX:
        names[_NAMED_MAX:] = [f"and {len(names) - _NAMED_MAX} more"]
    return ", ".join(names)


def report_lines(findings: Iterable[CopyFinding]) -> list[str]:
    """Return a line for each distinct finding: first the notices, and then the differences.

    Nothing is left out, because a finished restore cannot be repeated. The most serious lines come
    last, where a terminal leaves them in view.
    """
    ranks = {kind: rank for rank, kind in enumerate(reversed(FindingKind))}
    lines = []
    for each in sorted(findings, key=lambda each: (each.is_difference, ranks[each.kind])):
        prefix = "quorate: differs:" if each.is_difference else "quorate:"
        lines.append(f"{prefix} {each}")
    return list(dict.fromkeys(lines))
