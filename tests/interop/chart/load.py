"""A steady producer and a consumer group, which note how long each record takes.

They keep librdkafka's default timeouts and backoffs, so their stalls are those that users see.
"""

import threading
import time

from confluent_kafka import Consumer, Producer

from tests.interop.chart.node import until
from tests.kits.live.clients.confluent_client import read_to_end, silent
from tests.kits.live.load import NO_OFFSET, Delivered, check_exactly_once

BOOTSTRAP = "quorate.default.svc.cluster.local:9092"
TOPIC, PARTITIONS = "orders", 6
INTERVAL_S = 0.1
"""Each partition gets a record this often."""


class SteadyLoad:
    """A record's key is its partition, and its value counts up from 0."""

    def __init__(self) -> None:
        self.delivered: list[Delivered] = []
        self.failures: list[str] = []
        self._sent_at: list[float] = []
        self._write_s: dict[int, float] = {}
        self._read_s: dict[int, float] = {}
        self._measured = 0
        self._stop = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()
        threading.Thread(target=self._read, daemon=True).start()

    @property
    def sent(self) -> int:
        return len(self._sent_at)

    def longest_stalls(self) -> tuple[float, float]:
        """The longest times from sending to the acknowledgement, and to the consumer, among the
        records since the last call. It waits until all of them have got that far."""
        records = range(self._measured, self.sent)
        self._measured = records.stop

        def have_arrived() -> bool:
            assert not self.failures, self.failures[:3]
            return all(each in self._write_s and each in self._read_s for each in records)

        until(have_arrived, "all records to be acknowledged and consumed")
        return max(map(self._write_s.get, records)), max(map(self._read_s.get, records))

    def check(self) -> None:
        """Stop. Every record must be in the log once, in order, at its acknowledged offset."""
        self._stop.set()
        self._writer.join()
        check_exactly_once(self, list(read_to_end(BOOTSTRAP, TOPIC, PARTITIONS)))

    def _write(self) -> None:
        producer = Producer(
            {"bootstrap.servers": BOOTSTRAP, "logger": silent, "enable.idempotence": True}
        )
        while not self._stop.is_set():
            value = b"%d" % (self.sent // PARTITIONS)
            for partition in range(PARTITIONS):
                self._sent_at.append(time.monotonic())
                producer.produce(TOPIC, value, b"%d" % partition, partition, self._acknowledged)
            due = time.monotonic() + INTERVAL_S
            while (left_s := due - time.monotonic()) > 0:
                producer.poll(left_s)
        producer.flush()  # a record fails after message.timeout.ms at the latest

    def _acknowledged(self, error, message) -> None:
        if error is not None:
            self.failures.append(str(error))
            return
        offset = NO_OFFSET if message.offset() is None else message.offset()
        self.delivered.append(
            Delivered(message.partition(), offset, message.key(), message.value())
        )
        self._note(self._write_s, message)

    def _read(self) -> None:
        group = {"group.id": "readers", "auto.offset.reset": "earliest"}
        consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "logger": silent, **group})
        consumer.subscribe([TOPIC])
        while not self._stop.is_set():
            message = consumer.poll(1)
            if message is not None and not message.error():
                self._note(self._read_s, message)
        consumer.close()

    def _note(self, times: dict[int, float], message) -> None:
        record = int(message.value()) * PARTITIONS + message.partition()
        times.setdefault(record, time.monotonic() - self._sent_at[record])
