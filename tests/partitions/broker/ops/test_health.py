"""The verdict of /readyz."""

import json

import pytest

from partitions.broker.ops.health import ReadinessFacts, as_json, as_text, readiness

GOOD = ReadinessFacts(
    True, 1, (), postponed=0, draining=(), disk_nearly_full=False, engine_stuck=False
)


def test_ready_when_nothing_is_against_it() -> None:
    assert readiness(GOOD).ready
    assert as_text(readiness(GOOD)) == "ready\n"
    assert json.loads(as_json(readiness(GOOD))) == {"ready": True, "reasons": []}


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"registered": False}, "not registered"),
        ({"controller": None}, "metadata quorum is not reachable"),
        ({"offline": ("t-3",)}, "offline here: t-3;"),
        ({"postponed": 3}, "3 new replicas wait for disk space"),
        ({"draining": ("it is stopping",)}, "is stopping"),
        ({"engine_stuck": True}, "engine is stuck"),
        ({"disk_nearly_full": True}, "log.dirs.free.bytes.min"),
    ],
)
def test_each_fact_alone_is_against_it(change: dict[str, object], said: str) -> None:
    found = readiness(GOOD._replace(**change))  # type: ignore[arg-type]
    assert not found.ready
    (reason,) = found.reasons
    assert said in reason
    assert as_text(found) == f"not ready: {reason}\n"


def test_controller_0_is_a_controller() -> None:
    assert readiness(GOOD._replace(controller=0)).ready


def test_all_reasons_are_given_and_long_lists_are_cut() -> None:
    names = tuple(f"t-{n}" for n in range(500))
    found = readiness(
        ReadinessFacts(
            False,
            None,
            names,
            1,
            draining=("it is stopping",),
            disk_nearly_full=True,
            engine_stuck=True,
        )
    )
    assert len(found.reasons) == 7
    assert any("t-4 and 495 more" in reason for reason in found.reasons)
