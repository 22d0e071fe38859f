"""Tiered storage and a backup of Kafka in SeaweedFS, a real S3 server; tiered storage in Azurite.

The servers listen on loopback only, without telemetry, and the brokers get fixed credentials.
"""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import patch

from confluent_kafka import Producer

from jepsen.systems import kafka_jars as jars
from jepsen.systems.kafka import KafkaSystem
from metadata.cluster.settings.loading import environment_name
from raftlog import free_ports, launcher
from tests.interop import azurite
from tests.interop.results import FAILED, PASSED, Result, contained
from tests.interop.tools import CONFIGS, CONSUMER, TOPICS
from tests.kits.live.cluster import running
from tests.kits.live.command import command
from tests.kits.live.waiting import wait_for
from tests.kits.programs import conda
from tests.kits.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, without_cloud_variables

PREFIX = "tiered:"
PATIENCE_S = 120.0
RECORDS = 2600
"""Of 10 kB: two closed segments, each of two parts."""
URL = "remote.log.storage.url"
OWN = ("remote.storage.enable=true", "segment.bytes=10000000", "local.retention.bytes=1")
_PORTS = ("master.port", "volume.port", "filer.port", "s3.port")


def install() -> None:
    jars.install()
    conda.program("seaweedfs", "weed")
    azurite.install()


