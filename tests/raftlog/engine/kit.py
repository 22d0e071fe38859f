"""Write to the engines of a `Rig`, and check that all have what was acknowledged."""

from functools import partial
from itertools import count

from raftlog.engine import Outcome
from raftlog.types import EntryKind
from tests.raftlog.engine.rig import Rig


class Writer:
    """Proposes numbered payloads to whoever leads and notes which are acknowledged."""

    def __init__(self, rig: Rig, group: int = 1) -> None:
        self.rig = rig
        self.group = group
        self.numbers = count()
        self.acknowledged: list[bytes] = []
        self.unknown: list[bytes] = []

    def write(self, amount: int) -> None:
        leader = self.rig.wait_leader(self.group)
        for _ in range(amount):
            payload = b"%08d" % next(self.numbers)
            on_done = partial(self._done, payload)
            leader.group(self.group).propose(EntryKind.DATA, 1, payload, on_done)

    def _done(self, payload: bytes, outcome: Outcome) -> None:
        (self.acknowledged if outcome is Outcome.DONE else self.unknown).append(payload)

    def wait(self) -> None:
        """Until every proposal has its outcome."""
        expected = len(self.acknowledged) + len(self.unknown)
        leader = self.rig.wait_leader(self.group)
        assert self.rig.reactor.run_until(
            lambda: not leader.group(self.group).waiters, limit_us=self.rig.reactor.now_us() + 10**7
        )
        assert len(self.acknowledged) + len(self.unknown) >= expected


def everywhere(rig: Rig, writer: Writer) -> None:
    """Every live node applied the same, and everything acknowledged is in it."""
    rig.run(1.0)
    logs = [node.apps[writer.group].payloads for node in rig.nodes if node.process is not None]
    assert all(log == logs[0] for log in logs)
    missing = set(writer.acknowledged) - set(logs[0])
    assert not missing
    assert len(logs[0]) == len(set(logs[0]))
