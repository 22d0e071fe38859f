"""Runs a workload against a system in memory."""

from collections.abc import Callable, Iterator
from random import Random

from jepsen.clients.client import Client, Failed
from jepsen.histories.operation import FAIL, INVOKE, OK, Op
from jepsen.live.user_errors import check_result
from jepsen.workloads import WORKLOADS
from jepsen.workloads.results import results_of
from jepsen.workloads.workload import Invocation, Workload
from tests.jepsen.workloads.services import (
    Changes,
    DelayTopic,
    Group,
    Jobs,
    Messages,
    Subjects,
    Table,
    Topics,
)
from tests.kits.memory_system import Logs, Memory, opener

State = Memory | Logs | Group | Changes | Topics | Table | Jobs | DelayTopic | Subjects | Messages
STATES: dict[str, Callable[[], State]] = {
    "queue": Logs,
    "group": Logs,
    "txn": Logs,
    "offsets": Group,
    "watch": Changes,
    "admin": Topics,
    "table": Table,
    "share": Jobs,
    "delay": DelayTopic,
    "schemas": Subjects,
    "total-queue": Messages,
}
"""By kind of client."""
CLIENTS = 4
CALLS = 500


def clients_of(state):
    return opener(state) if isinstance(state, Memory | Logs) else lambda kind: state.client()


class EndlessReads(Exception):
    pass


class Loop:
    """Runs clients of a system in memory, one operation at a time."""

    def __init__(self, workload: Workload, state: State, calls: int = CALLS) -> None:
        self.history: list[Op] = []
        self._calls = calls
        self._workload = workload
        self._line_ns = getattr(state, "line_ns", 1000)
        self._open = clients_of(state)
        self._clients: dict[int, Client] = {}

    def run(self, random: Random) -> list[Op]:
        for _ in range(self._calls):
            process = random.randrange(CLIENTS)
            self._do(process, self._workload.next(process, random))
        for process in range(CLIENTS, 2 * CLIENTS):
            for wanted in self._last(process):
                self._do(process, wanted)
        return self.history

    def _last(self, process: int) -> Iterator[Invocation]:
        for _ in range(CALLS):
            wanted = self._workload.last(process)
            if wanted is None:
                return
            yield wanted
        raise EndlessReads(f"process {process} never comes to an end")

    def _do(self, process: int, wanted: Invocation) -> None:
        self._note(INVOKE, process, wanted)
        if process not in self._clients:
            self._clients[process] = self._open(self._workload.client)
        f, value = wanted
        try:
            value = self._clients[process].invoke(f, value)
            check_result(results_of(self._workload), *wanted, value)
        except Failed:
            self._note(FAIL, process, wanted)
        else:
            self._workload.ended(self._note(OK, process, (f, value)))

    def _note(self, kind: str, process: int, wanted: Invocation) -> Op:
        op = Op(kind, process, *wanted, self._line_ns * len(self.history))
        self.history.append(op)
        return op


def sound(name: str) -> State:
    """Run a workload without faults."""
    return STATES.get(WORKLOADS[name]().client, Memory)()
