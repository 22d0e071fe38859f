import pytest

from jepsen.checkers.crashes import judge
from jepsen.histories.operation import HEAL, INFO, NEMESIS, Op


def fault(name: str, whom: object) -> list[Op]:
    return [Op(INFO, NEMESIS, name), Op(INFO, NEMESIS, name, whom)]


def look(*ended: int) -> Op:
    """Record that these nodes have stopped."""
    found = [[node, "ended with exit code 70"] for node in ended]
    return Op(INFO, NEMESIS, HEAL, error=found or None)


def heal(*ended: int) -> list[Op]:
    return [look(*ended), Op(INFO, NEMESIS, HEAL, "done")]


@pytest.mark.parametrize(
    ("history", "nodes"),
    [
        ([*fault("kill", [1]), *heal()], []),
        ([*fault("kill", [1]), *heal(2)], [2]),
        ([*heal(), look(2), *fault("kill", [2]), *heal()], [2]),
        ([*heal(), look(2), *fault("kill", [1]), *heal(2)], [2]),
        ([*fault("disk-error", [1, 2]), *heal(2)], []),
        ([*fault("disk-error", [1, 2]), *heal(), look(2), *heal(2)], []),
        ([*fault("disk-error", [1, 2]), *heal(2), *fault("kill", [1]), *heal(2)], [2]),
        ([*fault("rot", [3, "log at 5"]), *heal(3), *fault("kill", [1]), *heal(2, 3)], [2]),
    ],
)
def test_only_bad_disks_excuse_a_node(history: list[Op], nodes: list[int]) -> None:
    verdict = judge(history)
    said = [f"node {node} ended with exit code 70, as was noticed at 0.000000 s" for node in nodes]
    assert (verdict.valid, verdict.anomalies) == (not nodes, {"ended": said} if nodes else {})


@pytest.mark.parametrize("f", ["kill", "heal"])
@pytest.mark.parametrize("error", ["timed out", 7, {"a": 1}, ["no-quorum"], [["n1", "down"]]])
def test_the_nemesis_of_another_program_may_have_any_error(f, error) -> None:
    assert judge([Op("info", "nemesis", f, None, 0, error)]).valid
