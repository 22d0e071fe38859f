"""Implements share sessions, which record the partitions that a member of a share group reads from
this broker.

As in Kafka, a session belongs to a member, and every request has the next epoch. A session is
closed by the final epoch (-1) or with its connection. The records that the member has acquired are
then released to the other members.
"""

from collections import Counter
from typing import Final

from partitions.broker.coordinators.groups.share.leader import ShareLeader
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError

FIRST_EPOCH, FINAL_EPOCH = 0, -1
EPOCH_MAX: Final = 2**31 - 1
PARTITIONS_MAX: Final = 50_000
"""All share sessions of a broker together hold at most this many partitions."""

TopicIdPartition = tuple[bytes, int]
"""A partition is identified by its topic id and its number."""
Name = tuple[str, str]
"""A share session is identified by its group id and member id."""


class ShareSession:
    """One member's share session: its connection, its epoch and its partitions."""

    def __init__(self, name: Name, connection: int) -> None:
        self.name = name
        self.connection = connection
        self.epoch = FIRST_EPOCH
        """The epoch of the member's last request."""
        self.partitions: dict[TopicIdPartition, None] = {}

    def update(self, request: wire.share_fetch.ShareFetchRequest) -> None:
        """Add and remove the session's partitions as the request specifies."""
        for topic in request.topics:
            for part in topic.partitions:
                self.partitions[topic.topic_id, part.partition_index] = None
        for forgotten in request.forgotten_topics_data:
            for partition in forgotten.partitions:
                self.partitions.pop((forgotten.topic_id, partition), None)


class ShareSessions:
    """All share sessions of a broker, by member and by connection."""

    def __init__(self) -> None:
        self._sessions: dict[Name, ShareSession] = {}
        self._of_connection: dict[int, dict[Name, None]] = {}
        self._members: Counter[str] = Counter()
        """The number of sessions of each share group."""
        self.partitions = 0
        """The total over all sessions."""

    def __len__(self) -> int:
        return len(self._sessions)

    def begin(self, name: Name, connection: int, sessions_max: int) -> ShareSession:
        """Open a session, replacing the member's old one. Raise SHARE_SESSION_LIMIT_REACHED if the
        broker has `sessions_max` already."""
        self._remove(name)
        if len(self._sessions) >= sessions_max:
            text = f"this broker is at its limit of {sessions_max} (group.share.max.share.sessions)"
            raise KafkaError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, text)
        session = self._sessions[name] = ShareSession(name, connection)
        self._of_connection.setdefault(connection, {})[name] = None
        self._members[name[0]] += 1
        return session

    def of(self, name: Name, epoch: int) -> ShareSession:
        """Return the share session of the member `name` (a group id and a member id), and advance
        its session epoch. Raise KafkaError if there is no such session, or if `epoch` is neither
        the next expected epoch nor -1, which closes a session."""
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
        """Add and remove a share session's partitions as the ShareFetch `request` specifies. If
        this session, or all sessions of the broker together, then have too many partitions, drop
        the session and raise INVALID_REQUEST."""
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
        """Close a member's session, and release the records that it has acquired to the other
        members."""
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
        """Close all share sessions of a connection that has been closed."""
        for name in list(self._of_connection.get(connection, ())):
            self.end(name, leader)
