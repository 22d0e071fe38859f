"""Runs the background jobs on partitions: retention, compaction, tiered storage, the search for
corrupt data (the scrub), and the repair of indexes.

Retention and compaction delete records for good. A broker whose metadata lags may not have seen
that a topic's retention was raised, or that it is no longer compacted, so it first catches up with
the controller. Without a controller nothing is deleted, unless the disk is nearly full.
"""

from collections.abc import Callable, Iterable
from dataclasses import astuple
from functools import partial

import structlog

from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.quorum.controller_operations import FORGET_REMOTE_TOPIC, SET_OWNER_TOKEN
from metadata.cluster.records import OwnerTokenSet
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.tiering import SCRUB_RATE, UPLOAD_AGE, UPLOADS_MAX
from partitions.broker.assembly.component_settings import compaction_settings
from partitions.broker.assembly.control_plane import ControlPlane
from partitions.broker.assembly.log_scrubbing import BrokerScrub
from partitions.broker.assembly.object_store import ClusterObjectStore
from partitions.broker.assembly.table_upkeep import TableUpkeep
from partitions.broker.replicas.compaction import Compactions, Compactor
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.retention import RetentionSweep
from partitions.broker.replicas.times import TimeKeeper
from partitions.broker.replicas.waiting_records import RecordAges
from partitions.broker.tiering.job_context import JobContext
from partitions.broker.tiering.owned_store import OwnedStore
from partitions.broker.tiering.ownership import ClusterAccess, Ownership
from partitions.broker.tiering.scheduler import Queues, TieringLimits
from partitions.broker.tiering.service import Tiering
from raftlog.boundary import PAUSE_US, PeriodicTask
from raftlog.cbor_schema import BOOL
from raftlog.seams import FileSystem, Reactor

log = structlog.get_logger()

SOON_US = 20_000
CONTROLLER_US = 5_000_000
CatchUp = Callable[[Callable[[bool], None]], None]


class PeriodicJob:
    """Runs `job` at the start and then after every interval."""

    __slots__ = ("_task", "_interval_us", "_job", "_waits_us")

    def __init__(
        self, reactor: Reactor, name: str, interval_us: Callable[[], int], job: Callable[[], None]
    ) -> None:
        """`interval_us` is called before every wait."""
        self._task = PeriodicTask(reactor, name, self._run_once)
        self._interval_us = interval_us
        self._job = job
        self._waits_us = 0

    def start(self) -> None:
        """Call the function `job` that was given to the constructor now, and then periodically."""
        self._task.run()

    def step(self, callback: Callable[..., object], *args: object) -> None:
        """Call `callback(*args)` now, as work that belongs to this periodic task but is outside its
        schedule. If it raises an exception, the task's regular function runs again after a short
        delay."""
        if not self._task.step(callback, *args):
            self._task.after(min(PAUSE_US, self._waits_us or PAUSE_US))

    def interval_changed(self) -> None:
        """Reschedule the next call of the periodic function, a full interval from now, if the
        configured interval has changed."""
        if self._task.is_due and self._interval_us() != self._waits_us:
            self._wait()

    def _run_once(self) -> None:
        self._job()
        if not self._task.is_due:
            self._wait()

    def _wait(self) -> None:
        self._waits_us = self._interval_us()
        self._task.after(self._waits_us)


class _AfterCatchUp:
    """Calls a function once this broker's metadata has caught up with the controller. Requests that
    arrive while it waits are combined into one further call."""

    def __init__(self, catch_up: CatchUp, work: Callable[[bool], None]) -> None:
        """`catch_up` brings this broker's metadata up to date with the controller.
        `work(is_current)` is called afterwards, with False if the controller did not respond."""
        self._catch_up = catch_up
        self._work = work
        self._calls = 0

    def __call__(self) -> None:
        self._calls += 1
        if self._calls == 1:
            self._catch_up(self._caught_up)

    def _caught_up(self, is_current: bool) -> None:
        is_wanted_again, self._calls = self._calls > 1, 0
        self._work(is_current)
        if is_wanted_again:
            self()


