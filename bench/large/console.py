"""The console's pages with many partitions and groups, and a long search:
`python -m bench.large.console [--partitions N] [--groups N] [--search SIZE]`.

Three brokers without fsync. Each page is asked for once, when nothing of it is cached. The brokers'
processor time includes all else that they do meanwhile.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import click

from bench.cluster import START_S, BenchCluster, cpu_of, free_port_range, running
from bench.table import say
from cli.input.values import Amount
from metadata.input.units import BYTES
from partitions.clients.kafka import Client, TopicPartition, offsets, records, sockets, topics
from partitions.protocol.records import Record, build_batch

PARTITIONS, GROUPS, SEARCH_BYTES = 5000, 1000, 10**9
SUBJECTS = 250
SMALL = 10
"""Partitions of each small topic. They have half of all partitions, and one topic has the rest."""
CACHED_S = 2.2
KEPT_S = 10.2
KEPT = ("/topics/wide/groups", "/groups?sort=-lag")
"""The pages that share the results of their requests, and cache them for longer."""
VALUE = b'{"order": 1234567, "text": "%b"}' % (b"lorem ipsum " * 80)
PER_BATCH = 500
PAGES = (
    *("/", "/topics", "/topics/wide", "/topics/wide/settings", "/topics/wide/records"),
    *("/topics/small-0/records", "/groups", "/groups/wide", "/groups/group-2", "/queues"),
    *("/transactions", "/reassignments", "/consensus", "/topics/wide/groups", "/groups/partly"),
    *("/brokers/1", "/brokers/1/settings", "/schemas", "/schemas/small-0-value"),
    *("/topics?sort=-bytes", "/topics/wide?sort=-bytes", "/groups?sort=-lag"),
)


class Console(NamedTuple):
    """A running console."""

    url: str
    pid: int

    def get(self, path: str) -> bytes:
        """Raises OSError unless the status is 200."""
        with urlopen(self.url + path, timeout=START_S) as response:
            return bytes(response.read())

    def peak_mib(self) -> float:
        """Its largest resident size so far."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024


