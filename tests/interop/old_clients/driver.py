"""The Python libraries and kcat as programs of the tests: see `__init__.py`.

The first argument is the name of the library's module. Nothing of the project is imported: the path
has only that library. aiokafka and kcat only consume, and without authentication.
"""

from __future__ import annotations

import asyncio
import logging
import os
import subprocess
import sys
import threading

POLL_S = 0.2
JOIN_S = 60
ISOLATION_LEVEL = os.environ.get("ISOLATION_LEVEL")
VALUE_PREFIX = os.environ.get("VALUE_PREFIX")
PAUSES = "PAUSES" in os.environ


class KafkaPython:
    def __init__(self, brokers, mechanism, password):
        self.settings = {"bootstrap_servers": brokers.split(",")}
        if mechanism != "none":
            self.settings.update(
                security_protocol="SASL_PLAINTEXT",
                sasl_mechanism=mechanism,
                sasl_plain_username="alice",
                sasl_plain_password=password,
            )

    def producer(self, codec):
        from kafka import KafkaProducer

        return KafkaProducer(**self.settings, compression_type=None if codec == "none" else codec)

    def send(self, producer, records):
        sent = [
            producer.send(topic, value, key, partition=partition, timestamp_ms=timestamp)
            for topic, partition, timestamp, key, value in records
        ]
        return [each.get().offset for each in sent]

    def consume(self, group, topics, goes_on):
        from kafka import KafkaConsumer, __version__

        if ISOLATION_LEVEL and "isolation_level" in KafkaConsumer.DEFAULT_CONFIG:
            self.settings["isolation_level"] = ISOLATION_LEVEL
        consumer = KafkaConsumer(
            *topics,
            **self.settings,
            group_id=group,
            auto_offset_reset="earliest",
            value_deserializer=deserialize,
        )
        # Version 3 forgets its join if `poll` times out during it.
        poll_s = POLL_S if __version__.startswith("2.") else JOIN_S
        while goes_on():
            for records in consumer.poll(poll_s * 1000).values():
                for r in records:
                    show(r.topic, r.partition, r.offset, r.timestamp, r.key, r.value)
                    pause_and_resume(consumer)
        consumer.close()


class Confluent:
    def __init__(self, brokers, mechanism, password):
        self.settings = {"bootstrap.servers": brokers, "error_cb": self.on_error}
        if mechanism != "none":
            self.settings |= {
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": mechanism,
                "sasl.username": "alice",
                "sasl.password": password,
            }

    def on_error(self, error):
        """librdkafka would repeat a refused authentication for ever."""
        if error.name() == "_AUTHENTICATION":
            print(error, file=sys.stderr, flush=True)
            os._exit(1)

    def producer(self, codec):
        from confluent_kafka import Producer

        return Producer({**self.settings, "compression.type": codec})

    def send(self, producer, records):
        sent = {}
        for number, (topic, partition, timestamp, key, value) in enumerate(records):

            def done(error, message, number=number):
                assert error is None, error
                sent[number] = message.offset()

            producer.produce(topic, value, key, partition, on_delivery=done, timestamp=timestamp)
        producer.flush()
        return [sent[number] for number in range(len(records))]

    def consume(self, group, topics, goes_on):
        from confluent_kafka import Consumer

        if ISOLATION_LEVEL:
            self.settings["isolation.level"] = ISOLATION_LEVEL
        consumer = Consumer({**self.settings, "group.id": group, "auto.offset.reset": "earliest"})
        consumer.subscribe(topics)
        while goes_on():
            if (m := consumer.poll(POLL_S)) is not None:
                assert m.error() is None, m.error()
                show(m.topic(), m.partition(), m.offset(), m.timestamp()[1], m.key(), m.value())
                if PAUSES:
                    consumer.pause(consumer.assignment())
                    consumer.resume(consumer.assignment())
        consumer.close()


class AioKafka:
    def __init__(self, brokers, mechanism, password):
        self.brokers = brokers

    def consume(self, group, topics, goes_on):
        asyncio.run(self._consume(group, topics, goes_on))

    async def _consume(self, group, topics, goes_on):
        from aiokafka import AIOKafkaConsumer

        async with AIOKafkaConsumer(
            *topics,
            bootstrap_servers=self.brokers,
            group_id=group,
            auto_offset_reset="earliest",
            isolation_level=ISOLATION_LEVEL,
            value_deserializer=deserialize,
        ) as consumer:
            while goes_on():
                for records in (await consumer.getmany(timeout_ms=POLL_S * 1000)).values():
                    for r in records:
                        show(r.topic, r.partition, r.offset, r.timestamp, r.key, r.value)
                        pause_and_resume(consumer)


class Kcat:
    """For keys and values without white space. It runs until this process ends."""

    def __init__(self, brokers, mechanism, password):
        self.brokers = brokers

    def consume(self, group, topics, goes_on):
        settings = ["-X", "auto.offset.reset=earliest", "-X", f"isolation.level={ISOLATION_LEVEL}"]
        kcat = ["kcat", "-b", self.brokers, *settings, "-q", "-u", "-f", r"%t %p %o %T %k %s\n"]
        command = ["setpriv", "--pdeathsig", "KILL", *kcat, "-G", group, *topics]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            for line in process.stdout:
                *numbers, key, value = line.split()
                show(*[each.decode() for each in numbers], key, value)
        sys.exit(process.returncode)


LIBRARIES = {"kafka": KafkaPython, "confluent_kafka": Confluent, "aiokafka": AioKafka, "kcat": Kcat}


def deserialize(value):
    if VALUE_PREFIX and not value.startswith(VALUE_PREFIX.encode()):
        raise ValueError(f"nobody has written the value {value!r}")
    return value


def pause_and_resume(consumer):
    """For kafka-python and aiokafka."""
    if PAUSES:
        consumer.pause(*consumer.assignment())
        consumer.resume(*consumer.assignment())


def show(*fields):
    print(*fields[:4], *["null" if each is None else each.hex() for each in fields[4:]], flush=True)


def parse(line):
    _, topic, partition, timestamp, *data = line.split(" ")
    key, value = [None if each == "null" else bytes.fromhex(each) for each in data]
    return topic, int(partition), int(timestamp), key, value


def main(module, action, brokers, mechanism, password, *more):
    logging.basicConfig(level=logging.WARNING)
    client = LIBRARIES[module](brokers, mechanism, password)
    if action == "consume":
        waiting = threading.Thread(target=os.read, args=(0, 1), daemon=True)
        waiting.start()
        client.consume(more[0], list(more[1:]), waiting.is_alive)
        return
    producers = {}
    for paragraph in sys.stdin.read().strip().split("\n\n"):
        codec = paragraph.partition(" ")[0]
        if codec not in producers:
            producers[codec] = client.producer(codec)
        records = [parse(line) for line in paragraph.split("\n")]
        print(*client.send(producers[codec], records), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
