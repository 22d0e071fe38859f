"""Checks that a topic is empty before the controller makes it a delay topic by setting
`delay.target.topic`.

Only the partitions' leaders know whether a topic is empty, so each of them gets this call:

    close_if_empty  [topic id, partitions, closes]  ->  [error, message]

A leader that finds its partitions empty refuses producers for a moment, during which it should
learn that the topic is a delay topic. If that takes longer, or the leader changes, a record may
slip in. Such a record waits like any other, with its delay counted from its own timestamp.
"""

from collections.abc import Callable, Sequence
from typing import Final

from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import DELAY_TOPICS, require_level
from metadata.cluster.image import Topic
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.kinds import DELAY_TOPIC, FILLING, kind_of
from metadata.rpc import Rpc
from partitions.broker.api.framework.leader_calls import (
    LeaderOperation,
    Reply,
)
from partitions.broker.api.framework.leadership import PartitionLeadership, asked_topic
from partitions.broker.api.framework.services import BaseServices
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.cbor_schema import BOOL, Id, Int, Items, tuple_of

OPERATION: Final = "close_if_empty"
TIMEOUT_US: Final = 3_000_000
CLOSED_US: Final = 5_000_000
_ARGUMENTS: Final = tuple_of(
    topic_id=Id(16), partitions=Items(Int(0, 2**31 - 1), 200_000), closes=BOOL
)


class NewDelayTopics:
    """Checks that a topic is empty before it becomes a delay topic.

    It asks the leaders of the topic's partitions, and also answers that question when other brokers
    ask this one.
    """

    def __init__(
        self, *, services: BaseServices, leadership: PartitionLeadership, rpc: Rpc
    ) -> None:
        self._services = services
        self._leadership = leadership
        self._operation = LeaderOperation(
            OPERATION,
            rpc=rpc,
            leadership=leadership,
            arguments=_ARGUMENTS,
            timeout_us=TIMEOUT_US,
            serve=self._serve,
        )

    def check(self, name: str, closes: bool, done: Callable[[KafkaError | None], None]) -> None:
        """Check whether the topic `name` may be turned into a delay topic, and call `done` once,
        with None or the error.

        That is allowed if the topic is empty, is being filled by a copy from another topic, or is a
        delay topic already. With `closes`, the leaders of an empty topic also reject producers for
        `CLOSED_US`, so that it stays empty until the change takes effect.
        """
        image = self._services.image()
        own = image.topic_config(name)
        if kind_of(name, own) is DELAY_TOPIC or FILLING.is_selected_by(own):
            done(None)
            return
        topic = image.topic(name)
        try:
            if not image.feature_level:
                raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, "this broker has no metadata yet")
            require_level(image, DELAY_TOPICS, "delay topics")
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
        answers: list[Sequence[int] | KafkaError] = []

        def answered(answer: Sequence[int] | KafkaError) -> None:
            answers.append(answer)
            if len(answers) == len(led):
                done(next((each for each in answers if isinstance(each, KafkaError)), None))

        for numbers in led.values():
            self._operation.call(topic, numbers[0], [numbers, closes], answered)

    def _by_leader(self, topic: Topic) -> dict[int, list[int]]:
        led: dict[int, list[int]] = {}
        for number in range(len(topic.partitions)):
            led.setdefault(self._operation.leader_of(topic, number), []).append(number)
        return led

    def _serve(self, reply: Reply, topic_id: bytes, numbers: Sequence[int], closes: bool) -> None:
        try:
            topic = asked_topic(self._services.image(), "", topic_id)
            led = [self._leadership.leading_replica(topic, number) for number in numbers]
        except KafkaError as error:
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, error.message) from error
        plain = [each for each in led if each.config.kind is not DELAY_TOPIC]
        for replica in plain:
            if replica.end_offset > replica.log_start_offset:
                text = (
                    f"{DELAY_TARGET}: only an empty topic can become a delay topic, and "
                    f"{replica.topic}-{replica.partition} has records"
                )
                raise KafkaError(ErrorCode.INVALID_CONFIG, text)
        if closes:
            for replica in plain:
                replica.close_for(CLOSED_US)
        reply(())
