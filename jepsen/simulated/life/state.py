"""The state that the steps of a cluster's life share."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from enum import Enum
from itertools import count
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.life.group_model import GroupModel, ResetPolicy
from jepsen.simulated.life.limits import Settings
from jepsen.simulated.life.model import Now, RetentionModel
from jepsen.simulated.mistakes import until
from partitions.clients.kafka.offsets import CommittingMember
from partitions.testing.client import SimClient
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, Violation

CHECKED: Final = "checks of retention"
SPREAD_US: Final = 200_000
"""What brokers have begun under former settings is done after this long."""
NEVER_COMMITS: Final = "dashboard"
POLICIES: Final = {
    "billing": ResetPolicy.LATEST,
    "audit": ResetPolicy.EARLIEST,
    NEVER_COMMITS: ResetPolicy.LATEST,
}
"""The consumer groups, with their `auto.offset.reset`."""
OFFSETS_RETENTION: Final = "offsets.retention.minutes"


class Trouble(Enum):
    """A state that lasts for several steps. There is at most one at a time."""

    FULL_DISKS = "full disks"
    STOPPED_BROKER = "a stopped broker"
    WRONG_CLOCKS = "wrong clocks"


class Life:
    """A simulated cluster, its model, and what the operator has done to its machines."""

    def __init__(self, cluster: SimCluster, first_file: Settings) -> None:
        self.cluster = cluster
        self.model = RetentionModel(self.now, first_file)
        self.groups = GroupModel(POLICIES, offsets_expire=OFFSETS_RETENTION in first_file)
        self.members: dict[str, CommittingMember] = {}
        """The members of the consumer groups that have one."""
        self.findings = Findings(CHECKED)
        self.files: dict[int, Settings] = {}
        """For each broker of the cluster, the lines of its file that concern retention."""
        self.unused = list(cluster.brokers)
        """The machines that have never run a broker."""
        self.trouble: Trouble | None = None
        self.serials = count()
        self.erased: set[bytes] = set()
        """The values that no write-ahead log may keep."""
        self.dead_letters: set[bytes] = set()
        """The values that may have been copied to a dead-letter topic."""
        self._client: SimClient | None = None

    def now(self) -> Now:
        """Return the true time."""
        reactor = self.cluster.reactor
        return Now(reactor.wall_ms(), reactor.now_us() // 1000)

    @property
    def client(self) -> SimClient:
        """A client that knows nothing from before the last change."""
        if self._client is None:
            nodes = [broker.node for broker in self.cluster.running()]
            self._client = SimClient(self.cluster.network(), nodes)
        return self._client

    @asynccontextmanager
    async def changing(self) -> AsyncIterator[None]:
        """Wait after the block until its change has reached all running brokers. The model's rules
        from before the block count until then."""
        self.model.apply_rules()
        yield
        if self._client is not None:
            self._client.close()
            self._client = None
        await self.require("the brokers agree on the metadata", self._is_settled)
        await self.cluster.sleep(SPREAD_US)
        self.model.apply_rules()

    async def require(self, what: str, condition: Callable[[], bool]) -> None:
        """Wait for a condition, and raise Violation if it does not come about."""
        if not await until(self.cluster, condition, SETTLE_US):
            raise Violation("unsettled", f"it does not become true that {what}")

    def _is_settled(self) -> bool:
        cluster, running = self.cluster, self.cluster.running()
        if cluster.controller() is None or not all(each.broker.registered for each in running):
            return False
        images = [each.broker.metadata.image for each in running]
        return (
            len({image.position for image in images}) == 1
            and {each.node for each in images[0].unfenced()} == {each.node for each in running}
            and all(
                cluster.leader(topic.name, number)
                for topic in images[0].topics.values()
                for number, partition in enumerate(topic.partitions)
                if len(partition.replicas) > 1
            )
        )
