"""The client's side of a fetch session (KIP-227), in which a request names only what has changed,
and a response only the partitions that have news."""

from typing import Final, NamedTuple

from partitions.clients.kafka.routing import TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

SESSION_ERRORS: Final = frozenset(
    [
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    ]
)
"""After these, a full request opens a new session."""
PARTITIONS_MIN: Final = 8
"""Fewer partitions get no session. It would save little, and hold one of the broker's slots for two
minutes after the client has gone."""
_OPENING, _WITHOUT = 0, -1
_EPOCH_MAX: Final = 2**31 - 1


class FetchPosition(NamedTuple):
    """What a Fetch says about one partition."""

    offset: int
    leader_epoch: int
    last_fetched_epoch: int


class SessionRequest(NamedTuple):
    """The part of a Fetch that its session decides."""

    id: int
    epoch: int
    positions: dict[TopicPartition, FetchPosition]
    forgotten: list[TopicPartition]

    @property
    def is_incremental(self) -> bool:
        """Return whether the broker adds the partitions of earlier requests."""
        return self.epoch > _OPENING


class ClientFetchSession:
    """The partitions that are fetched together from one broker, one request at a time. All requests
    are full ones if the broker opens no session."""

    def __init__(self, *, may_open: bool) -> None:
        self._may_open = may_open
        self._id, self._epoch = 0, _OPENING
        self.positions: dict[TopicPartition, FetchPosition] = {}
        """Those that have moved last are last, so that a busy partition starves no other."""
        self._changed: dict[TopicPartition, FetchPosition] = {}
        self._forgotten: dict[TopicPartition, None] = {}

    def put(self, partition: TopicPartition, position: FetchPosition) -> None:
        """Add a partition, or change its position."""
        if self.positions.get(partition) != position:
            self.positions.pop(partition, None)
            self.positions[partition] = self._changed[partition] = position
            self._forgotten.pop(partition, None)

    def remove(self, partition: TopicPartition) -> None:
        """Stop fetching a partition."""
        del self.positions[partition]
        self._changed.pop(partition, None)
        self._forgotten[partition] = None

    def is_as_asked(self, partition: TopicPartition) -> bool:
        """Return whether the response to the last request concerns the present position."""
        return partition in self.positions and partition not in self._changed

    def next_request(self) -> SessionRequest:
        """Return what to send. Then call `answered` or `reset`."""
        changed, forgotten = self._changed, list(self._forgotten)
        self._changed, self._forgotten = {}, {}
        if self._epoch != _OPENING:
            return SessionRequest(self._id, self._epoch, changed, forgotten)
        opens = self._may_open and len(self.positions) >= PARTITIONS_MIN
        return SessionRequest(self._id, _OPENING if opens else _WITHOUT, dict(self.positions), [])

    def answered(self, request: SessionRequest, response: wire.fetch.FetchResponse) -> None:
        """Go on after a response without an error of its own."""
        count = sum([len(topic.partitions) for topic in response.responses])
        is_complete = request.is_incremental or count >= len(request.positions)
        self._id = response.session_id
        self._epoch = self._epoch % _EPOCH_MAX + 1 if self._id and is_complete else _OPENING

    def reset(self) -> None:
        """Make the next request a full one, since the broker's state is unknown."""
        self._epoch = _OPENING
