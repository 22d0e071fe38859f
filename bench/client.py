"""The client's side of one measurement, in its own process: JSON options in, JSON result out.

python -m bench.client '{"mode": "produce", "bootstrap": "127.0.0.1:9092", ...}'
"""

import json
import math
import os
import select
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import cycle, islice
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from bench.cluster import cpu_of
from cli.bench.plan import MeasurementLength
from cli.bench.producing import BURST, PATIENCE_S, SETTINGS, Deliveries, greet, saturate

TUNABLE = {
    "linger_ms": "linger.ms",
    "idempotent": "enable.idempotence",
    "batch_messages": "batch.num.messages",
}
REREADING = {
    "group.id": "unused",
    "enable.auto.commit": False,
    "fetch.wait.max.ms": 5,
    "fetch.queue.backoff.ms": 1,
}
"""With the default waits, a consumer would idle at the topic's end, and when its queue is full."""
POLL_RECORDS = 500
VALUES = 10_000
"""Keyed records have so many different values, as many as a batch has records at most."""
QUEUED_MAX = 100_000
"""Their producer waits above this many records, so that its queue never refuses one."""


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
    start = bytes.fromhex(options.get("start", ""))
    payload = start + os.urandom(options["size"] - len(start))
    problem = greet(producer, topic, partitions, payload)
    assert not problem, f"warm-up failed: {problem}"
    made = saturate(producer, topic, partitions, [payload], MeasurementLength(options["seconds"]))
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


