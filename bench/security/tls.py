"""What TLS costs: the same brokers and the same client, with and without it in turn."""

import os
import socket
import ssl
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from bench.cluster import client, cpu_of, pss_mib, topic_on
from bench.frames import frame
from bench.rounds import Figures, in_turn
from bench.security.listener import HOST, Secured
from bench.table import say
from partitions.protocol import wire

ROUNDS = 5
SECONDS = 2.0
PARTITIONS = 6
CONNECTIONS = 1000


def bench_tls() -> None:
    """Medians of several rounds in turn, and the time for a thousand connections."""
    say("machine", cores=os.process_cpu_count(), load_before=os.getloadavg()[0])
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        cluster = Secured(Path(directory))
        try:
            cluster.start()
            _compare(cluster)
            _connect(cluster)
        finally:
            cluster.stop()


def _compare(cluster: Secured) -> None:
    sides = {"plain": {"bootstrap": cluster.bootstrap()}, "tls": cluster.secure.client()}

    def measure(side: str, number: int) -> Figures:
        topic = f"{side}-{number}"
        topic_on(cluster.bootstrap(), topic, PARTITIONS)
        given = {**sides[side], "topic": topic, "partitions": PARTITIONS, "size": 100}
        made = client(mode="produce", seconds=SECONDS, **given)
        late = client(mode="latency", seconds=SECONDS, **given)
        return {
            "per_second, produce 100 B": made["per_second"],
            "client_cores": made["client_cores"],
            "p50_us, one in flight": late["p50_us"],
            "p99_us": late["p99_us"],
        }

    for name, medians in in_turn(sides, measure, ROUNDS).items():
        plain, secure = map(float, medians.values())
        say(name, plain=plain, tls=secure, ratio=secure / plain)


def _connect(cluster: Secured) -> None:
    """Connections one after the other, each with an answered request: new ones, then some that
    resume the session of the first."""
    context = ssl.create_default_context(cafile=str(cluster.secure.trusted))
    question = frame(wire.metadata.MetadataRequest(topics=[]), 1)
    (first, *_), address, session = cluster.pids, (HOST, cluster.secure.ports[1]), None
    for name in ("connections", "connections, resumed"):
        memory, cpu = pss_mib(first), cpu_of(first)
        with ExitStack() as stack:
            begin = time.perf_counter()
            for _ in range(CONNECTIONS):
                plain = stack.enter_context(socket.create_connection(address))
                wrapped = context.wrap_socket(plain, server_hostname=HOST, session=session)
                sock = stack.enter_context(wrapped)
                sock.sendall(question)
                assert sock.recv(4), "closed"
            took = time.perf_counter() - begin
            session, resumed = sock.session, sock.session_reused
            say(
                name,
                count=CONNECTIONS,
                seconds=took,
                broker_cpu_seconds=cpu_of(first) - cpu,
                kib_each=1024 * (pss_mib(first) - memory) / CONNECTIONS,
                resumed=resumed,
            )