def bench_console(
    partitions: int = PARTITIONS, groups: int = GROUPS, search_bytes: int = SEARCH_BYTES
) -> None:
    """The search comes first, so that the peak of memory is its own."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        running(Path(directory), "--unsafe-no-fsync") as cluster,
        _registry(cluster) as registry,
        _console(cluster, registry) as console,
    ):
        client = Client(sockets.Sockets("bench"), list(cluster.addresses.values()), timeout_s=90)
        sockets.run(_write_haystack(client, search_bytes))
        for start in ("oldest", "newest"):
            _search(console, start)
        _register(registry)
        sockets.run(_fill(client, partitions, groups))
        client.close()
        click.echo(f"{partitions:,} partitions, {groups:,} groups, {SUBJECTS:,} subjects")
        for path in PAGES:
            _page(cluster, console, path)
        say("console", peak_mib=console.peak_mib())


@contextmanager
def _registry(cluster: BenchCluster) -> Iterator[str]:
    """Yields its URL."""
    command = [sys.executable, "-m", "cli.main", "registry", "serve", "--listen=0"]
    command += [f"--bootstrap={cluster.bootstrap}", "--output=json", "--stop-with-stdin"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())["url"]


def _register(registry: str) -> None:
    """The first subject has two versions, so that its page compares them."""
    for number, size in [*[(number, 20) for number in range(SUBJECTS)], (0, 21)]:
        fields = [{"name": f"field_{n}", "type": "string", "default": ""} for n in range(size)]
        schema = json.dumps({"type": "record", "name": f"Event{number}", "fields": fields})
        request = Request(
            f"{registry}/subjects/small-{number}-value/versions",
            json.dumps({"schema": schema}).encode(),
            {"Content-Type": "application/json"},
        )
        urlopen(request, timeout=START_S).close()


@contextmanager
def _console(cluster: BenchCluster, registry: str) -> Iterator[Console]:
    address = f"127.0.0.1:{free_port_range(1)}"
    command = [sys.executable, "-m", "cli.main", "console", "-b", cluster.bootstrap]
    command += ["--listen", address, "--schema-registry", registry]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            console, deadline = (
                Console(f"http://{address}", process.pid),
                time.monotonic() + START_S,
            )
            while process.poll() is None and time.monotonic() < deadline:
                with suppress(OSError):
                    console.get("/topics")
                    break
                time.sleep(0.1)
            yield console
        finally:
            process.terminate()


async def _write_haystack(client: Client, size: int) -> None:
    await topics.create(client, "haystack", 3, 1)
    batch = build_batch([Record(value=VALUE)] * PER_BATCH, base_timestamp=client.network.wall_ms())
    for number in range(max(1, size // len(batch))):
        await records.produce(client, TopicPartition("haystack", number % 3), bytes(batch))


def _search(console: Console, start: str) -> None:
    """For a text that no record has."""
    query = {"format": "json", "start": start, "q": "needle"}
    began, cpu_s, peaks, offsets_read = time.monotonic(), cpu_of(console.pid), list[float](), 0
    while not peaks or query["cursor"]:
        step = json.loads(console.get(f"/topics/haystack/records?{urlencode(query)}"))
        if step["problems"] or step["records"]:
            raise SystemExit(f"the search has gone wrong: {step}")
        query["cursor"], offsets_read = step["cursor"], step["offsets"]
        peaks.append(console.peak_mib())
    megabytes = offsets_read * len(VALUE) / 1e6
    say(
        f"search, {start} first",
        mb=round(megabytes),
        mb_per_second=megabytes / (time.monotonic() - began),
        cpu_seconds=cpu_of(console.pid) - cpu_s,
        peak_mib_after_first_step=peaks[0],
        peak_mib=peaks[-1],
    )


async def _fill(client: Client, partitions: int, groups: int) -> None:
    """Each partition of `wide` and `small-0` has a record, and each group reads one topic. The
    group `partly` has committed in only one partition of `wide`."""
    small = [f"small-{number}" for number in range(max(1, partitions // 2 // SMALL))]
    sizes = dict.fromkeys(small, SMALL) | {"wide": max(1, partitions - SMALL * len(small))}
    await topics.create(client, "wide", sizes["wide"], 3)
    for error in (await topics.create_all(client, small, SMALL, 3, {}, idempotent=True)).values():
        if error:
            raise error
    places = {name: [TopicPartition(name, n) for n in range(size)] for name, size in sizes.items()}
    for place in (*places["wide"], *places[small[0]]):
        batch = build_batch([Record(value=VALUE)], base_timestamp=client.network.wall_ms())
        await records.produce(client, place, bytes(batch), idempotent=True)
    await offsets.commit(client, "wide", dict.fromkeys(places["wide"], 0))
    await offsets.commit(client, "partly", {places["wide"][0]: 0})
    for number in range(2, groups):
        own = places[small[number % len(small)]]
        await offsets.commit(client, f"group-{number}", dict.fromkeys(own, 0))


def _page(cluster: BenchCluster, console: Console, path: str) -> None:
    time.sleep(KEPT_S if path in KEPT else CACHED_S)
    began, own_s, brokers_s = time.monotonic(), cpu_of(console.pid), sum(cluster.cpu_seconds())
    size = len(console.get(path))
    say(
        path,
        ms=round(1000 * (time.monotonic() - began)),
        console_cpu_ms=round(1000 * (cpu_of(console.pid) - own_s)),
        brokers_cpu_ms=round(1000 * (sum(cluster.cpu_seconds()) - brokers_s)),
        kib=size // 1024,
    )


@click.command(help=__doc__)
@click.option("--partitions", type=click.IntRange(1), default=PARTITIONS)
@click.option("--groups", type=click.IntRange(3), default=GROUPS)
@click.option("--search", "search_bytes", type=Amount(BYTES, 1), default=SEARCH_BYTES)
def main(partitions: int, groups: int, search_bytes: int) -> None:
    """Measure at the given sizes."""
    bench_console(partitions, groups, search_bytes)


if __name__ == "__main__":
    main()
