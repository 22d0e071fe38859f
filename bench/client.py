"""The client's side of one measurement, in its own process: JSON options in, JSON result out.

python -m bench.client '{"mode": "produce", "bootstrap": "127.0.0.1:9092", ...}'
"""

from __future__ import annotations

import json
import os
import select
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from cli.bench.plan import Span
from cli.bench.producing import SETTINGS, Deliveries, greet, saturate

TUNABLE = {
    "linger_ms": "linger.ms",
    "idempotent": "enable.idempotence",
    "batch_messages": "batch.num.messages",
}
CONSUMER_TUNING = {
    "queued.max.messages.kbytes": 262_144,
    # librdkafka stops fetching at so many queued messages and by default looks again a second
    # later, which a fast broker turns into stalls of that second
    "queued.min.messages": 200_000,
    "fetch.queue.backoff.ms": 5,
    "fetch.max.bytes": 52_428_800,
    "max.partition.fetch.bytes": 1_048_576,
    "check.crcs": False,
    "enable.auto.commit": False,
}


def percentiles(seconds: list[float]) -> dict[str, float]:
    """p50 and p99 in microseconds."""
    ordered = sorted(seconds)
    last = len(ordered) - 1
    return {
        f"p{int(q * 100)}_us": round(1e6 * ordered[min(last, int(len(ordered) * q))])
        for q in (0.5, 0.99)
    }


def _producer(options: dict[str, Any]) -> Producer:
    tuned = {name: options[option] for option, name in TUNABLE.items() if option in options}
    settings = {**SETTINGS, **tuned, **options.get("librdkafka", {})}
    if options.get("mock_brokers"):
        settings["test.mock.num.brokers"] = options["mock_brokers"]
        settings["bootstrap.servers"] = "127.0.0.1:1"
    else:
        settings["bootstrap.servers"] = options["bootstrap"]
    return Producer(settings)


def produce(options: dict[str, Any]) -> dict[str, Any]:
    """As many messages as the client can hand over in `seconds`, all delivery reports awaited."""
    producer, topic, partitions = _producer(options), options["topic"], options["partitions"]
    payload = os.urandom(options["size"])
    problem = greet(producer, topic, partitions, payload)
    assert not problem, f"warm-up failed: {problem}"
    made = saturate(producer, topic, partitions, [payload], Span(options["seconds"]))
    done = made.deliveries
    return {
        "per_second": done.good / made.seconds,
        "mb_per_second": done.good * options["size"] / made.seconds / 1e6,
        "errors": done.bad,
        "undelivered": made.sent - done.good - done.bad,
        "delivered": done.good,
        "client_cores": made.client_cores,
        "error": done.last_error,
    }


def latency(options: dict[str, Any]) -> dict[str, Any]:
    """One message in flight at a time, without linger."""
    producer, done = _producer({**options, "linger_ms": 0}), Deliveries()
    payload, took = os.urandom(options["size"]), []
    end, number = time.perf_counter() + options["seconds"], 0
    while time.perf_counter() < end and number < options.get("messages", sys.maxsize):
        expected = done.good + done.bad + 1
        begin = time.perf_counter()
        partition = number % options["partitions"]
        producer.produce(options["topic"], payload, partition=partition, on_delivery=done)
        while done.good + done.bad < expected:
            producer.poll(1)
        took.append(time.perf_counter() - begin)
        number += 1
    return {**percentiles(took[options.get("skip", 50) :]), "messages": number, "errors": done.bad}


