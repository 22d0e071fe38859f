"""An active controller whose metadata group does what the test says."""

from collections.abc import Callable
from typing import Any

from metadata.cluster.decisions import TopicDefaults
from metadata.cluster.image import MetadataImage
from metadata.cluster.quorum.controller import Controller, ControllerSettings
from metadata.rpc import Rpc, RpcAnswer
from raftlog.engine import Outcome
from raftlog.errors import NotLeader
from raftlog.ready import SoftState
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import Buffer, Configuration, EntryKind, ReplicaId, Role

ME, OTHER = ReplicaId(1, b"1" * 16), ReplicaId(2, b"2" * 16)


class FakeGroup:
    """Notes proposals and reads; the test says what becomes of them."""

    term = 1
    closed, offline = False, ""
    role = Role.FOLLOWER  # so that nobody changes its members
    configuration = Configuration((ME,))

    def __init__(self) -> None:
        self.node = self
        self.proposed: list[bytes] = []
        self.reads = 0
        self.refuses = False
        self.open: list[Callable[[Outcome], None]] = []

    def propose(
        self, kind: EntryKind, span: int, payload: bytes, done: Callable[[Outcome], None]
    ) -> None:
        if self.refuses:
            raise NotLeader("being transferred", None)
        self.proposed.append(payload)
        self.open.append(done)

    def read(self, done: Callable[[Outcome], None]) -> None:
        self.reads += 1
        self.open.append(done)


class FakeApp:
    """An empty image."""

    def __init__(self) -> None:
        self.image = MetadataImage()
        self.applied = 0
        self.group = FakeGroup()

    def watch(self, watcher: object) -> None:
        """The image never changes."""

    def watch_leadership(self, watcher: Callable[[SoftState], None]) -> None:
        self.lead = watcher


class Rig:
    """An active controller."""

    def __init__(self) -> None:
        self.reactor = VirtualReactor(1)
        process = self.reactor.process("controller")
        self.app = FakeApp()
        self.rpc = Rpc(process, ME, lambda node, body: self._carry(self.client, ME, body))
        self.client = Rpc(process, OTHER, lambda node, body: self._carry(self.rpc, OTHER, body))
        wanted = ControllerSettings("cluster", lambda image: TopicDefaults(1, 1), 9_000_000)
        # It hears no broker, and so waits for none to register.
        self.controller = Controller(process, self.rpc, self.app, wanted, lambda replica: False)  # type: ignore[arg-type]
        self.app.lead(SoftState(Role.LEADER, 1, ME, True))
        self.settle(Outcome.DONE)
        self.app.group.proposed.clear()  # the cluster's creation

    def ask(self, operation: str, arguments: Any) -> list[RpcAnswer]:
        answers: list[RpcAnswer] = []
        self.client.call(ME.node, operation, arguments, answers.append, 60_000_000)
        return answers

    def _carry(self, receiver: Rpc, sender: ReplicaId, body: list[Buffer]) -> None:
        receiver.receive(sender, memoryview(b"".join(bytes(part) for part in body)))

    def settle(self, outcome: Outcome) -> None:
        """What is under way ends so, in order, also what that leads to."""
        group = self.app.group
        self.reactor.run_until(self.reactor.now_us() + 1)
        while group.open:
            group.open.pop(0)(outcome)
            self.reactor.run_until(self.reactor.now_us() + 1)
