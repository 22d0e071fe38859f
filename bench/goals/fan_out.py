"""One producer at a fixed rate, and consumer groups of librdkafka that each read every record."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from math import ceil
from typing import Any, NamedTuple

from confluent_kafka import Consumer, Producer

from bench.cluster import cpu_of
from bench.goals.brokers import LARGE, PARTITIONS, on_new_topic
from bench.goals.systems import Turn
from bench.goals.tools import warm_up_s
from bench.rounds import Figures
from cli.bench.pacing import Pacer
from cli.bench.producing import PATIENCE_S, greet
from cli.bench.rounds import PACED_SETTINGS


class Load(NamedTuple):
    """What is written to six partitions, and how often it is read."""

    per_second: int
    record_bytes: int
    groups: int
    producer_settings: dict[str, Any]


FOUR_GROUPS = Load(5000, LARGE, 4, PACED_SETTINGS)
FEW_RECORDS = Load(200, 200, 1, {})
"""The load of most clusters. Nearly every record is a batch of its own."""


def measure(load: Load, turn: Turn) -> Figures:
    """The brokers' time is for each written record, also those of the warm-up. It begins when the
    groups have joined, which would be much of it at a low rate."""
    return on_new_topic(turn, PARTITIONS, partial(_measure, load, turn))


def _measure(load: Load, turn: Turn, topic: str) -> Figures:
    servers, value = {"bootstrap.servers": turn.system.address}, os.urandom(load.record_bytes)
    producer, lock = Producer({**load.producer_settings, **servers}), threading.Lock()
    if problem := greet(producer, topic, PARTITIONS, value):
        raise SystemExit(f"cannot write to {topic}: {problem}")
    warming, counted = (ceil(load.per_second * s) for s in (warm_up_s(turn), turn.seconds))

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

    with ExitStack() as stack, ThreadPoolExecutor(load.groups) as threads:
        consumers = []
        for number in range(load.groups):
            own = {"group.id": f"{topic}-{number}", "auto.offset.reset": "earliest"}
            consumers.append(stack.enter_context(closing(Consumer({**servers, **own}))))
            consumers[-1].subscribe([topic])
        for greetings in threads.map(lambda it: it.consume(PARTITIONS, PATIENCE_S), consumers):
            if len(greetings) < PARTITIONS:
                raise SystemExit(f"a group does not read all partitions after {PATIENCE_S:g} s")
        before_s = sum(map(cpu_of, turn.system.pids))
        pacer = Pacer(load.per_second, warming, counted, time.perf_counter)
        reading = threads.map(read, consumers)
        pacer.run(send, time.sleep, lambda: producer.poll(0), PATIENCE_S)
        producer.flush(PATIENCE_S)
        list(reading)
        used_s = sum(map(cpu_of, turn.system.pids)) - before_s
    latencies = pacer.end_to_end.histogram
    found = {f"p{share}_us": 1e6 * latencies.at(share / 100) for share in (50, 99)}
    records = warming + counted
    return found | {"records": records, "cpu_us": 1e6 * used_s / records}
