"""Prunes beside writers. Each rule of their protocol has a mutant that the simulation catches."""

from collections import Counter

import pytest

from partitions.clients.copy.backup import pruning
from partitions.clients.copy.backup.cycles import BackupCycles
from partitions.clients.copy.backup.resuming import BackupResumer
from tests.kits.clients.copies import mutate
from tests.kits.soak import first
from tests.partitions.clients.copy.backup.races import run_seed

PRUNE = pruning._Prune
MUTANTS = {
    "no second look": (PRUNE.run, "await self._look_again", "", "lost"),
    "nothing is published": (
        PRUNE.run,
        "publish(news)",
        "publish(Decisions(oldest_point=oldest.key))",
        "lost",
    ),
    "drafts are not read": (PRUNE._read_drafts, "key >= oldest_key", "False", "lost"),
    "one segment too many": (pruning._Needs.can_spare, "end <= self", "0 <= self", "lost"),
    "old decisions": (BackupCycles.publish, "await self._log.read()", "self.decided", "lost|full"),
    "condemned records are used": (
        BackupCycles._check,
        "span.start < span.end",
        "False",
        "lost records",
    ),
    "files outlive their point": (BackupCycles._check, "if has_old_files", "if False", "lost file"),
    "cycles are not announced": (BackupCycles.announce, "*markers, ", "", "stale"),
    "a replaced copy is continued": (BackupResumer._is_usable, "max(full,", "max(0,", "full"),
    "a full copy is not handed over": (
        BackupCycles.hand_over,
        "return own",
        "return True or own",
        "full",
    ),
}


@pytest.mark.sim
@pytest.mark.parametrize("batch", first(1, range(50)))
def test_no_recovery_point_is_damaged_and_no_backup_stopped(batch):
    counts = sum(map(run_seed, range(18 * batch, 18 * batch + 18)), Counter())
    assert min(counts[name] for name in ("rounds", "prunes", "crashes", "removed segments")) > 50


@pytest.mark.sim
def test_a_draft_that_is_written_again_after_its_removal_is_no_damage():
    assert run_seed(380)["prunes"]


@pytest.mark.guard
@pytest.mark.parametrize("name", MUTANTS)
def test_mutant_is_caught(name, monkeypatch):
    *change, anomaly = MUTANTS[name]
    mutate(monkeypatch, *change)
    with pytest.raises(AssertionError, match=anomaly):
        for seed in range(300):
            run_seed(seed)
