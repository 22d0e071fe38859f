"""Keeps a librdkafka consumer's credentials current while their files change.

librdkafka accepts a new password, but loads a certificate only when a client is created. So the
consumer is replaced by one that continues where the first has stopped.
"""

import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, cast

from partitions.clients.tools.admin.topic_partitions import TopicAndPartition
from partitions.clients.tools.client_settings.renewal import keep_previous
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.target import Target

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition

Rebalance = Callable[["Consumer", list["TopicPartition"]], None]

LOOK_S: Final = 1.0
_PASSWORD: Final = ("sasl.username", "sasl.password")


def consumer(target: Target, **more: Any) -> Consumer:
    """Create a consumer like `clients.consumer`, which uses the credentials that are on disk now.

    It must be read with `consume`, and each list of messages must be handled before the next call.
    """
    first = clients.consumer(target, **more)
    if target.credential_files is None:
        return first
    return cast("Consumer", _RenewingConsumer(first, target, more))


class _RenewingConsumer:
    def __init__(self, first: Consumer, target: Target, more: dict[str, Any]) -> None:
        self._client, self._target, self._more = first, target, more
        self._in_use = self._seen = dict(target.client_settings)
        self._look_s = time.monotonic() + LOOK_S
        self._subscription: tuple[list[str], Rebalance, Rebalance] | None = None
        self._topic_count = 0
        self._positions: dict[TopicAndPartition, int] = {}
        """The next offset of each assigned partition, if it is known."""
        self._inherited: dict[TopicAndPartition, int] = {}
        """The positions of a replaced member of a group, until the partitions are assigned."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, name)

    def subscribe(self, topics: list[str], on_assign: Rebalance, on_revoke: Rebalance) -> None:
        self._subscription = topics, on_assign, on_revoke
        self._topic_count = len(topics)
        own = self._client

        def assigned(client: Consumer, partitions: list[TopicPartition]) -> None:
            if self._client is own:
                self._resume(partitions)
                on_assign(client, partitions)

        def revoked(client: Consumer, partitions: list[TopicPartition]) -> None:
            if self._client is own:  # else its `close` has outlasted the wait for it
                self._forget(partitions)
                on_revoke(client, partitions)

        own.subscribe(topics, on_assign=assigned, on_revoke=revoked)

    def consume(self, most: int, timeout_s: float) -> list[Message]:
        if time.monotonic() >= self._look_s:
            self._renew()
            self._look_s = time.monotonic() + LOOK_S
        events, positions = self._client.consume(most, timeout_s), self._positions
        for event in self._latest(events):
            error = event.error()
            if error is None or error.code() == error._PARTITION_EOF:
                partition = event.topic() or "", event.partition() or 0
                positions[partition] = (event.offset() or 0) + (error is None)
        return events

    def _latest(self, events: list[Message]) -> Collection[Message]:
        """Return the events that decide the positions: usually the last of each partition.

        This sees every record, so it has no loop in Python.
        """
        from confluent_kafka import Message

        keys: Iterator[object] = map(Message.partition, events)
        if self._topic_count > 1:
            keys = zip(map(Message.topic, events), keys, strict=True)
        latest = dict(zip(keys, events, strict=True)).values()
        return latest if all(each.error() is None for each in latest) else events

    def _forget(self, partitions: list[TopicPartition]) -> None:
        for each in partitions:
            self._positions.pop((each.topic, each.partition), None)

    def _renew(self) -> None:
        target = self._target.renewed()
        settings = dict(target.client_settings)
        if settings == self._seen:
            return
        self._seen = settings
        changed = {name for name, _ in settings.items() - self._in_use.items()}
        if changed.issubset(_PASSWORD):
            if changed:
                self._client.set_sasl_credentials(*[settings.get(name, "") for name in _PASSWORD])
            self._in_use = settings
            return
        try:
            successor = clients.new_consumer(target, **self._more)
        except Failed as error:
            keep_previous(error)
            return
        positions = dict(self._positions)
        clients.close(self._client)  # A member of a group commits, and leaves.
        self._client, self._in_use = successor, settings
        if self._subscription is not None:
            self._positions, self._inherited = {}, self._inherited | positions
            self.subscribe(*self._subscription)

    def _resume(self, partitions: list[TopicPartition]) -> None:
        """Start the newly assigned partitions where the replaced member has stopped, unless
        another member has committed more since.

        Committed offsets alone would not do: the commit may have failed, or be turned off.
        """
        from confluent_kafka import KafkaException, TopicPartition

        keys = [(each.topic, each.partition) for each in partitions]
        starts = {key: self._inherited.pop(key) for key in keys if key in self._inherited}
        if not starts:
            return
        with suppress(KafkaException):  # At worst, records of other members are read again.
            asked = [TopicPartition(*key) for key in starts]
            for each in self._client.committed(asked, self._target.timeout_s):
                key = each.topic, each.partition
                starts[key] = max(starts[key], each.offset)
        self._positions |= starts
        for each, key in zip(partitions, keys, strict=True):
            each.offset = starts.get(key, each.offset)
        is_incremental = self._in_use.get("group.protocol", "").lower() == "consumer"
        is_incremental |= "cooperative" in self._in_use.get("partition.assignment.strategy", "")
        (self._client.incremental_assign if is_incremental else self._client.assign)(partitions)
