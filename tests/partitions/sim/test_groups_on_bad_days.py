"""Groups on full disks, and deletions under open transactions, in the swarm's stories."""

import pytest

from jepsen.mutants import MUTANTS
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.groups import DeletionDraw, Deletions, FullDisks, FullDisksDraw

LOW = FullDisksDraw((0.9, 0.9, 0.9), has_transaction=False)
REFUSED = DeletionDraw("topic", has_committed=True, ends_first=True, fault="full")
OPEN = DeletionDraw("topic", has_committed=False, ends_first=False, fault="")


def judged(script, draw):
    findings = Findings()
    script(1, {}).run(draw, findings)
    return findings.verdict().anomalies, findings.checked


@pytest.mark.parametrize(
    "draw",
    [
        LOW,
        FullDisksDraw((0.48, 0.48, 0.48), has_transaction=False),
        FullDisksDraw((0.48, 0.48, None), has_transaction=True),
    ],
    ids=["low", "no internal topics", "full followers"],
)
def test_a_full_disk_stops_no_group(draw):
    anomalies, checked = judged(FullDisks, draw)
    assert not anomalies
    assert checked["groups on full disks"]
    assert checked["floods of commits"] == (None not in draw.shares)


def test_no_deleted_offset_comes_back():
    draws = [OPEN, REFUSED, REFUSED._replace(fault="full failover"), OPEN._replace(fault="kill")]
    assert not judged(Deletions, draws)[0]


@pytest.mark.parametrize(
    ("mutant", "script", "draw", "finding"),
    [
        ("keep-the-reserve-from-coordinators", FullDisks, LOW, "a group is stopped"),
        ("let-coordinators-take-the-reserve", FullDisks, LOW, "commits have filled a disk"),
        ("overlook-pending-offsets", Deletions, [OPEN], "UNSTABLE_OFFSET_COMMIT"),
        ("know-topics-by-name-alone", Deletions, [REFUSED], "gives 50 for -1"),
    ],
)
@pytest.mark.guard
def test_mutants_are_caught(mutant, script, draw, finding, monkeypatch):
    MUTANTS[mutant].patch(monkeypatch)
    assert finding in str(judged(script, draw)[0])
