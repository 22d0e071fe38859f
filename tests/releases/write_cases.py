"""Records what one release left behind in a special case, such as after a fault that it had.

    python -m tests.releases.write_cases NAME...

A new release needs none of these. They run on today's libraries only as long as their release does.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from partitions.protocol.wire import ApiKey
from partitions.protocol.wire.apikeys import OWN_SOFTWARE
from tests.kits.broker.producer_tables import with_one_table
from tests.kits.broker.recovery import write_to
from tests.kits.broker.storage import PATH
from tests.kits.live.waiting import wait_for
from tests.releases import ROOT, check_out, last_release, pack
from tests.releases.broker import PATIENCE_S
from tests.releases.clients import send
from tests.releases.write_copies import a_year_ago, described, formatted

REFUSED_START = """
import pathlib, sys
from partitions.records import Record, build_batch
from partitions.testing.cluster import SimCluster
from raftlog.wal import references

assert pathlib.Path.cwd() in pathlib.Path(references.__file__).resolve().parents
cluster = SimCluster(1, 1, settings={"wal.reference.min.bytes": "1024"})
cluster.start()
client, broker, disk = cluster.client(), cluster.brokers[1], cluster.brokers[1].disk
cluster.run(client.create_topic("t", 1, 1))
for _ in range(int(sys.argv[2])):
    batch = build_batch([Record(value=bytes(3000))], base_timestamp=cluster.reactor.wall_ms())
    cluster.run(client.produce("t", 0, bytes(batch)))
    cluster.reactor.run_until(cluster.reactor.now_us() + 100_000)
broker.kill()
disk.rename("partitions", "away")
disk.open("partitions", create=True)
try:
    broker.start()
    sys.exit("it has started")
except OSError:
    disk.rename("away", "partitions")

def save(at):
    target = pathlib.Path(sys.argv[1], at)
    target.mkdir()
    for name in disk.listdir(at):
        try:
            (target / name).write_bytes(disk.open(at + name).pread(1 << 30, 0))
        except IsADirectoryError:
            save(at + name + "/")

save("")
"""
ROLLBACK = """
import json, os, sys
import partitions
from partitions.storage import LogConfig, PartitionLog, decode_manifest
from raftlog.disk import OsFileSystem
from raftlog.storage import Checkpoint
from raftlog.types import LogPosition

assert partitions.__file__.startswith(os.getcwd())
root, path, position, detail = json.loads(sys.argv[1])
checkpoint = Checkpoint(LogPosition(*position), bytes.fromhex(detail))
log = PartitionLog.open(OsFileSystem(root), path, LogConfig(), checkpoint, position[0])
found = [sorted(log.producers.written().items())]
log.truncate(position[0] - 1)
found.append(sorted(log.producers.written().items()))
log.apply_trim(4, log.last().index)
log.sync_job()()
with open(f"{root}/{path}/log.snapshot", "rb") as file:
    found.append(sorted(decode_manifest(file.read(), "").states.producers.items()))
