"""Every setting at its least and its largest value, and at -1 and 0: brokers keep running, keep
what they have acknowledged, and do everything that the value does not rule out."""

import os
from random import Random

import pytest
from structlog.testing import capture_logs

from metadata.cluster.settings.definition import INT64
from metadata.cluster.settings.groups import OF_ONE_GROUP
from metadata.cluster.settings.loading import load_settings
from metadata.cluster.settings.table import CONFIGS
from partitions.broker.assembly.component_settings import timing
from partitions.broker.storage.compaction import compact
from tests.kits.sim.bounds import NUMBERS, Case, every_case, extremes, settings_of
from tests.kits.sim.ruled_out import RULED_OUT
from tests.kits.soak import first
from tests.partitions.sim.bounds.workload import Workload

SEED = int(os.environ.get("SEED") or 1)
CASES = {str(case): case for case in every_case()}
LOGGED = {
    "broker:message.max.bytes=0": [
        "the subscriptions and assignments of a group are too large to store"
    ],
}
"""The errors by which brokers must tell the operator what a value rules out."""


def is_long(case: Case) -> bool:
    return case.name.endswith("num.partitions") or case.name.startswith(("raft.", "broker."))


SAMPLE = Random(SEED).sample([name for name, case in CASES.items() if not is_long(case)], 5)


def check(case: Case) -> None:
    workload = Workload(SEED, settings_of(case))
    with capture_logs() as lines:
        workload.run()
    ruled_out = RULED_OUT.get(f"{case.definition.name}={case.value}", "").split()
    assert {step: why for step, why in workload.failed.items() if step not in ruled_out} == {}
    errors = [line["event"] for line in lines if line["log_level"] in ("error", "critical")]
    if "move" in ruled_out:
        errors = [each for each in errors if "disk" not in each]
    assert errors == LOGGED.get(str(case), [])


@pytest.mark.parametrize("name", first(2, ["broker:offsets.topic.segment.bytes=1", *SAMPLE]))
def test_a_sample(name: str) -> None:
    check(CASES[name])


@pytest.mark.soak
@pytest.mark.parametrize("name", CASES)
def test_every_bound(name: str) -> None:
    check(CASES[name])


def test_equal_election_timeouts_still_vary() -> None:
    flags = settings_of(CASES["broker:raft.heartbeat.interval.ms=60000"]).brokers
    assert flags["raft.election.timeout.min.ms"] == flags["raft.election.timeout.max.ms"]
    found = timing(load_settings(flags=flags))
    assert found.election_max_us > found.election_min_us


def test_every_number_has_cases() -> None:
    for definition in (*CONFIGS, *OF_ONE_GROUP):
        assert definition.type not in NUMBERS or len(extremes(definition)) >= 2, definition.name
    assert RULED_OUT.keys() <= {f"{c.definition.name}={c.value}" for c in CASES.values()}


def test_an_overflow_in_compactions_would_be_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compact, "RETENTION_MS_MAX", INT64)
    workload = Workload(SEED, settings_of(CASES[f"topic:delete.retention.ms={INT64}"]))
    with pytest.raises(Exception, match="format requires"):
        workload.run()
