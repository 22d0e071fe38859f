"""A producer that has nothing to do with the load, in a process of its own.

For each line of input it prints the longest time that a record has taken since the line before.
"""

import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count

from confluent_kafka import KafkaError, Message, Producer

TOPIC = "unrelated"
PARTITIONS = 30
PER_SECOND = 200
PATIENCE_S = 120.0


@contextmanager
def writing(bootstrap: str) -> Iterator[Callable[[], float]]:
    """Run the producer. The function returns the longest wait in seconds since its last call."""
    command = [sys.executable, "-m", __name__, bootstrap]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
    ) as child:

        def longest_wait_s() -> float:
            assert child.stdin is not None and child.stdout is not None
            child.stdin.write(b"\n")
            if not (line := child.stdout.readline()):
                raise SystemExit("the unrelated producer has failed")
            return float(line)

        try:
            yield longest_wait_s
        finally:
            child.kill()


def _write_until_asked(producer: Producer) -> float:
    waits_s: list[float] = []

    def delivered(error: KafkaError | None, message: Message) -> None:
        latency_s = message.latency()
        if error is not None or latency_s is None:
            raise SystemExit(f"a record was not acknowledged: {error}")
        waits_s.append(latency_s)

    began = time.monotonic()
    for number in count(1):
        producer.produce(TOPIC, bytes(200), partition=number % PARTITIONS, on_delivery=delivered)
        producer.poll(0)
        pause_s = max(0.0, began + number / PER_SECOND - time.monotonic())
        if number >= PARTITIONS and select.select([sys.stdin], [], [], pause_s)[0]:
            break
    if producer.flush(PATIENCE_S):
        raise SystemExit(f"records were not acknowledged within {PATIENCE_S:g} s")
    return max(waits_s)


def main() -> None:
    """Write to the brokers of the first argument until the input ends."""
    producer = Producer(
        {"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "log_level": 0}
    )
    while True:
        longest_s = _write_until_asked(producer)
        if not sys.stdin.readline():
            return
        sys.stdout.write(f"{longest_s}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
