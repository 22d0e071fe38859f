"""A history has tested something only if the system served after its first fault."""

import pytest

from jepsen.checkers.expectations import Expects
from jepsen.checkers.service import ServedOperations
from jepsen.histories.operation import HEAL, INFO, NEMESIS, Op
from tests.jepsen.checkers.histories import history


@pytest.mark.parametrize(("outcome", "gaps"), [("ok", 0), ("fail", 1)])
def test_a_workload_may_declare_no_writes(outcome, gaps):
    ops = [Op(INFO, NEMESIS, "kill"), *history("0 fail get"), Op(INFO, NEMESIS, HEAL)]
    ops += history(f"0 {outcome} put 1; 0 {outcome} get")
    served = ServedOperations(Expects(reads=["get"]))
    served.read(op._replace(time=time) for time, op in enumerate(ops))
    assert len(list(served.gaps())) == gaps
