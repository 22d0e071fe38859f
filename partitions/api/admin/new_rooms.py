"""What a broker checks before the controller gives a topic a `delay.target.topic`.

    close_if_empty  [topic id, partitions, closes]  ->  [error, message]

Only the leaders know whether a topic is empty. One that says so refuses producers for a moment, in
which it learns that the topic is a waiting room. If that takes longer, or the leader changes, a
record may come in between. It waits like any other, counted from its own timestamp.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import WAITING_ROOMS, require_level
from metadata.cluster.image import Topic
from metadata.rpc import Answer, OnAnswer, Rpc
from metadata.settings.delays import DELAY_TARGET
from metadata.settings.kinds import WAITING_ROOM, kind_of
from partitions.api.framework.context import RequestContext
from partitions.api.framework.leadership import Leadership, asked_topic
from partitions.api.framework.services import BaseServices
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, topic_resource
from raftlog.cbor_schema import BOOL, Id, Int, Items, OneOf, Text, tuple_of
from raftlog.types import ReplicaId

OPERATION: Final = "close_if_empty"
TIMEOUT_US: Final = 3_000_000
CLOSED_US: Final = 5_000_000
_ARGUMENTS: Final = tuple_of(
    topic_id=Id(16), partitions=Items(Int(0, 2**31 - 1), 200_000), closes=BOOL
)
_ANSWER: Final = tuple_of(error=OneOf(ErrorCode), message=Text(10_000))


def require_rights(
    services: BaseServices,
    context: RequestContext,
    topic: str,
    configs: Iterable[tuple[str, str | None]],
) -> None:
    """If these settings name a target, brokers will read and write in the client's name."""
    targets = [value.strip() for name, value in configs if name == DELAY_TARGET and value]
    for target in filter(None, targets):
        services.access.require(context, Operation.READ, topic_resource(topic))
        services.access.require(context, Operation.WRITE, topic_resource(target))


class NewRooms:
    """One per broker."""

    def __init__(self, *, services: BaseServices, leadership: Leadership, rpc: Rpc) -> None:
        self._services = services
        self._leadership = leadership
        self._rpc = rpc
        rpc.serve(OPERATION, _ARGUMENTS, self._serve)

    def check(self, name: str, closes: bool, done: Callable[[KafkaError | None], None]) -> None:
        """Call `done` once: with None if the topic is a room already, or empty."""
        image = self._services.image()
        if kind_of(name, image.topic_config(name)) is WAITING_ROOM:
            done(None)
            return
        topic = image.topic(name)
        try:
            require_level(image, WAITING_ROOMS, "waiting rooms")
            if topic is None:
                text = f"there is no topic {name[:249]!r}"
                raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, text)
            led = self._by_leader(topic)
        except MetadataError as error:
            done(KafkaError(ErrorCode.UNSUPPORTED_VERSION, error.message))
            return
        except KafkaError as error:
            done(error)
            return
        answers: list[tuple[ErrorCode, str]] = []

        def answered(answer: Answer) -> None:
            failure = (ErrorCode.LEADER_NOT_AVAILABLE, answer.message)
            answers.append(answer.value if answer.error is None else failure)
            if len(answers) == len(led):
                errors = [KafkaError(*each) for each in answers if each[0] is not ErrorCode.NONE]
                done(errors[0] if errors else None)

        for node, numbers in led.items():
            arguments = [topic.topic_id, numbers, closes]
            self._rpc.call(node, OPERATION, arguments, answered, TIMEOUT_US, answer=_ANSWER)

    def _by_leader(self, topic: Topic) -> dict[int, list[int]]:
        led: dict[int, list[int]] = {}
        for number in range(len(topic.partitions)):
            leader = self._leadership.current_leader(topic, number)
            if leader is None:
                text = f"{topic.name}-{number} has no leader, who could tell that it is empty"
                raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, text)
            led.setdefault(leader.node, []).append(number)
        return led

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        topic_id, numbers, closes = arguments
        try:
            topic = asked_topic(self._services.image(), "", topic_id)
            led = [self._leadership.leading_replica(topic, number) for number in numbers]
        except KafkaError as error:
            on_answer(Answer([int(ErrorCode.LEADER_NOT_AVAILABLE), error.message]))
            return
        plain = [each for each in led if each.config.kind is not WAITING_ROOM]
        for replica in plain:
            if replica.end_offset > replica.log_start_offset:
                text = (
                    f"{DELAY_TARGET}: only an empty topic can become a waiting room, and "
                    f"{replica.topic}-{replica.partition} has records"
                )
                on_answer(Answer([int(ErrorCode.INVALID_CONFIG), text]))
                return
        if closes:
            for replica in plain:
                replica.close_for(CLOSED_US)
        on_answer(Answer([int(ErrorCode.NONE), ""]))
