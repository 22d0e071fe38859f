"""Tiered storage from end to end: broker processes, with a folder and with an S3 server."""

import json
import shutil
import signal
from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from cli.dev.plan import toml
from metadata.cluster.feature_levels import TIERED_STORAGE
from metadata.cluster.settings.loading import environment_name
from tests.kits import s3_server
from tests.kits.live.cluster import running
from tests.kits.live.command import command
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command
from tests.releases.broker import SETTINGS, Broker
from tests.releases.write_directories import format_directory

pytestmark = [pytest.mark.live, pytest.mark.guard, pytest.mark.usefixtures("short_sessions")]

RECORDS = 3000
LINES = "".join(f"{number:01000d}\n" for number in range(RECORDS))
PATIENCE_S = 90.0


@pytest.fixture(params=["file", "s3"])
def store(request, tmp_path, monkeypatch):
    """The URL, and a function that gives the objects."""
    folder = tmp_path / "bucket"
    folder.mkdir()

    def files() -> dict[str, bytes]:
        while True:
            with suppress(FileNotFoundError):  # Brokers may be deleting objects.
                return {str(p.relative_to(folder)): p.read_bytes() for p in folder.glob("*/*/*/*")}

    with s3_server.serving() as server:
        settings = server.settings() | {"remote.log.manager.task.interval.ms": "250"}
        with monkeypatch.context() as patched:
            for name, value in settings.items():
                patched.setenv(environment_name(name), value)
            if request.param == "file":
                yield f"file://{folder}", files
            else:
                yield f"s3://{s3_server.BUCKET}", server.objects.copy


def tiers(quorate: Command) -> dict[str, Any]:
    return json.loads(quorate.succeeds("topic", "describe", "old", "-o", "json"))[0]["tiers"] or {}


def is_only_remote(quorate: Command) -> bool:
    found = tiers(quorate)
    return found.get("local_start") == found.get("remote_end") == RECORDS


def test_records_outlive_their_leader_and_their_cluster(store, tmp_path):
    url, objects = store
    set_url = "config", "set", "--cluster"
    with running(tmp_path / "lost") as cluster:
        quorate = Command(cluster)
        refused = quorate(*set_url, f"remote.log.storage.url={url}-missing")
        assert refused.code == 1
        assert "does not exist" in refused.err or "there is no folder" in refused.err
        quorate.succeeds(*set_url, f"remote.log.storage.url={url}")
        own = "remote.storage.enable=true", "segment.bytes=1MB", "local.retention.ms=1s"
        quorate.succeeds("topic", "create", "old", *[f"-c{each}" for each in own])
        quorate.succeeds("produce", "old", stdin=LINES.encode())
        wait_for(partial(is_only_remote, quorate), PATIENCE_S, "the uploads")
        (row,) = json.loads(quorate.succeeds("topic", "describe", "old", "-o", "json"))
        cluster.kill(row["leader"])
        assert quorate.succeeds("consume", "old", "--until-end") == LINES
        told = quorate.succeeds("config", "list", "--broker", str(row["leader"] % 3 + 1))
        told += "".join(each.log.read_text() for each in cluster.brokers.values())
        assert "remote.log.storage.secret.key" in told
        assert s3_server.SECRET_KEY not in told and s3_server.ACCESS_KEY not in told
        cluster.kill_all()
    shutil.rmtree(tmp_path / "lost")
    source = objects()

    with running(tmp_path / "new", nodes=1) as cluster:
        quorate = Command(cluster)
        quorate.succeeds(*set_url, f"remote.log.storage.url={url}")
        (row,) = json.loads(quorate.succeeds("topic", "restore", "old", "-o", "json"))
        assert (row["first_offset"], row["next_offset"], row["state"]) == (0, RECORDS, "restored")
        quorate.succeeds("produce", "old", stdin=b"new\n")
        assert quorate.succeeds("consume", "old", "--until-end") == LINES + "new\n"
        quorate.succeeds("topic", "delete", "old")

        def copies() -> list[str]:
            return [key for key in objects() if key not in source and key.count("/") > 2]

        wait_for(lambda: not copies(), PATIENCE_S, "the removal of the copies")
    assert source.items() <= objects().items()


def test_a_staging_clone_serves_clients_and_leaves_the_objects_of_production(tmp_path):
    production, staging = (Broker(tmp_path / name, 1) for name in ("production", "staging"))
    bucket = production.bucket
    bucket.mkdir()
    for each in (production, staging):
        each.settings |= SETTINGS[TIERED_STORAGE] | {"remote.log.storage.url": f"file://{bucket}"}
    staging.settings["remote.log.storage.request.timeout.ms"] = 100  # It would remove after 2 s.
    format_directory(production, production)

    def ask(broker: Broker, line: str, stdin: str = "", code: int = 0) -> str:
        result = command(str(broker.address), *line.split(), stdin=stdin.encode())
        assert result.code == code, result
        return result.out + (result.err if code else "")

    def is_uploaded(end: int) -> bool:
        (row,) = json.loads(ask(production, "topic describe old -o json"))
        return (row["tiers"] or {}).get("local_start") == end

    def newest_token() -> int:
        return max(int(path.name.split("-")[1]) for path in bucket.glob("*/owner/0*"))

    with production.running() as process:
        own = "-cremote.storage.enable=true -csegment.bytes=1MB -clocal.retention.ms=1s"
        ask(production, f"topic create old -r 1 {own}")
        ask(production, "produce old", LINES)
        wait_for(partial(is_uploaded, RECORDS), PATIENCE_S, "the uploads")
        process.send_signal(signal.SIGSTOP)
        try:
            shutil.copytree(production.data, staging.data)
        finally:
            process.send_signal(signal.SIGCONT)
        segments = set(bucket.rglob("*.log"))
        config = tmp_path / "staging.toml"
        config.write_text(toml({name: str(value) for name, value in staging.settings.items()}))
        step = "--restored-as", "staging", "--force-unclean-recovery"
        staging.quorate("cluster", "recover", "--config", config, *step)

        with staging.running():
            ask(staging, "produce old", "staging\n")
            assert ask(staging, "consume old --until-end") == LINES + "staging\n"
            ask(staging, "topic alter old -cretention.ms=1s")
            ask(staging, "topic trim old --everything")
            said = ask(staging, "topic resume old --discard", code=1)
            assert "does not own its objects" in said
            assert "the owner seems to be running" in ask(staging, "cluster take-over", code=1)
            ask(staging, "topic delete old")
            number = newest_token()
            wait_for(lambda: newest_token() > number + 20, PATIENCE_S, "twenty more tokens")
        assert segments == set(bucket.rglob("*.log")) and not list(bucket.rglob("keep-*"))

        ask(production, "produce old", "production\n")
        wait_for(partial(is_uploaded, RECORDS + 1), PATIENCE_S, "the next upload")
        assert ask(production, "consume old --until-end") == LINES + "production\n"
        ask(production, "topic delete old")
        wait_for(lambda: not list(bucket.rglob("*.log")), PATIENCE_S, "the removal")
