"""Finds the first record of a partition that a queue has not finished, for retention to keep.

The metadata says which queues read a topic (`metadata.cluster.decisions.queues`), and their share
coordinators how far they have got. So a coordinator that is away holds back only those topics.
"""

from collections.abc import Callable, Container, Mapping
from typing import Final

from metadata.cluster.image import MetadataImage
from partitions.broker.coordinators.groups.queue_index import QueueIndex
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStates
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.coordinators.groups.share_topics import ShareGroupTopics
from partitions.broker.coordinators.groups.unrecorded_queues import guess_topics, stored_state
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.partition_retention import Hold, HoldReason
from partitions.protocol.errors import KafkaError
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Task, sleep
from raftlog.time_slices import slices

log = get_logger()

SLICE: Final = 50
"""Other work runs after this many groups or partitions, since some need no waiting."""
_OnHold = Callable[[Hold | None], None]
_Silent = dict[str | int | None, KafkaError]
"""The coordinators that have not answered, by group id or by partition of `__share_group_state`."""


class QueueRetention:
    """Asks the coordinators how far queues have got."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        is_enabled: bool,
        image: Callable[[], MetadataImage],
        index: QueueIndex,
        group_topics: ShareGroupTopics,
        states: ShareStates,
        stuck_dead_letters: Callable[[], Container[ShareKey]],
    ) -> None:
        """`is_enabled` is `group.share.keep.unfinished.records`."""
        self._reactor = reactor
        self._is_enabled = is_enabled
        self._image = image
        self._index = index
        self._group_topics = group_topics
        self._states = states
        self._stuck_dead_letters = stuck_dead_letters
        self._asked: dict[Replica, _OnHold] = {}
        self._is_running = False

    def may_keep(self, replica: Replica) -> bool:
        """Return whether a queue could keep records of this partition."""
        index = self._index
        return self._is_enabled and bool(index.readers(replica.topic_id) or index.unrecorded())

    def ask(self, replica: Replica, done: _OnHold) -> None:
        """Call `done` later with the hold of the queue that is furthest behind, if there is any."""
        self._asked[replica] = done
        self._start()

    def _start(self) -> None:
        if self._asked and not self._is_running:
            self._is_running = True
            Task(self._reactor, "retention", self._answer_all, on_end=self._ended)

    def _ended(self) -> None:
        self._is_running = False
        self._start()

    async def _answer_all(self) -> None:
        silent: _Silent = {}
        guessed = await self._readers(silent)
        asked, self._asked = self._asked, {}
        if unknown := [each for each in silent if isinstance(each, str)]:
            guessed = {replica.topic_id: unknown for replica in asked}  # It could read any topic.
        stuck = self._stuck_dead_letters()
        for some in slices(asked.items(), SLICE):
            for replica, done in some:
                topic_id = replica.topic_id
                groups = {*self._index.readers(topic_id), *guessed.get(topic_id, ())}
                holds = [await self._hold(each, replica, silent, stuck) for each in sorted(groups)]
                done(min(holds, key=lambda hold: hold.offset, default=None))
            await sleep(self._reactor, 0)
        for error in list(silent.values())[:1]:
            log.warning(
                "retention by age waits, because a queue may need the records",
                reason=error.message,
                error=error.code.name,
            )

    async def _readers(self, silent: _Silent) -> Mapping[bytes, list[str]]:
        """Return the queues that are not recorded yet, by the ids of their topics. Stop at one
        whose coordinator does not answer, and add it to `silent`."""
        readers: dict[bytes, list[str]] = {}
        for some in slices(self._index.unrecorded(), SLICE):
            for group in some:
                try:
                    ids = await guess_topics(self._image, self._group_topics, self._states, group)
                except KafkaError as error:
                    silent[group] = error
                    return readers
                for topic_id in ids:
                    readers.setdefault(topic_id, []).append(group)
            await sleep(self._reactor, 0)
        return readers

    async def _hold(
        self, group: str, replica: Replica, silent: _Silent, stuck: Container[ShareKey]
    ) -> Hold:
        """Return what a queue keeps. A coordinator in `silent` is not asked again, because each
        attempt would delay the other queues."""
        key = ShareKey(group, replica.topic_id, replica.partition)
        coordinator = self._states.partition_of(key)
        if group in silent or coordinator in silent:
            return Hold(HoldReason.COORDINATOR, 0, group)
        try:
            stored = await stored_state(self._image(), self._states, key)
        except KafkaError as error:
            silent[coordinator] = error
            return Hold(HoldReason.COORDINATOR, 0, group)
        start = replica.log_start_offset
        if stored is not None:
            # The stored start may be a deleted message, until a worker comes again.
            start = stored.surviving(replica.histories).state.first_open(start)
        return Hold(HoldReason.DEAD_LETTERS if key in stuck else HoldReason.QUEUE, start, group)