def keyed(options: dict[str, Any]) -> dict[str, Any]:
    """Like `produce`, with so many `keys` in turn, and at most so many `records`.

    The second half of a value repeats the first, so that it can be compressed.
    """
    producer, topic, done = _producer(options), options["topic"], Deliveries()
    values = [os.urandom(options["size"] // 2) * 2 for _ in range(VALUES)]
    keys = [b"key-%06d" % number for number in range(options["keys"])]
    records = zip(cycle(values), cycle(keys))
    producer.produce(topic, *next(records), on_delivery=done)
    producer.flush(PATIENCE_S)
    sent, records_max = 1, options.get("records", math.inf)
    began = time.perf_counter()
    while time.perf_counter() < began + options["seconds"] and sent < records_max:
        while len(producer) > QUEUED_MAX:
            producer.poll(0.002)
        for value, key in islice(records, BURST):
            producer.produce(topic, value, key, on_delivery=done)
        sent += BURST
        producer.poll(0)
    producer.flush(PATIENCE_S)
    return {
        "per_second": (done.good - 1) / (time.perf_counter() - began),
        "errors": done.bad,
        "undelivered": sent - done.good - done.bad,
        "delivered": done.good,
        "error": done.last_error,
    }


def consume(options: dict[str, Any]) -> dict[str, Any]:
    """Read a topic of so many `records` again and again. The first time does not count."""
    connection = {"bootstrap.servers": options["bootstrap"], **options.get("librdkafka", {})}
    consumer = Consumer({**REREADING, **connection})
    starts = [TopicPartition(options["topic"], n, 0) for n in range(options["partitions"])]

    def read() -> None:
        consumer.assign(starts)
        left = options["records"]
        while left:
            messages = consumer.consume(min(left, POLL_RECORDS), PATIENCE_S)
            assert messages, f"no record for {PATIENCE_S:g} s"
            left -= len(messages)
        ends = [each.offset for each in consumer.position(starts)]
        assert sum(ends) == options["records"], f"some messages were errors; offsets: {ends}"

    read()
    begin, times = time.perf_counter(), 0
    while not times or time.perf_counter() < begin + options["seconds"]:
        read()
        times += 1
    return {
        "per_second": times * options["records"] / (time.perf_counter() - begin),
        "all_records": (1 + times) * options["records"],
    }


def latency(options: dict[str, Any]) -> dict[str, Any]:
    """One message in flight at a time, without linger. The first `skip` do not count."""
    producer, done = _producer({**options, "linger_ms": 0}), Deliveries()
    payload, took = os.urandom(options["size"]), []
    end, number, skip = math.inf, 0, options.get("skip", 50)
    while time.perf_counter() < end and number < options.get("messages", sys.maxsize):
        if number == skip:
            end = time.perf_counter() + options["seconds"]
        expected = done.good + done.bad + 1
        begin = time.perf_counter()
        partition = number % options["partitions"]
        producer.produce(options["topic"], payload, partition=partition, on_delivery=done)
        while done.good + done.bad < expected:
            producer.poll(1)
        took.append(time.perf_counter() - begin)
        number += 1
    return {**percentiles(took[skip:]), "messages": number, "errors": done.bad}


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


def requests(options: dict[str, Any]) -> dict[str, Any]:
    """A request for each message, from several producers, each with so many `in_flight`."""
    topic, partitions, payload = (
        options["topic"],
        options["partitions"],
        os.urandom(options["size"]),
    )

    def connect(number: int) -> Producer:
        producer = _producer({**options, "linger_ms": 0, "batch_messages": 1})
        problem = greet(producer, topic, partitions, payload)
        assert not problem, f"warm-up failed: {problem}"
        return producer

    def send(producer: Producer, end: float) -> int:
        done, sent = Deliveries(), 0
        while time.perf_counter() < end:
            while sent - done.good - done.bad < options["in_flight"]:
                producer.produce(topic, payload, partition=sent % partitions, on_delivery=done)
                sent += 1
            producer.poll(0.001)
        producer.flush(PATIENCE_S)
        assert done.good == sent, f"{sent - done.good} messages have failed: {done.last_error}"
        return sent

    return _together(options, connect, send)


def transactions(options: dict[str, Any]) -> dict[str, Any]:
    """Transactions one after the other, from one or more producers at once.

    With `with_offsets`, each also commits an offset of its producer's own group.
    """
    topic, payload = options["topic"], os.urandom(options["size"])
    groups: dict[int, Any] = {}

    def commit(producer: Producer) -> None:
        producer.begin_transaction()
        for number in range(options["messages"]):
            producer.produce(topic, payload, partition=number % options["partitions"])
        if group := groups.get(id(producer)):
            producer.send_offsets_to_transaction([TopicPartition(topic, 0, 1)], group, PATIENCE_S)
        producer.commit_transaction(PATIENCE_S)

    def connect(number: int) -> Producer:
        own = {"transactional.id": f"{topic}-{number}", "enable.idempotence": True}
        producer = _producer({**options, "linger_ms": 0, "librdkafka": own})
        if options.get("with_offsets"):
            with closing(_consumer(options, number)) as consumer:
                groups[id(producer)] = consumer.consumer_group_metadata()
        producer.init_transactions(PATIENCE_S)
        commit(producer)
        return producer

    return _together(options, connect, partial(_repeat, commit))


def commits(options: dict[str, Any]) -> dict[str, Any]:
    """Synchronous commits of an offset in every partition, from several groups at once."""
    offsets = [TopicPartition(options["topic"], n, 1) for n in range(options["partitions"])]

    def commit(consumer: Consumer) -> None:
        results = consumer.commit(offsets=offsets, asynchronous=False)
        assert results and not any(each.error for each in results), results

    def connect(number: int) -> Consumer:
        consumer = _consumer(options, number)
        consumer.committed(offsets, PATIENCE_S)  # waits for the coordinator
        commit(consumer)
        return consumer

    return _together(options, connect, partial(_repeat, commit))


def _consumer(options: dict[str, Any], number: int) -> Consumer:
    group = f"{options['topic']}-{number}"
    return Consumer({"bootstrap.servers": options["bootstrap"], "group.id": group})


def _repeat[T](operation: Callable[[T], None], client: T, end: float) -> int:
    count = 0
    while time.perf_counter() < end:
        operation(client)
        count += 1
    return count


def _together[T](
    options: dict[str, Any],
    connect: Callable[[int], T],
    work: Callable[[T, float], int],
) -> dict[str, Any]:
    """Each client has a thread. The time begins when all are connected. `work` goes on until the
    time that it is given, and returns how much it has done.

    With `pids`, the result has the CPU time of these processes for one operation.
    """
    pids = options.get("pids", ())

    def timed(client: T) -> tuple[int, float]:
        count = work(client, begin + options["seconds"])
        return count, count / (time.perf_counter() - begin)

    with ThreadPoolExecutor(options["clients"]) as pool:
        clients = list(pool.map(connect, range(options["clients"])))
        before_s = sum(map(cpu_of, pids))
        begin = time.perf_counter()
        counts, rates = zip(*pool.map(timed, clients), strict=True)
    found = {"per_second": sum(rates), "count": sum(counts)}
    if pids:
        found["cpu_us"] = 1e6 * (sum(map(cpu_of, pids)) - before_s) / sum(counts)
    return found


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
        "keyed": keyed,
        "consume": consume,
        "latency": latency,
        "rounds": rounds,
        "requests": requests,
        "transactions": transactions,
        "commits": commits,
        "members": members,
    }
    print(json.dumps(modes[options["mode"]](options)))


if __name__ == "__main__":
    main()
