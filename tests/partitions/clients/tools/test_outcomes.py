"""The findings of a copy or a read give the exit codes that the manual promises."""

from itertools import permutations

import pytest

from cli.exits import exit_code
from partitions.clients.copy.backup.cycle_result import BackupResult
from partitions.clients.copy.backup.summaries import PointContents
from partitions.clients.copy.comparison import ComparedItem, CopyComparison, CopyVerdict
from partitions.clients.copy.findings import CopyOutcome, sentences
from partitions.clients.copy.mirror.promotion import PromotionOutcome
from partitions.clients.copy.model import CopyFault, CopyFaultKind, CopySubject
from partitions.clients.kafka import TopicPartition
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.outcomes import require_whole

FAILING = [outcome for outcome in CopyOutcome if outcome is not CopyOutcome.WHOLE]


def ending(findings):
    """Return the exit code and the `error_kind`."""
    try:
        require_whole(findings, state="is so", wait_s=1.0)
    except Failed as error:
        return exit_code(error), error.kind
    return 0, None


def code_of(*outcomes):
    return ending([found for outcome in outcomes for found in sentences(outcome, ["{text}"])])[0]


def test_only_notices_give_0_and_no_difference_hides_a_failure():
    assert code_of() == code_of(CopyOutcome.WHOLE) == 0
    codes = {outcome: code_of(CopyOutcome.WHOLE, outcome) for outcome in FAILING}
    assert {*codes.values()} == {1, 4, 7}
    for first, second in permutations(FAILING, 2):
        assert code_of(first, second) == min(codes[first], codes[second])


def fault(kind, partition=0, **more):
    return CopyFault(kind=kind, topic="t", partition=partition, start=0, end=1, text="why", **more)


def behind(partition):
    text = f"t-{partition}: the copy lacks offset 0"
    return ComparedItem(CopySubject.PARTITION, CopyVerdict.BEHIND, text, ("t", partition))


def backup(**fields):
    usual = {"time": "now", "cluster_id": "c", "contents": PointContents(topics=1)}
    return BackupResult(**usual | fields).findings()


HIDDEN = fault(CopyFaultKind.HIDDEN, None)
HELD_BACK = {TopicPartition("t", 0): 3}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"notices": ["harmless"]}, (0, None)),
        ({"faults": [fault(CopyFaultKind.TRUNCATED, is_copied_anew=True)]}, (0, None)),
        ({"time": None}, (1, "failed")),
        ({"faults": [HIDDEN]}, (1, "denied")),
        ({"faults": [HIDDEN], "damage": ["lost"]}, (1, "failed")),
        ({"unmatched": ["no such topic"], "held_back": HELD_BACK}, (1, "failed")),
        ({"held_back": HELD_BACK}, (7, "differs")),
        ({"gaps": [fault(CopyFaultKind.PURGED)]}, (7, "differs")),
        ({"unauthorized": ["the ACLs"]}, (7, "differs")),
    ],
)
def test_a_backup(fields, expected):
    assert ending(backup(**fields)) == expected


def test_a_backup_names_a_partition_with_a_fault_only_once():
    comparison = CopyComparison([behind(0), behind(1)])
    found = backup(faults=[fault(CopyFaultKind.UNAVAILABLE)], comparison=comparison)
    assert list(map(str, found)) == ["t-0: why", behind(1).text]


@pytest.mark.parametrize(
    ("obstacles", "fields", "dry_run", "code"),
    [
        ([], {"is_open": True, "notices": ("harmless",)}, False, 0),
        ([], {"left_behind": ("keys",)}, True, 7),
        (["behind"], {"is_open": True}, False, 7),
        (["behind"], {"left_behind": ("keys",)}, True, 1),
        (["behind"], {"left_behind": ("keys",)}, False, 4),
        (["split"], {"is_split": True}, False, 1),
    ],
)
def test_a_promotion(obstacles, fields, dry_run, code):
    assert ending(PromotionOutcome([], obstacles, **fields).findings(dry_run=dry_run))[0] == code