class LogUpkeep:
    """Schedules the background jobs on a broker's partitions: retention, compaction, tiered
    storage, the search for corrupt data, and index repairs."""

    def __init__(
        self,
        *,
        settings: BrokerSettings,
        live: LiveSettings,
        reactor: Reactor,
        fs: FileSystem,
        compactor: Compactor,
        memory_bytes: int,
        manager: ReplicaManager,
        objects: ClusterObjectStore,
        control: ControlPlane,
        image: Callable[[], MetadataImage],
    ) -> None:
        self._manager = manager
        self._overruled: dict[str, str] = {}
        self._compaction_settings = partial(compaction_settings, settings, live, memory_bytes)
        self.compactions = Compactions(reactor, compactor, manager, self._compaction_settings())
        self.tables = TableUpkeep(reactor, manager)
        self.scrub = BrokerScrub(reactor, fs, live, manager)
        self._has_started = control.has_caught_up
        self.retention_sweep = RetentionSweep(
            reactor=reactor, manager=manager, image=image, layers=live.layers
        )
        self._times = TimeKeeper(reactor, manager)
        self.waiting_records = RecordAges(reactor, manager)
        self._retain = _AfterCatchUp(control.catch_up, self._enforce_retention)
        self._compact = _AfterCatchUp(control.catch_up, self._check_compactions)
        self._live, self._tiering_limits = live, _tiering_limits(live)
        queues = Queues(reactor, lambda: self._tiering_limits, objects.requests)
        cluster = ClusterAccess(
            cluster_id=control.cluster_id,
            recovery=control.recovery,
            url=lambda: objects.url,
            image=image,
            catch_up=control.catch_up,
            is_controller=control.is_controller,
            forget=partial(_forget, control),
            set_token=partial(_set_token, control),
        )
        ownership = Ownership(reactor, objects, cluster, queues.limits, self.tier_soon)
        owned = OwnedStore(objects, ownership)
        context = JobContext(reactor, fs, owned, ownership, queues, image, control.catch_up)
        self.tiering = Tiering(context, manager, cluster)
        control.watch_image(self._image_changed)
        self._retention = PeriodicJob(
            reactor,
            "retention",
            lambda: live.integer("log.retention.check.interval.ms") * 1000,
            self._age,
        )
        self._compaction = PeriodicJob(
            reactor,
            "compaction",
            lambda: live.integer("log.cleaner.backoff.ms") * 1000,
            self.compact,
        )
        self._uploads = PeriodicJob(
            reactor, "tiering", lambda: queues.limits().interval_us, self.tier
        )
        self._soon = PeriodicTask(reactor, "tiering", self.tier)
        self._jobs = self._retention, self._compaction, self._uploads

    def start(self) -> None:
        """Start retention, compaction and the other background jobs on partitions, which then
        repeat periodically."""
        for job in self._jobs:
            job.start()
        self.waiting_records.start()
        self.tables.start()
        self.scrub.start()

    def settings_changed(self) -> None:
        """Apply the broker's changed dynamic settings to compaction, retention and the other
        background tasks on partitions, including their intervals."""
        self.compactions.settings = self._compaction_settings()
        self._tiering_limits = _tiering_limits(self._live)
        for job in self._jobs:
            job.interval_changed()
        self.scrub.settings_changed()

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if self._has_started():
            self.tiering.ownership.image_changed()

    def compact(self) -> None:
        """Start the compactions that are due."""
        if self._has_started():
            self._compact()

    def tier(self, topics: Iterable[str] | None = None) -> None:
        """Start the uploads to and removals from tiered storage that are due, for these topics or
        for all."""
        if self._has_started():
            self._uploads.step(self.tiering.look, topics)

    def tier_soon(self) -> None:
        """Start the due uploads to and removals from tiered storage after a short delay. Further
        calls during that delay have no effect."""
        if not self._soon.is_due:
            self._soon.after(SOON_US)

    def _age(self) -> None:
        self._times.check()
        if self._has_started():
            self._retain()

    def _enforce_retention(self, is_current: bool) -> None:
        if is_current and (overruled := self._live.overruled_retention()) != self._overruled:
            self._overruled = overruled
            for name, value in overruled.items():
                log.warning(
                    "the value of this broker's file, or the default, would delete more, and only "
                    "takes effect when the files of all running brokers name it",
                    setting=name,
                    in_force=value,
                )
        self._retention.step(self.retention_sweep.enforce, is_current)

    def _check_compactions(self, is_current: bool) -> None:
        if is_current:
            self._compaction.step(self.compactions.check)


def _tiering_limits(live: LiveSettings) -> TieringLimits:
    return TieringLimits(
        live.integer("remote.log.manager.task.interval.ms") * 1000,
        min(live.integer("remote.log.manager.copier.thread.pool.size"), UPLOADS_MAX),
        live.integer("remote.log.manager.copy.max.bytes.per.second"),
        live.integer("remote.log.storage.request.timeout.ms") * 1000,
        live.integer(UPLOAD_AGE),
        live.integer(SCRUB_RATE),
    )


def _forget(control: ControlPlane, topic_id: bytes) -> None:
    """Ask the controller to drop a deleted topic from its list of topics with data in tiered
    storage. The answer is ignored, since the request is repeated while the cluster metadata lists
    the topic."""
    control.client.call(
        FORGET_REMOTE_TOPIC, [topic_id], lambda answer: None, timeout_us=CONTROLLER_US
    )


def _set_token(
    control: ControlPlane, seen: bytes | None, record: OwnerTokenSet, done: Callable[[bool], None]
) -> None:
    control.client.call(
        SET_OWNER_TOKEN,
        [seen, list(astuple(record))],
        lambda answer: done(answer.error is None and answer.value),
        timeout_us=CONTROLLER_US,
        answer=BOOL,
    )
