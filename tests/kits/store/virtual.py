"""Several members of a store in one thread: virtual time, network and disks."""

from collections.abc import Callable
from functools import partial
from typing import Any

from metadata.rpc import Rpc
from metadata.store.errors import StoreError
from metadata.store.member import StoreMember
from metadata.store.operations import Operation, Range
from metadata.store.state.machine import StoreMachine
from metadata.store.state.members import ListedMember
from metadata.store.state.transactions import read
from metadata.store.values import StoreLimits
from raftlog.testing import VirtualService
from raftlog.types import ReplicaId

GROUP = 1


def listed(replica: ReplicaId) -> ListedMember:
    return ListedMember(*replica, f"member:{replica.node}")


class Asked:
    """A call on its way; `ended` once `result` or `error` is known."""

    def __init__(self) -> None:
        self.ended = False
        self.result: Any = None
        self.error: StoreError | None = None

    def __call__(self, result: Any = None, error: StoreError | None = None) -> None:
        assert not self.ended
        self.ended, self.result, self.error = True, result, error


class VirtualStore:
    """The members, numbered from 1, all running."""

    def __init__(self, seed: int, limits: StoreLimits | None = None, **options: Any) -> None:
        self.limits = limits or StoreLimits()
        self.service = VirtualService(seed, lambda: {GROUP: StoreMachine()}, **options)
        self.members: dict[int, StoreMember] = {}
        for number in self.service.nodes:
            self._attach(number)

    def _attach(self, number: int) -> None:
        node = self.service.nodes[number]
        assert node.process is not None
        send = node.engine.send_app_frame
        rpc = Rpc(node.process, node.id, send, partial(send, wait=True))
        node.engine.on_app_frame = rpc.receive
        replica = node.replicas[GROUP]
        hears = node.engine.reachability.hears
        initial_voters = tuple([listed(each) for each in self.service.initial_voters])
        self.members[number] = StoreMember(
            node.process, rpc, replica, node.id, self.limits, initial_voters, hears
        )

    def start(self, number: int) -> None:
        """Again, after `service.nodes[number]` was killed or lost its power."""
        self.service.nodes[number].start()
        self._attach(number)

    def leader(self) -> int:
        """Run until there is one."""
        return self.service.wait_leader(GROUP).id.node

    def run_until(self, condition: Callable[[], bool]) -> None:
        self.service.run_until(condition)

    def ask(self, number: int, operation: Operation) -> Asked:
        """Ask a member, and do not wait."""
        member, asked = self.members[number], Asked()
        if type(operation) is Range:
            member.reads.confirm(lambda: asked(read(member.machine.keys, operation)))
        else:
            member.write(operation, asked)
        return asked

    def do(self, number: int, operation: Operation) -> Any:
        """Ask a member and wait: the revision and the answer, or the rows."""
        asked = self.ask(number, operation)
        self.run_until(lambda: asked.ended)
        if asked.error is not None:
            raise asked.error
        return asked.result