def rounds(options: dict[str, Any]) -> None:
    """Writes to all partitions in turn, at a steady rate, until stdin ends.

    For each line that comes in it answers with the seconds until every partition had taken a
    message that was sent since, or `inf`.
    """
    producer, payload = _producer(options), os.urandom(options["size"])
    places = [(topic, n) for topic in options["topics"] for n in range(options["partitions"])]
    missing: set[tuple[str, int]] = set()
    asked, begin, sent = 0.0, time.monotonic(), 0

    def delivered(
        place: tuple[str, int], at: float, error: KafkaError | None, message: Message
    ) -> None:
        if error is None and at >= asked:
            missing.discard(place)

    while True:
        now = time.monotonic()
        while sent < (now - begin) * options["per_second"]:
            place = places[sent % len(places)]
            report = partial(delivered, place, now)
            try:
                producer.produce(place[0], payload, partition=place[1], on_delivery=report)
            except BufferError:
                break  # the queue is full: this one again, later
            sent += 1
        producer.poll(0.01)
        if asked and (not missing or now - asked > options["patience_s"]):
            print(float("inf") if missing else time.monotonic() - asked, flush=True)
            asked = 0.0
        if not asked and select.select([sys.stdin], [], [], 0)[0]:
            if not sys.stdin.readline():
                return
            asked = time.monotonic()
            missing.update(places)


def transactions(options: dict[str, Any]) -> dict[str, Any]:
    """Transactions one after the other, from one or more producers at once."""
    begin = time.perf_counter() + options.get("warm_up_s", 1.0)
    end = begin + options["seconds"]
    with ThreadPoolExecutor(options["producers"]) as pool:
        ids = [f"{options['topic']}-{number}" for number in range(options["producers"])]
        counts = list(pool.map(partial(_commit_until, options, begin, end), ids))
    return {"per_second": sum(counts) / options["seconds"]}


def _commit_until(options: dict[str, Any], begin: float, end: float, name: str) -> int:
    """The number of transactions committed between the two times."""
    settings = {"transactional.id": name, "linger.ms": 0, "socket.nagle.disable": True}
    producer = Producer({"bootstrap.servers": options["bootstrap"], **settings})
    producer.init_transactions(30)
    payload, count = os.urandom(options["size"]), 0
    while time.perf_counter() < end:
        producer.begin_transaction()
        for number in range(options["messages"]):
            producer.produce(options["topic"], payload, partition=number % options["partitions"])
        producer.commit_transaction(30)
        count += begin <= time.perf_counter() < end
    return count


def consume(options: dict[str, Any]) -> dict[str, Any]:
    """Everything in the topic, once, after the first batch has arrived."""
    consumer = Consumer(
        {"bootstrap.servers": options["bootstrap"], "group.id": "bench", **CONSUMER_TUNING}
    )
    topic = options["topic"]
    consumer.assign([TopicPartition(topic, p, 0) for p in range(options["partitions"])])
    count, first, begin, cpu_begin = 0, 0, 0.0, 0.0
    while count < options["messages"]:
        batch = consumer.consume(min(10_000, options["messages"] - count), 10.0)
        if not batch:
            break
        if not begin:
            begin, cpu_begin, first = time.perf_counter(), time.process_time(), len(batch)
        count += len(batch)
    took = time.perf_counter() - begin
    result = {
        "per_second": (count - first) / took,
        "messages": count,
        "client_cores": (time.process_time() - cpu_begin) / took,
    }
    print(json.dumps(result), flush=True)
    os._exit(0)  # closing a consumer with a full queue takes longer than the measurement


def members(options: dict[str, Any]) -> dict[str, Any]:
    """Members of one group, which join when a line comes in, until this process is killed."""
    consumers = [
        Consumer(
            {
                "bootstrap.servers": options["bootstrap"],
                "group.id": options["group"],
                "session.timeout.ms": options["session_ms"],
                "heartbeat.interval.ms": options["heartbeat_ms"],
                "enable.auto.commit": False,
            }
        )
        for _ in range(options["members"])
    ]
    print("ready", flush=True)
    sys.stdin.readline()
    for consumer in consumers:
        consumer.subscribe([options["topic"]])
    while True:
        for consumer in consumers:
            consumer.poll(0)
        time.sleep(0.02)


def main() -> None:
    """Entry point of the client's process."""
    options = json.loads(sys.argv[1])
    modes = {
        "produce": produce,
        "latency": latency,
        "rounds": rounds,
        "consume": consume,
        "transactions": transactions,
        "members": members,
    }
    print(json.dumps(modes[options["mode"]](options)))


if __name__ == "__main__":
    main()
