"""Share sessions: which partitions a member of a share group reads from this broker.

As in Kafka, they belong to a member, and every request has the next epoch. A session ends with the
last epoch, or with its connection; then others get the member's records.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from partitions import wire
from partitions.coordinators.groups.share.leader import ShareLeader
from partitions.coordinators.groups.share.state_records import ShareKey
from partitions.errors import ErrorCode, KafkaError

FIRST_EPOCH, FINAL_EPOCH = 0, -1
EPOCH_MAX: Final = 2**31 - 1
PARTITIONS_MAX: Final = 50_000
"""Partitions of all sessions."""

TopicIdPartition = tuple[bytes, int]
"""Topic id and number of a partition."""
Name = tuple[str, str]
"""Group id and member id."""


class ShareSession:
    """The session of one member."""

    def __init__(self, name: Name, connection: int) -> None:
        self.name = name
        self.connection = connection
        self.epoch = FIRST_EPOCH
        """The epoch of the last request."""
        self.partitions: dict[TopicIdPartition, None] = {}

    def update(self, request: wire.share_fetch.ShareFetchRequest) -> None:
        """Add and remove partitions."""
        for topic in request.topics:
            for part in topic.partitions:
                self.partitions[topic.topic_id, part.partition_index] = None
        for forgotten in request.forgotten_topics_data:
            for partition in forgotten.partitions:
                self.partitions.pop((forgotten.topic_id, partition), None)


class ShareSessions:
    """All share sessions of a broker."""

    def __init__(self) -> None:
        self._sessions: dict[Name, ShareSession] = {}
        self._of_connection: dict[int, dict[Name, None]] = {}
        self._members: Counter[str] = Counter()
        """Sessions by group."""
        self.partitions = 0
        """The number in all sessions."""

    def __len__(self) -> int:
        return len(self._sessions)

    def begin(self, name: Name, connection: int, sessions_max: int) -> ShareSession:
        """A new session, which replaces the member's old one. Raises KafkaError
        SHARE_SESSION_LIMIT_REACHED."""
        self._remove(name)
        if len(self._sessions) >= sessions_max:
            text = f"{sessions_max} members of share groups read from this broker"
            raise KafkaError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, text)
        session = self._sessions[name] = ShareSession(name, connection)
        self._of_connection.setdefault(connection, {})[name] = None
        self._members[name[0]] += 1
        return session

    def of(self, name: Name, epoch: int) -> ShareSession:
        """The session of a request with its next epoch or the final one. Raises KafkaError."""
        session = self._sessions.get(name)
        if session is None:
            text = f"member {name[1]} has no share session here"
            raise KafkaError(ErrorCode.SHARE_SESSION_NOT_FOUND, text)
        if epoch != FINAL_EPOCH:
            expected = 1 if session.epoch == EPOCH_MAX else session.epoch + 1
            if epoch != expected:
                text = f"session epoch {epoch}, expected {expected}"
                raise KafkaError(ErrorCode.INVALID_SHARE_SESSION_EPOCH, text)
            session.epoch = expected
        return session

    def update(
        self,
        session: ShareSession,
        request: wire.share_fetch.ShareFetchRequest,
        partitions_max: int,
    ) -> None:
        """Change the session's partitions. Raises KafkaError INVALID_REQUEST if there are too
        many."""
        before = len(session.partitions)
        session.update(request)
        self.partitions += len(session.partitions) - before
        if len(session.partitions) > partitions_max or self.partitions > PARTITIONS_MAX:
            self._remove(session.name)
            raise KafkaError(ErrorCode.INVALID_REQUEST, "the share session has too many partitions")

    def _remove(self, name: Name) -> ShareSession | None:
        session = self._sessions.pop(name, None)
        if session is None:
            return None
        self.partitions -= len(session.partitions)
        self._members -= Counter([name[0]])
        of_connection = self._of_connection[session.connection]
        del of_connection[name]
        if not of_connection:
            del self._of_connection[session.connection]
        return session

    def end(self, name: Name, leader: ShareLeader) -> None:
        """End a session; others get the member's records."""
        session = self._remove(name)
        if session is None:
            return
        group_id, member_id = name
        for partition in session.partitions:
            led = leader.find(ShareKey(group_id, *partition))
            if led is not None:
                led.release(member_id)
        if group_id not in self._members:
            leader.rest(group_id)

    def disconnected(self, connection: int, leader: ShareLeader) -> None:
        """End the sessions of a connection."""
        for name in list(self._of_connection.get(connection, ())):
            self.end(name, leader)
