"""A near producer beside devices that upload slowly, on one broker of quorate and of Kafka."""

import os
import resource
import socket
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from math import ceil
from pathlib import Path
from random import Random

import click
from confluent_kafka import Message, Producer

from bench import frames
from bench.cluster import led_topic_on, pss_mib, running
from bench.kafka import HEAP
from bench.table import say
from jepsen.clients.client import Unsuitable
from jepsen.systems.kafka import KafkaSystem
from partitions.clients.kafka import TopicPartition, records
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch

SIDES = ("quorate", "quorate-2GiB", "kafka")
UPLOAD_BYTES, PIECE_BYTES, PIECE_S = 950_000, 12_500, 0.25
"""A device sends 400 kbit/s."""
RECORD_BYTES, RECORDS, RECORD_S = 200_000, 150, 0.2
ADDRESSES, START_S, PATIENCE_S, WARM_UP_S = 6, 8.0, 180.0, 30.0
VERSION = 7


class Crowd:
    """Devices that begin within START_S, and send one request after the other until `close`."""

    def __init__(self, bootstrap: str, devices: int) -> None:
        self._to, self._stop = frames.address(bootstrap), threading.Event()
        now_ms = int(time.time() * 1000)
        batch = bytes(build_batch([Record(value=os.urandom(UPLOAD_BYTES))], base_timestamp=now_ms))
        with closing(frames.client_of(self._to)) as client:
            request = records.produce_request(client, TopicPartition("far", 0), batch, None)
        self._frame = frames.frame(request, VERSION)
        self.served_s: dict[int, float] = {}
        """How long each device has needed for its first acknowledged request."""
        self.cut: set[int] = set()
        self._sockets = [
            socket.create_connection(self._to, PATIENCE_S, (f"127.0.0.{1 + n % ADDRESSES}", 0))
            for n in range(devices)
        ]
        self._threads = [threading.Thread(target=self._run, args=(n,)) for n in range(devices)]
        for thread in self._threads:
            thread.start()

    def _run(self, number: int) -> None:
        self._stop.wait(Random(number).random() * START_S)
        began = time.monotonic()
        with suppress(OSError), self._sockets[number] as sock, sock.makefile("rb") as responses:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 32 * 1024)
            while True:
                for at in range(0, len(self._frame), PIECE_BYTES):
                    sock.sendall(self._frame[at : at + PIECE_BYTES])
                    time.sleep(PIECE_S)
                if not (answer := responses.read(int.from_bytes(responses.read(4), "big"))):
                    break
                _, body = wire.decode_response(wire.produce.ProduceResponse, VERSION, answer)
                if not body.responses[0].partition_responses[0].error_code:
                    self.served_s.setdefault(number, time.monotonic() - began)
        self.cut.add(number)

    def close(self) -> None:
        self._stop.set()
        for sock in self._sockets:
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
        for thread in self._threads:
            thread.join()


def _produce(bootstrap: str, count: int, apart_s: float) -> list[float]:
    """Write over a new connection, and return the acknowledged records' latencies in ms."""
    producer, value = (
        Producer({"bootstrap.servers": bootstrap, "linger.ms": 0}),
        os.urandom(RECORD_BYTES),
    )
    producer.list_topics("near", timeout=30)
    latencies: list[float] = []

    def delivered(error: object, record: Message) -> None:
        if error is None:
            latencies.append(1000 * (record.latency() or 0))

    for number in range(count):
        due = time.monotonic() + apart_s
        producer.produce("near", value, on_delivery=delivered)
        if not number:
            producer.flush(PATIENCE_S)
        while (left_s := due - time.monotonic()) > 0:
            producer.poll(left_s)
    producer.flush(2)
    return latencies


def _measure(side: str, bootstrap: str, pid: int, devices: int) -> None:
    end = time.monotonic() + PATIENCE_S
    with closing(Crowd(bootstrap, devices)) as crowd:
        time.sleep(START_S if devices else 0)
        first, *later = _produce(bootstrap, 1 + RECORDS, RECORD_S)
        memory = pss_mib(pid)
        while len(crowd.served_s) < devices and time.monotonic() < end:
            time.sleep(1)
            memory = max(memory, pss_mib(pid))
        shares = (
            {f"p{n}_ms": sorted(later)[ceil(len(later) * n / 100) - 1] for n in (50, 99)}
            if later
            else {}
        )
        say(
            f"{side}, {devices} devices",
            in_time=f"{len(later)}/{RECORDS}",
            first_ms=first,
            **shares,
            served=len(crowd.served_s),
            slowest_s=max([0.0, *crowd.served_s.values()]),
            cut=len(crowd.cut),
            pss_mib=memory,
        )


@contextmanager
def _broker(side: str) -> Iterator[tuple[str, int]]:
    """Start one broker, and yield its address and its process id."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory, ExitStack() as stack:
        if side == "kafka":
            kafka = KafkaSystem(Path(directory), nodes=(1,), heap=HEAP)
            stack.callback(kafka.stop)
            kafka.start()
            yield kafka.bootstrap(), kafka.pids[0]
            return
        before = resource.getrlimit(resource.RLIMIT_DATA)
        if side == "quorate-2GiB":  # the broker inherits it, and treats it as a container's limit
            resource.setrlimit(resource.RLIMIT_DATA, (2 << 30, before[1]))
        try:
            ours = stack.enter_context(running(Path(directory), "--nodes", "1"))
        finally:
            resource.setrlimit(resource.RLIMIT_DATA, before)
        yield ours.bootstrap, ours.pids[0]


def bench_slow_clients(sides: tuple[str, ...] = SIDES) -> None:
    """Measure each side without devices, with 60 and with 500."""
    for side in sides:
        try:
            with _broker(side) as (bootstrap, pid):
                for topic in ("near", "far"):
                    led_topic_on(bootstrap, topic, 1, 1)
                _produce(bootstrap, round(200 * (WARM_UP_S if side == "kafka" else 1)), 1 / 200)
                os.sync()
                for devices in (0, 60, 500):
                    _measure(side, bootstrap, pid, devices)
        except Unsuitable as error:
            say(side, not_measured=str(error))


@click.command(help=__doc__, epilog="Example: python -m bench.slow_clients quorate kafka")
@click.argument("sides", nargs=-1, type=click.Choice(SIDES))
def main(sides: tuple[str, ...]) -> None:
    bench_slow_clients(sides or SIDES)


if __name__ == "__main__":
    main()
