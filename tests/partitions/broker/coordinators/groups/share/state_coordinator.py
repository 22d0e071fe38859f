"""A broker with the coordinator of share groups' state."""

from partitions.broker.coordinators.groups.share.state_coordinator import ShareStateCoordinator
from partitions.broker.coordinators.groups.share.state_records import ShareKey, ShareSnapshot
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import go_on

KEY = ShareKey("g", b"t" * 16, 3)


class Broker:
    """Has the coordinator of the only partition, whose log can be loaded again."""

    def __init__(self) -> None:
        self.services = FakeServices()
        (self.replica,) = self.services.add_topic(SHARE_GROUP_STATE)
        self.load()

    def load(self) -> None:
        """The leader of the next epoch."""
        self.replica.leader_epoch += 1
        self.services.share_states.leadership(self.replica)
        self.services.reactor.settle()

    @property
    def coordinator(self) -> ShareStateCoordinator:
        return self.services.share_states.at(0)

    def read(self, epoch: int) -> tuple[ErrorCode, ShareSnapshot | None]:
        found: list[tuple[ErrorCode, ShareSnapshot | None]] = []
        self.coordinator.read(KEY, epoch, lambda *answer: found.append(answer))
        go_on(self.services)
        return found[0]

    def write(self, value: ShareSnapshot, **how) -> ErrorCode:
        found: list[ErrorCode] = []
        self.coordinator.write(KEY, value, found.append, **how)
        go_on(self.services)
        return found[0]
