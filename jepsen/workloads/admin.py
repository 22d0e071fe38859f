"""Topics are created, extended, configured and deleted. At the end, all brokers must agree.

Each topic belongs to one process, so its expected state is known without a search.
"""

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import topics
from jepsen.checkers.expectations import Expects
from jepsen.checkers.topics import Known
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op
from jepsen.workloads.workload import Invocation

TOPICS: Final = 3
"""Each client process manages this many topics of its own."""
PARTITIONS_MAX: Final = 6
RETENTIONS_MS: Final = (10**8, 2 * 10**8, 3 * 10**8)
LOOKS_MAX: Final = 200
"""After the last heal, a process lists the topics at most this many times while it waits for its
broker to catch up. A broker whose list is still wrong then is taken to be wrong for good."""


class Admin:
    """A workload that creates, grows, configures and deletes topics.

    A topic's state is its number of partitions and its `retention.ms`, or None if it does not
    exist.
    """

    client: ClassVar[str] = "admin"
    checks: ClassVar[str] = "every broker knows the acknowledged state of each topic"
    reads_last: ClassVar[bool] = True
    needs_all_nodes: ClassVar[bool] = True
    """Topics have a replica on each broker, so none can be created while a broker is missing."""
    expects = Expects(writes=["create", "delete", "grow", "set"], reads=["look"])

    def __init__(self) -> None:
        self._known = Known()
        self._looks = Counter[int]()

    def next(self, process: int, random: Random) -> Invocation:
        name = f"admin-{process}-{random.randrange(TOPICS)}"
        (state,) = self._known.states[name]
        retention = random.choice(RETENTIONS_MS)
        if state is None:
            return "create", [name, [random.randint(1, 2), retention]]
        how = random.choice(("delete", "grow", "set"))
        if how == "delete":
            return how, [name, None]
        if how == "grow" and state[0] < PARTITIONS_MAX:
            return how, [name, [state[0] + 1, state[1]]]
        return "set", [name, [state[0], retention]]

    def last(self, process: int) -> Invocation | None:
        if process in self._known.seen and not any(self._known.wrong(process)):
            return None
        self._looks[process] += 1
        return ("look", None) if self._looks[process] <= LOOKS_MAX else None

    def ended(self, op: Op) -> None:
        self._known.hear(op)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return topics.judge(history)