@contextmanager
def seaweed(directory: Path) -> Iterator[str]:
    """The endpoint of a server with one bucket."""
    weed = str(conda.program("seaweedfs", "weed"))
    names = [*_PORTS, *[f"{name}.grpc" for name in _PORTS]]
    ports = dict(zip(names, free_ports.pick(len(names)), strict=True))
    key = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
    user = {"name": "brokers", "credentials": [key], "actions": ["Read", "Write", "List"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [user]}))
    flags = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=."]
    flags += ["-s3", "-s3.config=s3.json", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0"]
    flags += ["-master.volumeSizeLimitMB=64", "-volume.max=32"]
    flags += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
    flags += [f"-{name}={port}" for name, port in ports.items()]
    shell = [weed, "shell", f"-master=127.0.0.1:{ports['master.port']}.{ports['master.port.grpc']}"]

    def has_bucket() -> bool:
        script = f"s3.bucket.create -name {BUCKET}\ns3.bucket.list\n"
        done = subprocess.run(
            shell, input=script, capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )
        return f" {BUCKET}\tsize:" in done.stdout

    def has_volume() -> bool:
        """A new master holds back writes for some seconds, while it waits for volume servers."""
        with closing(HTTPConnection("127.0.0.1", ports["master.port"], PATIENCE_S)) as master:
            master.request("GET", f"/vol/grow?collection={BUCKET}&count=2")
            return master.getresponse().status == HTTPStatus.OK

    with (
        (directory / "weed.log").open("wb") as log,
        subprocess.Popen([weed, "server", *flags], cwd=directory, stdout=log, stderr=log) as server,
    ):
        try:
            wait_for(lambda: "S3 API Server" in Path(log.name).read_text(), PATIENCE_S, "SeaweedFS")
            wait_for(has_bucket, PATIENCE_S, "the bucket")
            wait_for(has_volume, PATIENCE_S, "a volume")
            yield f"http://127.0.0.1:{ports['s3.port']}"
        finally:
            server.kill()
            for name in _PORTS:  # no flag moves these sockets
                part, port = name.partition(".")[0], ports[f"{name}.grpc"]
                Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock").unlink(missing_ok=True)


@contextmanager
def cluster_of(
    directory: Path, endpoint: str, secret: str, nodes: int, access: str = ACCESS_KEY
) -> Iterator[str]:
    """The bootstrap address."""
    settings = {"endpoint": endpoint, "access.key": access, "secret.key": secret}
    variables = {environment_name(f"remote.log.storage.{k}"): v for k, v in settings.items()}
    variables[environment_name("remote.log.manager.task.interval.ms")] = "500"
    with patch.dict(os.environ, variables), running(directory, nodes=nodes) as cluster:
        yield cluster.bootstrap


def run() -> Iterator[tuple[str, list[Result]]]:
    """Its rows of the table."""
    with (
        without_cloud_variables(),
        tempfile.TemporaryDirectory(prefix="quorate-interop-") as name,
    ):
        yield from contained(f"{PREFIX} SeaweedFS", _rows_in_s3(Path(name)))
        with azurite.serving(Path(name), BUCKET) as endpoint:
            yield from _judged(_steps_in_azure(Path(name), endpoint), azurite.KEY)


def _rows_in_s3(directory: Path) -> Iterator[tuple[str, list[Result]]]:
    with seaweed(directory) as endpoint:
        yield from contained(f"{PREFIX} S3", _judged(_steps(directory, endpoint), SECRET_KEY))
        backup = _judged(_steps_of_a_backup(directory, endpoint), SECRET_KEY)
        yield from contained(f"{PREFIX} backup", backup)


def _judged(steps: Iterator[tuple[str, str, str]], key: str) -> Iterator[tuple[str, list[Result]]]:
    for what, output, pattern in steps:
        passed = re.search(pattern, output) is not None and key not in output
        yield f"{PREFIX} {what}", [Result(PASSED if passed else FAILED, output)]


def _tool(bootstrap: str, tool: str, arguments: str) -> str:
    return jars.run(tool, ["--bootstrap-server", bootstrap, *arguments.split()]).output


def _quorate(bootstrap: str, line: str, stdin: str = "") -> str:
    done = command(bootstrap, *line.split(), stdin=stdin.encode())
    return done.out + done.err


def _set_url(bootstrap: str, bucket: str) -> str:
    owner = "--entity-type brokers --entity-default"
    return _tool(bootstrap, CONFIGS, f"--alter {owner} --add-config {URL}=s3://{bucket}/a/b")


def _consumed(bootstrap: str, count: int) -> str:
    """Says whether the console consumer prints the first `count` records."""
    options = f"--partition 0 --offset earliest --max-messages {count} --timeout-ms 60000"
    output = _tool(bootstrap, CONSUMER, f"--topic old {options}")
    found = re.findall(r"^([0-9]+)-x{9990}$", output, re.MULTILINE)
    return "all in order" if count and found == list(map(str, range(count))) else output[-1000:]


def _lines(count: int) -> str:
    return "".join(f"{number}-{'x' * 9990}\n" for number in range(count))


def _filled(bootstrap: str) -> int:
    """Write the records; returns the end of those that are only in the store."""
    _quorate(bootstrap, "produce old", _lines(RECORDS))

    def uploaded() -> int:
        tiers = json.loads(_quorate(bootstrap, "topic describe old -o json"))[0]["tiers"] or {}
        is_done = tiers.get("remote_segments") == 2 and tiers["local_start"] == tiers["remote_end"]
        return tiers["remote_end"] if is_done else 0

    return wait_for(uploaded, PATIENCE_S, "the uploads")


def _steps(directory: Path, endpoint: str) -> Iterator[tuple[str, str, str]]:
    """The name of each row, what was printed, and the pattern that it must have."""
    with cluster_of(directory / "wrong", endpoint, "another", 1) as at:
        yield "a wrong key is refused", _set_url(at, BUCKET), "the secret key is wrong"
    with cluster_of(directory / "first", endpoint, SECRET_KEY, 3) as at:
        yield "a missing bucket is refused", _set_url(at, "missing"), "cannot be used: broker"
        yield "kafka-configs sets the URL", _set_url(at, BUCKET), "Completed updating"
        options = "".join(f" --config {each}" for each in OWN)
        yield "kafka-topics", _tool(at, TOPICS, f"--create --topic old{options}"), "Created topic"
        end = _filled(at)
        for time, offset in (("earliest", 0), ("earliest-local", end), ("latest-tiered", end - 1)):
            said = _tool(at, "GetOffsetShell", f"--topic old --time {time}")
            yield f"kafka-get-offsets, {time}", said, rf"(?m)^old:0:{offset}$"
        yield "the console consumer reads both tiers", _consumed(at, RECORDS), "^all in order$"
        off = "--alter --topic old --add-config remote.storage.enable=false"
        yield (
            "kafka-configs keeps the data",
            _tool(at, CONFIGS, off),
            "without deleting remote data",
        )
    with cluster_of(directory / "second", endpoint, SECRET_KEY, 1) as at:
        _quorate(at, f"config set --cluster {URL}=s3://{BUCKET}/a/b")
        yield "a new cluster restores", _quorate(at, "topic restore old"), rf" 0 +{end} .* restored"
        yield "the console consumer reads that", _consumed(at, end), "^all in order$"


def _steps_of_a_backup(directory: Path, endpoint: str) -> Iterator[tuple[str, str, str]]:
    """Apache Kafka is backed up into S3, and restored as quorate."""

    def backup(line: str, secret: str = SECRET_KEY) -> str:
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret}
        where = [f"s3://{BUCKET}/backups/kafka", "--endpoint", endpoint]
        arguments = launcher.quorate("backup", *line.split(), *where)
        done = subprocess.run(
            arguments,
            check=False,
            env=os.environ | keys,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
        )
        return f"{done.stdout}{done.stderr}exit code {done.returncode}"

    def contents(at: str) -> list[str]:
        return sorted(_quorate(at, "consume old --until-end -o json").splitlines())

    (directory / "kafka").mkdir()
    kafka = KafkaSystem(directory / "kafka", nodes=(1,))
    try:
        kafka.start()
        at = kafka.bootstrap()
        _quorate(at, "topic create old --partitions 1 -r 1 -c retention.ms=-1")
        _quorate(at, "produce old", _lines(RECORDS))
        _quorate(at, "topic trim old --before 7")
        _quorate(at, "consume old --group readers --count 100")
        create = f"create -b {at}"
        yield "a backup with a wrong key", backup(create, "another"), "the secret key is wrong"
        yield "a backup of Kafka", backup(create), r"(?s)offsets: +2593\n.*exit code 0"
        _abort_one(at)
        backup(create)
        yield "a backup without news", backup(create), r"(?s)bytes: +0\n.*exit code 0"
        before = contents(at)
    finally:
        kafka.stop()
    yield "a backup is pruned", backup("prune --keep 1"), r"removed points: +2\n"
    yield "a backup is verified", backup("verify"), r"problems: +0\nexit code 0"
    with running(directory / "restored", nodes=1) as cluster:
        at = cluster.bootstrap
        yield "Kafka's backup is restored", backup(f"restore -b {at}"), "exit code 0"
        yield "its records are the same", str(contents(at) == before and len(before)), "^2595$"
        read = _quorate(at, "consume old --group readers --count 1 --format %o")
        yield "its group goes on", read, "^107"


