"""Tells the controller when a queue begins or ceases to read a topic
(`metadata.cluster.decisions.queues`). The broker of the group's coordinator does that.

A report may be delayed until after the group is deleted. So it names the epoch that the queue had
before the coordinator was asked, and each deletion ends that epoch.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from metadata.cluster.decisions.queues import is_recordable
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.quorum.controller_operations import END_QUEUE_TOPICS, REPORT_QUEUE_TOPICS
from metadata.cluster.records import ConfigResourceType
from partitions.broker.api.framework.services import ControllerReply, ControllerRequests
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.queue_index import QueueIndex
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStates
from partitions.broker.coordinators.groups.share_topics import ShareGroupTopics
from partitions.broker.coordinators.groups.unrecorded_queues import guess_topics, topics_of
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, sleep
from raftlog.time_slices import slices

CHECK_US: Final = 2_000_000
"""All queues are checked this often. That repeats failed reports, and covers new coordinators."""
SLICE: Final = 100


class QueueReports:
    """Keeps the recorded topics of the queues that this broker coordinates up to date."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        image: Callable[[], MetadataImage],
        index: QueueIndex,
        controller: ControllerRequests,
        coordinators: GroupCoordinators,
        group_topics: ShareGroupTopics,
        states: ShareStates,
    ) -> None:
        self._reactor = reactor
        self._image = image
        self._index = index
        self._controller = controller
        self._coordinators = coordinators
        self._group_topics = group_topics
        self._states = states
        self._due: dict[str, None] = {}
        self._wakeup = Wakeup(reactor)
        self._all_due_us = 0

    def start(self) -> None:
        Task(self._reactor, "queue reports", self._run)

    def image_changed(self, delta: ImageDelta) -> None:
        if delta.cluster:
            self._all_due_us = 0
            self._wakeup.set()
        for resource in delta.configs_changed:
            if resource.type is ConfigResourceType.GROUP:
                self._due[resource.name] = None
                self._wakeup.set()

    def check(self, group: str) -> None:
        """Report the group's topics soon, if some are new."""
        if self._has_news(group):
            self._due[group] = None
            self._wakeup.set()

    async def report(self, group: str) -> None:
        """Report the group's topics now, if some are new. A failed report is repeated later."""
        if not self._has_news(group):
            return
        recorded = self._image().queues.get(group)
        try:
            if recorded is None:
                ids = await guess_topics(self._image, self._group_topics, self._states, group)
            else:
                ids = await topics_of(self._group_topics, group) or ()
        except KafkaError:
            return
        epoch = 0 if recorded is None else recorded.epoch
        await self._call(REPORT_QUEUE_TOPICS, {"group": group, "ids": list(ids), "epoch": epoch})

    def has_topics(self, group: str) -> bool:
        """Return whether `end` could change what retention keeps."""
        image = self._image()
        if group not in image.queues:
            return is_recordable(image, group)
        return any(each in image.topics for each in image.queues[group].ids)

    async def end(self, group: str, ids: Sequence[bytes] | None = None) -> ErrorCode:
        """Record that a group no longer reads these topics, or any."""
        if not is_recordable(self._image(), group):
            return ErrorCode.NONE
        return await self._call(END_QUEUE_TOPICS, {"group": group, "ids": ids})

    def _has_news(self, group: str) -> bool:
        image = self._image()
        if not is_recordable(image, group):
            return False
        recorded = image.queues.get(group)
        if image.topic(CONSUMER_OFFSETS) is None:  # There is no coordinator, so any broker reports.
            return recorded is None
        try:
            read = self._coordinators.find(group).first_sizes(group)
        except KafkaError:
            return False
        return recorded is None or any(each in image.topics for each in read.keys() - recorded.ids)

    async def _call(self, operation: str, item: dict[str, Any]) -> ErrorCode:
        ask = partial(self._controller.call, operation, {"items": [item]})
        reply = await Call[ControllerReply](ask)
        if reply.error or reply.items[0].error:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE  # Clients try again after this one.
        return ErrorCode.NONE

    async def _run(self) -> None:
        while True:
            groups, self._due = list(self._due), {}
            if self._reactor.now_us() >= self._all_due_us:
                self._all_due_us = self._reactor.now_us() + CHECK_US
                groups += self._index.groups()
            for some in slices(groups, SLICE):
                for group in some:
                    await self.report(group)
                await sleep(self._reactor, 0)
            await self._wakeup.wait(CHECK_US if self._image().configured_groups else None)
