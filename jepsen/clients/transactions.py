"""A client for Kafka's transactions, whose sends and polls take effect together or not at all."""

import json
from typing import Any, Final

from confluent_kafka import KafkaError, KafkaException, Producer

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.kafka import KafkaClient

END_S: Final = 5.0
"""Committing, aborting, adding offsets to a transaction and initializing the producer may each take
this many seconds."""
TIMEOUT_MS: Final = 10_000
"""After this time, the coordinator aborts an abandoned transaction."""
ABORTED_EVERY: Final = 5
"""One in this many `send` and `txn` operations is aborted on purpose. No consumer may read its
records."""
FENCED_EVERY: Final = 16
"""Of the transactions that only send, and whose last send adds a partition, one in this many is
fenced before that send."""


class TransactionClient(KafkaClient):
    """A `KafkaClient` that runs operations in transactions, and polls with `read_committed`."""

    def __init__(self, bootstrap: str, name: str, transactional_id: str, settings: str) -> None:
        """`settings` is JSON with librdkafka settings, under the names `common` and `consumer`."""
        more = json.loads(settings)
        producer = {"transactional.id": transactional_id, "transaction.timeout.ms": TIMEOUT_MS}
        consumer = {**more["consumer"], "isolation.level": "read_committed"}
        super().__init__(
            bootstrap, name, common=more["common"], producer=producer, consumer=consumer
        )
        self._begun = False
        self._abortable = 0
        self._fenceable = 0
        self._has_skipped = False
        """Whether a member of a group has polled records in a transaction that failed."""

    def invoke(self, f: str, value: Any) -> Any:
        """Run an operation as a transaction, except `assign`, `subscribe` and `poll`."""
        if self._has_skipped:
            raise Unknown("only a new member reads the records of a failed transaction again")
        if f in ("assign", "subscribe", "poll"):
            return super().invoke(f, value)
        before = self._next.copy()
        try:
            self._begin()
        except KafkaException as error:
            if error.args[0].fatal():
                self._renew_producer()
            raise Failed(str(error)) from error
        try:
            if f == "txn" and self._is_to_be_fenced(value):
                return self._run_as_zombie(value)
            return self._run(f, value)
        except Failed:
            if f == "copy" or ["poll"] in value:
                self._read_again(before)
            raise

    def _run(self, f: str, value: Any) -> Any:
        try:
            done = super().invoke(f, value)
            self._abort_some(f)
        except (KafkaException, Failed, Unknown) as error:
            self._abort(str(error))
            raise Failed(str(error)) from error
        self._commit_transaction()
        return done

    def _commit_transaction(self) -> None:
        """Raise Failed if the transaction has certainly not committed, and otherwise Unknown.

        librdkafka retries a commit by itself. INVALID_TXN_STATE also speaks for those earlier
        attempts, since the retry of a successful commit must succeed. A producer that is fenced
        learns nothing about them.
        """
        try:
            self._producer.commit_transaction(END_S)
        except KafkaException as error:
            if error.args[0].code() == KafkaError.INVALID_TXN_STATE:
                self._renew_producer()
            else:
                self._abort(str(error))
            raise Failed(str(error)) from error

    def _abort_some(self, f: str) -> None:
        if f != "copy":
            self._abortable += 1
            if self._abortable % ABORTED_EVERY == 0:
                raise Failed("on purpose")

    def _is_to_be_fenced(self, parts: list[Any]) -> bool:
        keys = [part[1] for part in parts if part[0] == "send"]
        if len(parts) < 2 or len(keys) < len(parts) or keys[-1] in keys[:-1]:
            return False
        self._fenceable += 1
        return self._fenceable % FENCED_EVERY == 1

    def _run_as_zombie(self, sends: list[Any]) -> Any:
        """Start a successor with the same transactional id before the last of the `sends`.

        That aborts the others. So a broker that lets the transaction go on and commit loses them.
        """
        successor = Producer(self._producer_settings)
        self._begun = False
        try:
            done = super().invoke("txn", sends[:-1])
            successor.init_transactions(END_S)
            self._begun = True
            done += super().invoke("txn", sends[-1:])
            self._producer.commit_transaction(END_S)
        except (KafkaException, Failed, Unknown) as error:  # No commit can follow the fence.
            raise Failed(f"replaced on purpose: {error}") from error
        finally:
            self._producer = successor
        return done

    def _renew_producer(self) -> None:
        """Replace a producer after a fatal error. The new one has the same transactional id."""
        self._producer, self._begun = Producer(self._producer_settings), False

    def _read_again(self, before: dict[int, int]) -> None:
        """After a failed transaction, rewind the consumer to the offsets `before`, so that it polls
        that transaction's records again. A member of a consumer group is replaced instead."""
        if self._member:
            self._has_skipped = True
        else:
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
