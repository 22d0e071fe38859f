"""kafka-python and confluent-kafka as programs of the tests: see `__init__.py`.

The first argument is the name of the library's module. Nothing of the project is imported: the path
has only that library.
"""

from __future__ import annotations

import logging
import os
import sys
import threading

POLL_S = 0.2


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
        from kafka import KafkaConsumer

        consumer = KafkaConsumer(
            *topics, **self.settings, group_id=group, auto_offset_reset="earliest"
        )
        while goes_on():
            for records in consumer.poll(POLL_S * 1000).values():
                for r in records:
                    show(r.topic, r.partition, r.offset, r.timestamp, r.key, r.value)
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

        consumer = Consumer({**self.settings, "group.id": group, "auto.offset.reset": "earliest"})
        consumer.subscribe(topics)
        while goes_on():
            if (m := consumer.poll(POLL_S)) is not None:
                assert m.error() is None, m.error()
                show(m.topic(), m.partition(), m.offset(), m.timestamp()[1], m.key(), m.value())
        consumer.close()


def show(*fields):
    print(*fields[:4], *["null" if each is None else each.hex() for each in fields[4:]], flush=True)


def parse(line):
    _, topic, partition, timestamp, *data = line.split(" ")
    key, value = [None if each == "null" else bytes.fromhex(each) for each in data]
    return topic, int(partition), int(timestamp), key, value


def main(module, action, brokers, mechanism, password, *more):
    logging.basicConfig(level=logging.WARNING)
    library = {"kafka": KafkaPython, "confluent_kafka": Confluent}[module]
    client = library(brokers, mechanism, password)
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
