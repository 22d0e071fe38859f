"""A client for Kafka's transactions, whose sends and polls take effect together or not at all."""

from __future__ import annotations

import json
import secrets
from typing import Any, Final

from confluent_kafka import KafkaException

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.kafka import NAME, KafkaClient

END_S: Final = 5.0
"""Committing, aborting, adding offsets to a transaction and initializing the producer may each take
this many seconds."""
TIMEOUT_MS: Final = 10_000
"""After this time, the coordinator aborts an abandoned transaction."""
ABORTED_EVERY: Final = 10
"""One in this many `send` operations is aborted on purpose. No consumer may read its records."""


class TransactionClient(KafkaClient):
    """A `KafkaClient` that runs operations in transactions, and polls with `read_committed`."""

    def __init__(self, bootstrap: str, name: str = NAME, common: str = "{}") -> None:
        """`common` is JSON with librdkafka settings for both the producer and the consumer."""
        producer = {
            "transactional.id": f"{name}-{secrets.token_hex(8)}",
            "transaction.timeout.ms": TIMEOUT_MS,
        }
        consumer = {"isolation.level": "read_committed"}
        super().__init__(
            bootstrap, name, common=json.loads(common), producer=producer, consumer=consumer
        )
        self._begun = False
        self._sends = 0

    def invoke(self, f: str, value: Any) -> Any:
        """Run an operation as a transaction, except `assign`, `subscribe` and `poll`."""
        if f in ("assign", "subscribe", "poll"):
            return super().invoke(f, value)
        before = self._next.copy()
        try:
            self._begin()
        except KafkaException as error:
            raise Failed(str(error)) from error
        try:
            done = super().invoke(f, value)
            self._abort_some(f)
            self._producer.commit_transaction(END_S)
        except (KafkaException, Failed, Unknown) as error:
            # Failed needs a confirmed abort. If the abort fails too, the commit may have won, and
            # `_abort` raises Unknown.
            self._abort(str(error))
            if f != "send":
                self._read_again(before, error)
            raise Failed(str(error)) from error
        return done

    def _abort_some(self, f: str) -> None:
        self._sends += f == "send"
        if f == "send" and self._sends % ABORTED_EVERY == 0:
            raise Failed("on purpose")

    def _read_again(self, before: dict[int, int], error: Exception) -> None:
        """After an aborted transaction, rewind the consumer to the offsets `before`, so that it
        polls that transaction's records again. A member of a consumer group raises Unknown instead,
        and so is replaced by a new client."""
        if self._member:  # only a new client does that
            raise Unknown(f"aborted: {error}") from error
        self._next = before
        self._assign(self._keys)

    def _begin(self) -> None:
        if not self._begun:
            self._producer.init_transactions(END_S)
            self._begun = True
        self._producer.begin_transaction()

    def _abort(self, reason: str) -> None:
        """Abort the transaction. Raise Unknown if that fails, since it may have been committed."""
        try:
            self._producer.abort_transaction(END_S)
        except KafkaException as error:
            raise Unknown(f"{reason}, then {error}") from error

    def _commit(self) -> None:
        """If the consumer is in a consumer group, add its current offsets to the open transaction,
        so that they are committed with it."""
        if self._member:
            places = self._consumer.position(self._consumer.assignment())
            done = [place for place in places if place.offset >= 0]
            metadata = self._consumer.consumer_group_metadata()
            self._producer.send_offsets_to_transaction(done, metadata, END_S)
