"""Waits until all brokers know the leaders of a new topic, so that clients can use it through any
of them.

The waiting broker sends every broker this request:

    leaders_known  [index, [topic id, ...], time-out in us]  ->  bool

A broker responds with true as soon as it has applied the metadata log up to `index` and knows a
leader for every partition of the topics, and with false after the timeout. It ignores the
partitions for which it is not connected to a majority of the replicas, because it cannot expect a
leader for them.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any

from metadata.cluster.image import ImageDelta, MetadataImage, Partition
from metadata.cluster.quorum.leader_notices import LeaderNotices
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import BOOL, Bytes, Int, Items, tuple_of
from raftlog.seams import Reactor, Timer
from raftlog.types import ReplicaId

LEADERS_KNOWN = "leaders_known"
_ARGUMENTS = tuple_of(index=Int(0), topics=Items(Bytes(16), high=100_000), timeout_us=Int())
ROUND_US = 1_000_000
"""A broker that is asked whether it knows a new topic's leaders waits at most this long for them
before it responds with false. It is then asked again, if it is still connected."""
LATE_US = 2_000_000
"""A broker's response to `leaders_known` (does it know a new topic's leaders?) may arrive this much
later than the request's timeout. After that, the broker is no longer waited for."""
FIRST_ELECTION_US = 5_000_000
"""A new topic is shown to clients after this time, even without its leaders."""
WAITS_MAX = 10_000
"""A broker holds at most this many requests that wait for it to learn the leaders of new topics.
Further ones get true at once: at worst, a client has to retry its first request to the topic."""


class _Wait:
    """A `leaders_known` request that waits until this broker knows the leaders of some new
    topics."""

    __slots__ = ("forget", "missing", "on_answer", "timer")

    def __init__(self, on_answer: OnAnswer) -> None:
        self.missing: list[Partition] | None = None
        """The requested topics' partitions that have no known leader yet; None until this broker
        has applied the entry that created the topics."""
        self.on_answer = on_answer
        self.timer: Timer
        self.forget: Callable[[], None] = lambda: None
        """Calling this cancels the callback that waits for the metadata log's entry that created
        the topics."""


class TopicVisibility:
    """Tracks whether the brokers know the leaders of new topics, by sending and serving
    `leaders_known`."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        me: ReplicaId,
        app: MetadataReplica,
        leader_notices: LeaderNotices,
        hears: Callable[[ReplicaId], bool],
        has_caught_up: Callable[[], bool],
    ) -> None:
        """Start tracking the leaders of new topics, and serve other brokers' `leaders_known`
        requests.

        `hears(replica)` says whether a broker is this one, or is connected and responsive.
        `has_caught_up()` says whether this broker has applied all metadata from before its process
        started.
        """
        self._reactor = reactor
        self._rpc = rpc
        self._me = me
        self._app = app
        self._leader = leader_notices.table.leader
        self._hears = hears
        self._waits: dict[_Wait, None] = {}
        self._looks = PeriodicTask(reactor, "visibility of topics", self._look)
        self._has_caught_up, self._was_current = has_caught_up, False
        self._new: dict[str, tuple[int, list[Partition]]] = {}
        """For each new topic, the time until which it is hidden, and its leaderless partitions."""
        app.watch(self._image_changed)
        leader_notices.watch(self._look_soon)
        rpc.serve(LEADERS_KNOWN, _ARGUMENTS, self._serve)

    # --- new topics

    def electing(self) -> Collection[str]:
        """Return the names of the new topics whose first leaders this broker does not know yet."""
        now_us = self._reactor.now_us()
        for name, (until_us, missing) in list(self._new.items()):
            if now_us >= until_us or self._are_led(missing):
                del self._new[name]
        return self._new.keys()

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        """Track newly created topics. Those that the broker only replays at startup are not new."""
        if self._was_current and delta.topics_created:
            self.electing()  # forgets the earlier ones, also if no client asks
            until_us = self._reactor.now_us() + FIRST_ELECTION_US
            for topic in delta.topics_created:
                self._new[topic.name] = until_us, list(topic.partitions)
        self._was_current = self._has_caught_up()

    # --- asking

    def when_everywhere(
        self, index: int, topics: Sequence[bytes], due_us: int, on_done: Callable[[], None]
    ) -> None:
        """Call `on_done` once all connected, unfenced brokers, including this one, know the leaders
        of `topics`, or at the deadline `due_us`. `index` is the metadata log's entry that created
        the topics."""
        others = [broker.replica for broker in self._app.image.unfenced()]
        asked = {self._me, *filter(self._hears, others)}
        left = len(asked)

        def done() -> None:
            nonlocal left
            left -= 1
            if not left:
                on_done()

        for replica in sorted(asked):
            self._ask(replica, [index, list(topics)], due_us, done)

    def _ask(
        self, replica: ReplicaId, what: list[Any], due_us: int, on_done: Callable[[], None]
    ) -> None:
        def answered(answer: RpcAnswer) -> None:
            """Ask the broker again if it does not know the new topics' leaders yet, and time
            remains.

            An error means that the broker is down, so it is not waited for.
            """
            again = answer.value is False and self._reactor.now_us() < due_us
            if again and self._hears(replica):
                self._ask(replica, what, due_us, on_done)
            else:
                on_done()

        round_us = max(1, min(ROUND_US, due_us - self._reactor.now_us()))
        limit_us = min(round_us + LATE_US, max(1, due_us - self._reactor.now_us()))
        self._rpc.call(replica.node, LEADERS_KNOWN, [*what, round_us], answered, limit_us, BOOL)

    # --- being asked

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        index, topics, timeout_us = arguments
        if len(self._waits) >= WAITS_MAX:
            on_answer(RpcAnswer(True))
            return
        wait = _Wait(on_answer)
        self._waits[wait] = None
        due_us = self._reactor.now_us() + max(1, min(timeout_us, ROUND_US))
        wait.timer = self._reactor.call_at(due_us, lambda: self._answer(wait, known=False))
        wait.forget = self._app.when_applied(index, lambda: self._covered(wait, topics))

    def _covered(self, wait: _Wait, topics: Sequence[bytes]) -> None:
        image = self._app.image
        found = [image.topics[topic] for topic in set(topics) if topic in image.topics]
        wait.missing = [partition for topic in found for partition in topic.partitions]
        self._look_soon()

    def _look_soon(self) -> None:
        if self._waits and not self._looks.is_due:
            self._looks.after(0)

    def _look(self) -> None:
        self.electing()  # a topic that has had its leaders is not new, even if it loses them
        for wait in list(self._waits):
            if wait.missing is not None and self._are_led(wait.missing):
                self._answer(wait, known=True)

    def _are_led(self, missing: list[Partition]) -> bool:
        """Return whether every partition in `missing` has a known leader, or has too few connected
        replicas to elect one. Partitions that pass are removed from the list, so that they are not
        checked again."""
        while missing and self._needs_nothing(missing[-1]):
            missing.pop()
        return not missing

    def _needs_nothing(self, partition: Partition) -> bool:
        if self._leader(partition.group) is not None:
            return True
        return sum(map(self._hears, partition.replicas)) <= len(partition.replicas) // 2

    def _answer(self, wait: _Wait, *, known: bool) -> None:
        if wait in self._waits:
            del self._waits[wait]
            wait.timer.cancel()
            wait.forget()
            wait.on_answer(RpcAnswer(known))
