"""The transactional producers of two libraries without KIP-890, behind the same blocking calls."""

import asyncio
from contextlib import closing, suppress

import aiokafka
import confluent_kafka as confluent

CALL_S = 40
LOOK_S = 0.05
ERRORS = (confluent.KafkaException, aiokafka.errors.KafkaError, TimeoutError)


class Confluent:
    """`start` replaces the producer by a new one, while the former may still be retrying."""

    def __init__(self, bootstrap, name):
        self._name, self._producers = name, []
        self._settings = {
            "bootstrap.servers": bootstrap,
            "client.id": name,
            "transactional.id": name,
            "log_level": 0,
            "linger.ms": 0,
            "reconnect.backoff.max.ms": 200,
            "retry.backoff.max.ms": 200,
            # Otherwise it may hang in send_offsets_to_transaction after it has lost a connection.
            "metadata.recovery.strategy": "none",
        }
        with closing(confluent.Consumer({"group.id": name, "log_level": 0})) as consumer:
            self._group = consumer.consumer_group_metadata()

    def start(self, topic):
        self._producer = confluent.Producer(self._settings)
        self._producers.append(self._producer)
        self._producer.init_transactions(CALL_S)
        self._producer.list_topics(topic, CALL_S)

    def begin(self):
        self._producer.begin_transaction()

    def send(self, topic, partition, value):
        """Return a function that waits a moment, and tells whether the record has its result."""
        self._producer.produce(topic, value, partition=partition)
        return lambda: not self._producer.flush(LOOK_S)

    def send_offsets(self, topic, offsets):
        offsets = [confluent.TopicPartition(topic, *each) for each in offsets.items()]
        self._producer.send_offsets_to_transaction(offsets, self._group, CALL_S)

    def commit(self):
        self._producer.commit_transaction(CALL_S)

    def abort(self):
        """It waits for the reports of unanswered batches, which only `poll` takes."""
        for seconds_left in reversed(range(CALL_S)):
            try:
                self._producer.abort_transaction(1)
                return
            except confluent.KafkaException as error:
                if not (seconds_left and error.args[0].retriable()):
                    raise
            self._producer.poll(0)

    def close(self):
        for producer in self._producers:
            producer.purge(blocking=False)
        self._producers, self._producer = [], None


class Aiokafka:
    def __init__(self, bootstrap, name):
        self._bootstrap, self._name, self._producers = bootstrap, name, []
        self._runner = asyncio.Runner()

    def _run(self, work):
        return self._runner.run(asyncio.wait_for(work, CALL_S))

    def start(self, topic):
        async def start():
            self._producer = aiokafka.AIOKafkaProducer(
                bootstrap_servers=self._bootstrap, client_id=self._name, transactional_id=self._name
            )
            self._producers.append(self._producer)
            await self._producer.start()

        self._run(start())

    def begin(self):
        self._run(self._producer.begin_transaction())

    def send(self, topic, partition, value):
        result = self._run(self._producer.send(topic, value, partition=partition))
        # It would commit without a record that has failed, so `result` raises that error.
        return lambda: self._run(asyncio.wait([result], timeout=LOOK_S))[0] and result.result()

    def send_offsets(self, topic, offsets):
        offsets = {aiokafka.TopicPartition(topic, at): offset for at, offset in offsets.items()}
        self._run(self._producer.send_offsets_to_transaction(offsets, self._name))

    def commit(self):
        self._run(self._producer.commit_transaction())

    def abort(self):
        try:
            self._run(self._producer.abort_transaction())
        except AssertionError as error:  # That is how it refuses after a fatal error.
            raise aiokafka.errors.KafkaError(error) from error

    def close(self):
        for producer in self._producers:
            with suppress(*ERRORS):
                self._run(producer.stop())
            self._run(producer.client.close())
        self._runner.close()


PRODUCERS = {"confluent": Confluent, "aiokafka": Aiokafka}
