"""The swarm's faults hit brokers that switch references on or off, and its check can fail."""

from random import Random

import pytest

from jepsen.simulated.draw import DISK_BYTES_PER_S, draw
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.throttled_disks import ThrottledDisks
from partitions.broker.storage.syncing import PinnedSegment
from partitions.testing import Violation

pytestmark = pytest.mark.sim


def findings_of(seed):
    findings = Findings()
    ThrottledDisks(seed, Random(seed), 1 << 20).run(findings)
    return findings


def test_every_throughput_is_drawn():
    assert {draw(seed).disk_bytes_per_s for seed in range(100)} == {*DISK_BYTES_PER_S}


def test_faults_at_a_switch_lose_nothing():
    findings = findings_of(1)
    assert findings.verdict().valid
    assert findings.checked["faults at a switch of references"]


@pytest.mark.guard
def test_references_to_unsynced_segments_are_found(monkeypatch):
    monkeypatch.setattr(PinnedSegment, "sync", lambda self: None)
    with pytest.raises(Violation, match="does not settle"):
        [findings_of(seed) for seed in range(3)]
