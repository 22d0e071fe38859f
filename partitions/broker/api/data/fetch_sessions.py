"""Fetch sessions (KIP-227), in which a client and the broker exchange only what has changed.

A session holds a client's partitions, and what the last responses reported about them. A request
names the partitions to add, change or remove, and a response omits those with nothing new. After an
error the client sends a full request, which opens a new session. A session is closed when its last
partition is removed.
"""

from typing import Final

from metadata.cluster.decisions.topics import NAME_CHARACTERS_MAX
from partitions.broker.api.data.fetch_target import TOPIC_ID_VERSION, FetchTarget
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.services import ApiSettings
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import fetch as schema
from raftlog.seams import Reactor

FIRST_EPOCH, FINAL_EPOCH = 0, -1
"""A full request has the session epoch 0 to open a session, or -1 to do without. Both close the
client's old session."""
EPOCH_MAX: Final = 2**31 - 1
EVICTED_AFTER_US: Final = 120_000_000
"""The idle time after which a session may be evicted for a new one, as in Kafka."""
PARTITIONS_MAX: Final = 50_000
"""The limit for all sessions of a broker together. That many partitions take 28 MB, or twice as
much if each belongs to another topic with a long name."""

_Key = tuple[str, bytes]
"""A topic's name and id. Requests have only the name before `TOPIC_ID_VERSION`, then only the
id."""


class FetchSession:
    """One fetch session, which only the connection that opened it may use."""

    def __init__(self, number: int, context: RequestContext) -> None:
        self.id = number
        self.connection = context.connection_id
        self.by_id = context.api_version >= TOPIC_ID_VERSION
        self.epoch = 1
        """The epoch that the client's next request must have."""
        self.used_us = context.received_us
        self.size = 0
        """The number of partitions, over all topics."""
        self.topics: dict[_Key, dict[int, FetchTarget]] = {}

    def update(self, request: schema.FetchRequest) -> None:
        """Add, change and remove the session's partitions as the request specifies."""
        for topic in request.topics:
            if not topic.partitions:
                continue  # it would not count towards the limits
            targets = self.topics.setdefault((topic.topic, topic.topic_id), {})
            before = len(targets)
            for part in topic.partitions:
                old, target = targets.get(part.partition), FetchTarget(part)
                target.sent = None if old is None else old.sent
                targets[part.partition] = target
            self.size += len(targets) - before
        for forgotten in request.forgotten_topics_data:
            key = forgotten.topic, forgotten.topic_id
            targets = self.topics.get(key, {})
            for partition in forgotten.partitions:
                self.size -= targets.pop(partition, None) is not None
            if not targets:
                self.topics.pop(key, None)


class FetchSessions:
    """The broker's cache of fetch sessions, limited in sessions and in partitions."""

    def __init__(self, reactor: Reactor, settings: ApiSettings) -> None:
        self._reactor = reactor
        self._settings = settings
        self._sessions: dict[int, FetchSession] = {}
        """By id, the least recently used first."""
        self.partitions = 0
        """The total over all sessions."""

    def __len__(self) -> int:
        return len(self._sessions)

    def find(self, session_id: int) -> FetchSession | None:
        """Return a session without counting that as a use."""
        return self._sessions.get(session_id)

    def of(self, context: RequestContext, request: schema.FetchRequest) -> FetchSession | None:
        """Open or continue the request's fetch session, and apply the request to it.

        Return None if the Fetch runs without a session. Raise KafkaError if the session is unknown,
        has another epoch, or has outgrown a limit.
        """
        if request.session_epoch in (FIRST_EPOCH, FINAL_EPOCH):
            self._end(request.session_id)
            wanted = request.session_epoch == FIRST_EPOCH and context.api_version >= 7
            session = self._begin(context, request) if wanted else None
        else:
            session = self._continue(context, request)
        if session is not None:
            before = session.size
            session.update(request)
            self.partitions += session.size - before
            if (
                session.size > self._settings.fetch_partitions_max
                or self.partitions > PARTITIONS_MAX
                or any(len(topic.topic) > NAME_CHARACTERS_MAX for topic in request.topics)
            ):
                self._end(session.id)
                raise _unknown(session.id)
            if not session.size and request.session_epoch != FIRST_EPOCH:
                self._end(session.id)
                return None
        return session

    def _end(self, number: int) -> None:
        session = self._sessions.pop(number, None)
        if session is not None:
            self.partitions -= session.size

    def _begin(self, context: RequestContext, request: schema.FetchRequest) -> FetchSession | None:
        """Open a session, evicting idle ones if necessary. Return None if there is no room."""
        sessions, slots = self._sessions, self._settings.fetch_sessions_max
        size = sum(len(topic.partitions) for topic in request.topics)
        while len(sessions) >= slots or self.partitions + size > PARTITIONS_MAX:
            oldest = next(iter(sessions.values()), None)
            if oldest is None or context.received_us - oldest.used_us < EVICTED_AFTER_US:
                return None
            self._end(oldest.id)
        number = 0
        while not number or number in sessions:
            number = self._reactor.random.randint(1, EPOCH_MAX)
        session = sessions[number] = FetchSession(number, context)
        return session

    def _continue(self, context: RequestContext, request: schema.FetchRequest) -> FetchSession:
        session = self._sessions.get(request.session_id)
        if session is None or session.connection != context.connection_id:
            raise _unknown(request.session_id)
        if request.session_epoch != session.epoch:
            message = f"session epoch {request.session_epoch}, expected {session.epoch}"
            raise KafkaError(ErrorCode.INVALID_FETCH_SESSION_EPOCH, message)
        if session.by_id != (context.api_version >= TOPIC_ID_VERSION):
            message = "a fetch session cannot switch between topic names and topic ids"
            raise KafkaError(ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR, message)
        session.epoch = 1 if session.epoch == EPOCH_MAX else session.epoch + 1
        session.used_us = context.received_us
        self._sessions[session.id] = self._sessions.pop(session.id)
        return session


def _unknown(number: int) -> KafkaError:
    return KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND, f"there is no fetch session {number}")


ERRORS: Final = frozenset(
    [
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    ]
)
"""Errors of the session itself. A response with one of them has no partitions."""
