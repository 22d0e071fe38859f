"""Carries out pending operations and automatic balancing, on the controller.

Every second, the reconciler asks the brokers about their disks. While there may be work, its task
repeats these steps: take a committed image, ask the brokers about their replicas, plan on a thread
(`metadata.cluster.reconciling`), and propose the plan. A plan needs only the metadata and the
reports, so the next controller simply continues.
"""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import islice
from typing import Any

from metadata.cluster.decisions import Decision
from metadata.cluster.decisions.balance import TopicAndPartition
from metadata.cluster.decisions.pending_operations import (
    cancel_for_broker,
    cancel_for_partition,
    request_operation,
)
from metadata.cluster.decisions.topics import is_draining
from metadata.cluster.feature_levels import PENDING_OPERATIONS, REASSIGNMENTS
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.quorum.controller import Controller
from metadata.cluster.quorum.controller_operations import ALTER_WISHES, ITEMS_MAX, LIST_WISHES
from metadata.cluster.quorum.disk_reports import collect
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.reconciling.history import Durations, ReconcilerHistory
from metadata.cluster.reconciling.listing import SPACE, encode_rows, listed, too_few_replicas
from metadata.cluster.reconciling.plan import ReconcilerPlan
from metadata.cluster.reconciling.situation import BalancingSettings, BrokerReport, ClusterSituation
from metadata.cluster.records import ConfigResourceType
from metadata.rpc import Rpc, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.logs import get_logger
from raftlog.ready import SoftState
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, sleep
from raftlog.types import ReplicaId

log = get_logger()


LOOK_US = 1_000_000
"""Disks are polled at this interval, and unfinished work is planned again if nothing changes."""
SOON_US = 50_000
"""A plan begins this long after a change, so that several changes share one plan."""
PARTITIONS_PER_PAUSE = 2_000
"""A plan examines every partition, so larger clusters plan less often: the pause between plans is
multiplied by `1 + partitions // PARTITIONS_PER_PAUSE`."""
STUCK_US = 3_000_000
"""A problem becomes a warning after this long. Shorter ones come with every election."""
WARNINGS_MAX = 20


