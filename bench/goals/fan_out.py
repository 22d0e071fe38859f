"""One producer at a fixed rate, and consumer groups of librdkafka that each read every record."""

from __future__ import annotations

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

from confluent_kafka import Consumer, Producer

from bench.goals.brokers import LARGE, PARTITIONS, on_new_topic
from bench.goals.systems import Turn
from bench.goals.tools import warm_up_s
from bench.rounds import Figures
from cli.bench.pacing import Pacer
from cli.bench.producing import PATIENCE_S, greet
from cli.bench.rounds import PACED_SETTINGS

GROUPS, PER_SECOND = 4, 5000


def four_groups(turn: Turn) -> Figures:
    """The brokers' time is for each written record, also those of the warm-up."""
    found = on_new_topic(turn, PARTITIONS, lambda topic: _measure(turn, topic))
    return found | {"cpu_us": 1e6 * turn.figures["cpu_s"] / found["records"]}


def _measure(turn: Turn, topic: str) -> Figures:
    servers, value = {"bootstrap.servers": turn.system.address}, os.urandom(LARGE)
    producer, lock = Producer({**PACED_SETTINGS, **servers}), threading.Lock()
    if problem := greet(producer, topic, PARTITIONS, value):
        raise SystemExit(f"cannot write to {topic}: {problem}")
    warming, counted = (round(PER_SECOND * s) for s in (warm_up_s(turn), turn.seconds))

    def send(number: int) -> bool:
        try:
            producer.produce(topic, value, str(number), number % PARTITIONS)
        except BufferError:
            return False
        return True

    def read(consumer: Consumer) -> None:
        left = warming + counted
        while left > 0:
            if (first := consumer.poll(PATIENCE_S)) is None:
                raise SystemExit(f"a group has not got {left} records")
            numbers = [int(key) for it in (first, *consumer.consume(1000, 0)) if (key := it.key())]
            left -= len(numbers)
            with lock:
                pacer.received(numbers, time.perf_counter())

    with ExitStack() as stack, ThreadPoolExecutor(GROUPS) as threads:
        consumers = []
        for number in range(GROUPS):
            own = {"group.id": f"{topic}-{number}", "auto.offset.reset": "earliest"}
            consumers.append(stack.enter_context(closing(Consumer({**servers, **own}))))
            consumers[-1].subscribe([topic])
        for greetings in threads.map(lambda it: it.consume(PARTITIONS, PATIENCE_S), consumers):
            if len(greetings) < PARTITIONS:
                raise SystemExit(f"a group does not read all partitions after {PATIENCE_S:g} s")
        pacer = Pacer(PER_SECOND, warming, counted, time.perf_counter)
        reading = threads.map(read, consumers)
        pacer.run(send, time.sleep, lambda: producer.poll(0), PATIENCE_S)
        producer.flush(PATIENCE_S)
        list(reading)
    latencies = pacer.end_to_end.histogram
    found = {f"p{share}_us": 1e6 * latencies.at(share / 100) for share in (50, 99)}
    return found | {"records": warming + counted}