def _abort_one(bootstrap: str) -> None:
    """An aborted record and a committed one."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "backup"})
    producer.init_transactions(PATIENCE_S)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("old", end.__name__)
        producer.flush(PATIENCE_S)
        end(PATIENCE_S)


def _steps_in_azure(directory: Path, endpoint: str) -> Iterator[tuple[str, str, str]]:
    """The same with quorate's commands."""
    with cluster_of(directory / "azure", endpoint, azurite.KEY, 2, azurite.ACCOUNT) as at:

        def consumed(topic: str, count: int) -> str:
            output = _quorate(at, f"consume {topic} --until-end")
            return (
                "all in order" if output == f"{_lines(count)}{count} records\n" else output[-1000:]
            )

        set_url = f"config set --cluster {URL}=az://"
        yield "Azure, a missing container", _quorate(at, f"{set_url}missing"), "does not exist"
        _quorate(at, f"{set_url}{BUCKET}/a/b")
        _quorate(at, "topic create old" + "".join(f" -c {each}" for each in OWN))
        end = _filled(at)
        yield "Azure, both tiers are read", consumed("old", RECORDS), "^all in order$"
        _quorate(at, "topic restore old --as new")
        _quorate(at, "topic delete old")

        def left() -> str:
            listed = _quorate(at, "topic restore --list -o json")
            names = [row["topic"] for row in json.loads(listed)]
            return str(names) if len(names) < 2 else ""

        yield "Azure, a deleted topic goes", wait_for(left, PATIENCE_S, "the removal"), "'new'"
        yield "Azure, its restored copy is read", consumed("new", end), "^all in order$"