class Reconciler:
    """Plans and proposes moves of replicas and votes, while this broker is the controller."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        app: MetadataReplica,
        controller: Controller,
        settings: Callable[[], BalancingSettings],
        hears: Callable[[ReplicaId], bool],
        restart_us: int,
    ) -> None:
        """`restart_us` is how long a broker's restart may take.

        If the destination of a move has been fenced for longer, another broker is chosen.
        """
        self._reactor = reactor
        self._rpc = rpc
        self._app = app
        self._controller = controller
        self._settings = settings
        self._hears = hears
        self._restart_us = restart_us
        self._looks = PeriodicTask(reactor, "disks of the brokers", self._look)
        self._is_active = False
        self._planning: Task | None = None
        self._news = Wakeup(reactor)
        """Set when the metadata or the brokers' disks have changed since the last plan began."""
        self._may_be_uneven = False
        self._usable: dict[int, int] = {}
        """The percentage of each broker's disk that automatic balancing may use."""
        self._signs: object = None
        """A summary of the last poll, such as which disks are full or have offline replicas. A
        change causes a new plan."""
        self._history = ReconcilerHistory()
        self._plan: ReconcilerPlan | None = None
        self._problems = Durations[tuple[str, str]]()
        controller.serve_decisions(ALTER_WISHES, self._alter)
        controller.serve_decisions(LIST_WISHES, self._list)
        app.watch(self._changed)
        app.watch_leadership(self._leadership)

    def stuck(self) -> dict[str, str]:
        """Return warnings about moves and pending operations that have been stuck for STUCK_US.

        Each key is a warning's text, and its value is the topic that the text names, or "". The
        result is empty except on the controller.
        """
        return dict(sorted(self._problems.at_least(STUCK_US, self._reactor.now_us())))

    def incomplete(self) -> dict[str, str]:
        """Return a warning for each partition with too few replicas, mapped to its topic.

        Only the controller has any, and at most WARNINGS_MAX.
        """
        found = (
            too_few_replicas(self._controller.pending_operations.image) if self._is_active else ()
        )
        return dict(islice(found, WARNINGS_MAX))

    def connected(self, node: int) -> None:
        """Send a peer the pending operations that are only in memory, which a restart loses."""
        self._controller.pending_operations.inform(node)

    # --- operators

    def _alter(self, item: Mapping[str, Any], image: MetadataImage) -> Decision[dict[str, Any]]:
        if item["kind"] is not None:
            node, has_stopped = item["node"], self._controller.has_stopped(item["node"])
            decision = request_operation(image, item["kind"], node, item["successor"], has_stopped)
            self._history.forget_re_replications()
        elif item["topic"]:
            decision = cancel_for_partition(image, item["topic"], item["partition"])
        else:
            decision = cancel_for_broker(image, item["node"])
        # Only reports from after the request may show that the operation is done.
        self._restart()
        return Decision(decision.records, {})

    def _list(self, item: Mapping[str, Any], image: MetadataImage) -> Decision[dict[str, Any]]:
        return Decision((), encode_rows([*islice(listed(image, self._plan), ITEMS_MAX)]))

    # --- reasons for a plan

    def _leadership(self, state: SoftState) -> None:
        if self._is_active == self._controller.active:
            return
        self._is_active = self._controller.active
        self._history, self._problems = ReconcilerHistory(), Durations()
        self._controller.disks.forget()
        self._looks.cancel()
        self._restart()
        if self._is_active:
            self._looks.after(0)
            self._brokers_changed()

    def _changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if not self._is_active:
            return
        has_settings = any(each.type is ConfigResourceType.BROKER for each in delta.configs_changed)
        if delta.brokers or (has_settings and self._note_settings()):
            self._brokers_changed()
        elif has_settings or delta.cluster or delta.partitions_assigned or delta.topics_deleted:
            self._news.set()

    def _note_settings(self) -> bool:
        """Record the brokers and disk space that balancing may use; return whether they grew.

        They grow when balancing is enabled, a broker stops draining, or the disk limit rises. Only
        then is the cluster balanced again. Other changes of settings are no reason to undo
        operators' reassignments.
        """
        image, settings = self._app.image, self._settings()
        takers = [node for node in image.brokers if not is_draining(image, node)]
        before = self._usable
        self._usable = dict.fromkeys(
            takers if settings.is_enabled else (), settings.disk_percent_max
        )
        return any(percent > before.get(node, 0) for node, percent in self._usable.items())

    def _brokers_changed(self) -> None:
        self._note_settings()
        fenced = [node for node, broker in self._app.image.brokers.items() if broker.fenced]
        self._history.fenced.update(fenced, self._reactor.now_us())
        self._may_be_uneven = True
        self._news.set()

    def _look(self) -> None:
        if not self._is_active:
            return
        self._looks.after(LOOK_US)
        if self._app.image.feature_level < PENDING_OPERATIONS:
            self._controller.pending_operations.share()
        collect(self._rpc, self._heard(), None, self._looks.later(self._looked))

    def _looked(self, reports: Mapping[int, BrokerReport]) -> None:
        disks = {node: report.disk for node, report in reports.items()}
        self._controller.disks.update(disks)
        limit = self._settings().disk_percent_max
        states = {
            node: (x.available_bytes(limit) < 0, x.offline_replicas) for node, x in disks.items()
        }
        signs = (
            states,
            self._controller.disks.full,
            self._lost(),
            self._controller.pending_operations.learned,
        )
        if signs != self._signs:
            self._signs = signs
            self._news.set()

    def _heard(self) -> list[int]:
        return [each.node for each in self._app.image.unfenced() if self._hears(each.replica)]

    def _lost(self) -> frozenset[int]:
        settings = self._settings()
        if not settings.is_enabled or settings.failure_threshold_us < 0:
            return frozenset()
        return self._history.fenced.at_least(settings.failure_threshold_us, self._reactor.now_us())

    # --- planning

    def _restart(self) -> None:
        if self._planning is not None:
            self._planning.cancel()
        self._plan = None
        self._planning = Task(self._reactor, "balancing", self._run) if self._is_active else None

    async def _run(self) -> None:
        while True:
            await sleep(self._reactor, self._scaled(SOON_US))
            self._news = Wakeup(self._reactor)  # The next plan sees all earlier changes.
            has_work = await self._reconcile()
            await self._news.wait(self._scaled(LOOK_US - SOON_US) if has_work else None)

    def _scaled(self, pause_us: int) -> int:
        return pause_us * (1 + len(self._app.image.groups) // PARTITIONS_PER_PAUSE)

    async def _reconcile(self) -> bool:
        """Make and commit one plan. Return whether another is needed even if nothing changes."""
        if not self._may_have_work(self._controller.pending_operations.image):
            self._plan, self._problems = None, Durations()
            return False
        # An empty decision returns the image once that is committed, so the brokers can report
        # their replicas as of this image.
        image = await self._decide(lambda image: Decision((), image))
        if image is None:
            return True
        plan = await self._make_plan(image)
        changed = await self._decide(plan.decision)
        if changed is None:  # The plan was refused, or is outdated.
            return True
        self._record(plan, changed)
        if plan.moves.is_even and not self._news.is_set:
            self._may_be_uneven = False
        return plan.has_work

    def _may_have_work(self, image: MetadataImage) -> bool:
        settings = self._settings()
        return image.feature_level >= REASSIGNMENTS and (
            bool(image.wishes or settings.is_enabled or settings.re_replicates_directories)
            or any(each.former for topic in image.topics.values() for each in topic.partitions)
        )

    async def _decide[T](self, decide_on: Callable[[MetadataImage], Decision[T]]) -> T | None:
        """Return the result when the decision is final, or None if it was refused."""
        decide = self._controller.pending_operations.decide
        result = await Call[T | RpcAnswer](lambda done: decide(decide_on, done, done))
        if isinstance(result, RpcAnswer):
            log.warning("balancing refused", error=result.error, reason=result.message)
            return None
        return result

    async def _make_plan(self, image: MetadataImage) -> ReconcilerPlan:
        """Collect the brokers' reports, and compute the plan from them on a thread."""
        ask = partial(collect, self._rpc, self._heard(), self._app.applied)
        reports = await Call[Mapping[int, BrokerReport]](ask)
        now_us, members = self._reactor.now_us(), self._app.group.node.configuration
        situation = ClusterSituation(
            image,
            self._settings(),
            reports,
            voters=frozenset(each.node for each in (*members.voters, *members.outgoing)),
            absent=self._history.fenced.at_least(self._restart_us, now_us),
            lost=self._lost(),
            stalled=self._history.stalled(now_us),
            recent_re_replications=self._history.recent_re_replications(now_us),
            may_be_uneven=self._may_be_uneven,
        )
        plans: list[ReconcilerPlan] = []
        work = partial(self._reactor.offload_read, lambda: plans.append(ReconcilerPlan(situation)))
        if (error := await Call[BaseException | None](work)) is not None:
            raise error
        return plans[0]

    def _record(self, plan: ReconcilerPlan, changed: list[TopicAndPartition]) -> None:
        """Keep what later plans and the operators need to know of a committed plan."""
        now_us, moves = self._reactor.now_us(), plan.moves
        if changed:
            log.info("balancing", partitions=len(changed))
        for topic, number in sorted(set(changed).intersection(moves.deletions)):
            log.warning("re-replicating a damaged replica", topic=topic, partition=number)
            self._history.note_re_replications([moves.partitions[topic, number].group], now_us)
        self._history.note_copies(moves.lacking, now_us)
        self._plan = plan
        rows = listed(self._controller.pending_operations.image, plan)
        stuck = (row for row in rows if row.problem and row.kind != SPACE)
        found = [(row.sentence(), row.named_topic()) for row in islice(stuck, WARNINGS_MAX)]
        self._problems.update(found, now_us)
