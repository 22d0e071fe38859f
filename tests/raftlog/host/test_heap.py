"""When a process gives its heap back."""

import pytest

from raftlog import system
from raftlog.host.heap import AfterLoad

MIB = 1024 * 1024


def trims(patch: pytest.MonkeyPatch, looks: list[tuple[float, int]]) -> list[int]:
    """The looks, each with its cores and resident MiB, at which a process of 45 MiB is trimmed."""
    found, resident, number = [], 45, 0
    patch.setattr(system, "memory_used", lambda: system.Memory(0, resident * MIB, 0))
    patch.setattr(system, "trim_heap", lambda: found.append(number))
    heap = AfterLoad()
    for cores, resident in looks:  # noqa: B007
        heap.look(cores)
        number += 1
    return found


@pytest.mark.parametrize(
    ("looks", "expected"),
    [
        pytest.param([(0.9, 130), (0.7, 130), (0.01, 130), (0.0, 60)], [2], id="once after a load"),
        pytest.param([(0.9, 130), (0.4, 130), (0.4, 90), (0.1, 90)], [1, 3], id="in steps"),
        pytest.param([(0.9, 50), (0.01, 50)], [], id="nothing to gain"),
        pytest.param([(0.02, 900), (0.005, 900)] * 3, [], id="large and idle"),
    ],
)
def test_the_heap_is_trimmed_when_the_load_has_fallen(monkeypatch, looks, expected):
    assert trims(monkeypatch, looks) == expected
