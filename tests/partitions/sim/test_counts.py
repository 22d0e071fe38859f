"""What three brokers do for one batch does not grow unnoticed.

These are counts and no times: `python -m bench.counts --brokers simulated --top 40` prints them,
and the functions that have the most. Lower a limit when its count has fallen.
"""

import pytest

from bench.counts import live, simulated
from bench.counts.loads import LOADS
from bench.counts.tally import COPY_BYTES_MIN
from tests.kits.soak import first

MARGIN = 1.1
TURNS = {"record": 24, "read": 24, "batches": 8, "mib": 12}
FIGURES = ("calls", "passes", "messages", "sends", "writes", "syncs")
MEASURED = {
    "record": (710, 8, 4, 4, 9, 3),
    "read": (870, 8, 4, 4, 9, 3),
    "batches": (815, 7, 4, 3.7, 8.3, 2.5),
    "mib": (950, 8, 4, 4.2, 9, 6),
}
REPLICAS = 3


@pytest.mark.sim
@pytest.mark.parametrize("name", first(1, LOADS))
def test_a_batch_takes_no_more_work_than_it_did(name: str) -> None:
    counts = simulated.count(name, TURNS[name])
    for figure, measured in zip(FIGURES, MEASURED[name], strict=True):
        assert measured / 2 < counts[figure] <= MARGIN * measured, (figure, counts[figure])
    size = LOADS[name].records * LOADS[name].record_bytes
    if size > COPY_BYTES_MIN:
        # Each replica copies it out of a receive buffer, and the leader once more to check it.
        assert round(counts["copied_bytes"] / size) == REPLICAS + 1


@pytest.mark.live
@pytest.mark.soak
def test_real_brokers_are_counted_too() -> None:
    (counts,) = live.count(["record"])
    assert min(counts[figure] for figure in (*FIGURES, "system_calls")) > 0