print(json.dumps(found))
"""
INTERRUPTIONS = [
    ("skipped", 1, 5, 10),
    ("repeated", 1, 5, 10),
    ("repeated", 3, 5, 10),
    ("skipped", 1, 4, 900_000),
    ("repeated", 1, 3, 900_000),
]
"""The arguments of `interrupted_member.py`."""


def python(code: Path, *arguments: Any) -> str:
    """Run Python with the packages in `code`; its standard output."""
    command = [sys.executable, *map(str, arguments)]
    return subprocess.check_output(command, cwd=code, text=True, timeout=300)


def interrupted_backup(root: Path, code: Path) -> dict[str, Any]:
    """A backup in format version 1, whose second cycle was killed before its end. "refused" is the
    object by which a later release has made this one refuse a copy of the backup."""
    source, url = formatted(root / "source", last_release(root.with_name("last"))), root / "backup"
    with source.running(a_year_ago()):
        old = source.using(code)
        source.run("topic create t -p 1 -r 1")
        send(source, "t", b"a")
        first = json.loads(old.run(f"backup create {url} -o json").stdout)
        send(source, "t", b"b")
        old.run(f"backup create {url}")
        max(url.glob("points/*")).unlink()

        continued = shutil.copytree(url, root.with_name("continued"))
        source.run(f"backup create {continued}")
        files = sorted(continued.rglob("*"))
        for command in ("create", "prune --keep=1"):
            assert "use a later release" in old.run(f"backup {command} {continued}", code=1).stderr
        assert sorted(continued.rglob("*")) == files
    marker = max(continued.glob("points/*.json.gz"))
    return {
        "time": source.now_s(),
        "first": {"time": first["time"], "bytes": first["bytes"]},
        "refused": [marker.name, marker.read_bytes().hex()],
    }


def waiting_records(root: Path, code: Path) -> dict[str, Any]:
    """A delay topic has delivered, refused and cancelled one record each. The others wait for half
    an hour, and are enough for a file of the index."""
    broker, count = formatted(root / "broker", code, 8), 9000
    waiting = "\n".join(["cancelled", *map(str, range(count))])
    with broker.running(a_year_ago()):
        commands = broker.using(last_release(root.with_name("last")))
        commands.run("topic create t -p1 -c cleanup.policy=compact")
        commands.run("delay create t")
        broker.run("produce t --delay 0s", "without a key")  # Later commands would not send it.
        commands.run("produce t --delay 0s --key k", "delivered")
        commands.run("produce t --delay 30m --key k", waiting)
        commands.run("delay cancel t --offset 2")
        wanted = {"waiting": count, "refused": 1}.items()
        wait_for(lambda: wanted <= described(commands, "t").items(), PATIENCE_S, "the deliveries")
        wait_for(lambda: list(broker.data.rglob("*.due")), PATIENCE_S, "a file of the index")
        commands.run("config set --topic t cleanup.policy=delete")
    return {"time": broker.now_s(), "waiting": count}


def old_source(root: Path, code: Path) -> dict[str, Any]:
    """A cluster with a half delivered delay topic, and the APIs that its broker lists for us."""
    source = formatted(root / "source", code, 8)
    with source.running(a_year_ago()):
        source.run("topic create t -p 1")
        source.run("delay create t")
        send(source, "delay.t", b"arrived", b"0s")
        send(source, "delay.t", b"waits", b"12h")
        source.run("consume t --max-messages 1")
        own = {"client_software_name": OWN_SOFTWARE, "client_software_version": "1"}
        apis = source.ask(ApiKey.API_VERSIONS, 3, lambda m: m.ApiVersionsRequest(**own))["api_keys"]
    versions = [[each["api_key"], each["min_version"], each["max_version"]] for each in apis]
    return {"time": source.now_s(), "versions": versions}


def interrupted_writes(root: Path, code: Path) -> dict[str, Any]:
    """The first member's directory after each of the INTERRUPTIONS."""
    program = ROOT / "tests/releases/interrupted_member.py"
    for arguments in INTERRUPTIONS:
        name = "-".join(map(str, arguments))
        folder = root.with_name(name)
        folder.mkdir()
        done = subprocess.run(
            [sys.executable, "-P", program, folder, *map(str, arguments)],
            env={**os.environ, "PYTHONPATH": str(code)},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert len(done.stdout.split()) == arguments[2], done.stderr
        (folder / "0").rename(root / name)
    return {}


def refused_start(root: Path, code: Path) -> dict[str, Any]:
    """A killed broker could not reach its partitions, and flagged them as lost before it ended."""
    python(code, "-c", REFUSED_START, root / "left", 10)
    return {"records": 10}


def segments_without_tables(root: Path, code: Path) -> dict[str, Any]:
    """A log that today's code has written. "producers" has what the release found after it had
    opened a copy, after it had truncated it, and after it had trimmed it."""
    model = with_one_table()
    write_to(model.disk, root / "given")
    left = write_to(model.disk, root.with_name("left"))
    position, detail = model.checkpoint.position, model.checkpoint.detail
    printed = python(code, "-c", ROLLBACK, json.dumps([str(left), PATH, position, detail.hex()]))
    return {"checkpoint": [position, detail.hex()], "producers": json.loads(printed)}


CASES: dict[str, tuple[str, Callable[[Path, Path], dict[str, Any]]]] = {
    "interrupted-backup": ("857b1237", interrupted_backup),
    "waiting-records": ("857b1237", waiting_records),
    "old-source": ("857b1237", old_source),
    "refused-start": ("857b1237", refused_start),
    "segments-without-tables": ("b8ee0338", segments_without_tables),
    "interrupted-writes": ("3227806d", interrupted_writes),
}


def main(*names: str) -> None:
    for name in names:
        commit, write = CASES[name]
        with tempfile.TemporaryDirectory() as scratch:
            code, root = check_out(commit, Path(scratch, "code")), Path(scratch, "written")
            root.mkdir()
            pack(name, root, write(root, code), "cases")


if __name__ == "__main__":
    main(*sys.argv[1:])
