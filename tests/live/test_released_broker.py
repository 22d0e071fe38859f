"""Today's commands against brokers of earlier releases."""

from __future__ import annotations

import json
import time

import pytest

from cli.exits import ExitCode
from partitions.coordinators.groups.share import state_records
from partitions.records import iter_records, split_batches
from tests.live import cluster as live
from tests.live.conftest import Command, command
from tests.live.waiting import wait_for
from tests.releases import released_code
from tests.releases.broker import PATIENCE_S, ROOT, Broker
from tests.releases.write_directories import format_directory


@pytest.mark.guard
def test_commands_take_the_former_ways_or_say_what_is_lacking(tmp_path):
    broker = Broker(tmp_path / "data", 7, released_code("b1acba00", tmp_path / "former"))
    broker.bucket.mkdir()
    broker.settings["remote.log.storage.url"] = f"file://{broker.bucket}"
    format_directory(broker, broker)

    def ask(line, stdin=b""):
        result = command(str(broker.address), *line.split(), stdin=stdin, QUORATE_OUTPUT="json")
        assert result.code == ExitCode.OK, result
        return json.loads(result.out or "null")

    with broker.running():
        ask("topic create table -c cleanup.policy=compact")
        ask("topic create old -c remote.storage.enable=true -c local.retention.ms=1000")
        for topic in ("table", "old"):
            ask(f"produce {topic} -K :", b"k:1\nk:2\n")
        (replica,) = ask("topic compact table --now")
        assert replica["compacted"] and (replica["dirty_ratio"], replica["error"]) == (0, None)

        def planned():
            is_uploaded = ask("topic describe old")[0]["tiers"]["remote_end"] == 2
            return (
                is_uploaded and ask("topic restore old --as new --dry-run")[0]["next_offset"] == 2
            )

        wait_for(planned, PATIENCE_S, "the upload")
        assert ask("topic restore old --as new")[0]["state"] == "restored"
        refused = command(str(broker.address), "mirror", "run", "--from", str(broker.address))
        assert refused.code == ExitCode.FAILED and "lacks ImportBatches" in refused.err


@pytest.mark.guard
def test_a_delay_topic_of_857b1237_delivers_what_it_holds_once(tmp_path):
    broker = Broker(tmp_path / "data", 8, released_code("857b1237", tmp_path / "former"))
    format_directory(broker, broker)
    waiting = [str(number) for number in range(9000)]

    def ask(line, *lines):
        result = command(str(broker.address), *line.split(), stdin="\n".join(lines).encode())
        assert result.code == ExitCode.OK, result
        return result.out

    def has(**counts):
        return counts.items() <= json.loads(ask("delay describe t -o json"))[0].items()

    with broker.running(now_s=time.time() - 3600):
        ask("topic create t -p1 -c cleanup.policy=compact")
        ask("delay create t")
        (tmp_path / "line").write_text("without a key")  # Today's command would not send it.
        broker.quorate("produce", "t", "--delay", "0s", "--file", tmp_path / "line")
        ask("produce t --delay 0s --key k", "delivered")
        ask("produce t --delay 30m --key k", "cancelled", *waiting)
        ask("delay cancel t --offset 2")
        wait_for(lambda: has(waiting=len(waiting), refused=1), PATIENCE_S, "the first step")
        wait_for(lambda: list(broker.data.rglob("*.due")), PATIENCE_S, "a file of the index")
        assert "no key" in ask("delay list t --refused")
        ask("config set --topic t cleanup.policy=delete")
    broker.code = ROOT
    with broker.running():
        wait_for(lambda: has(waiting=0, refused=1), PATIENCE_S, "the deliveries")
        ask("cluster upgrade")
        ask("delay retry t --all")
        arrived = ask("consume t --until-end").splitlines()
        assert arrived == ["delivered", *waiting, "without a key"]


@pytest.mark.live
@pytest.mark.guard
@pytest.mark.usefixtures("short_sessions")
def test_brokers_are_re_replicated_and_leave_under_a_controller_without_pending_operations(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(live, "ROOT", released_code("857b1237", tmp_path / "former"))
    with live.running(tmp_path / "cluster", nodes=4) as cluster:
        cluster.wait_ready()
        quorate = Command(cluster)

        def replicas_after(words):
            result = quorate(*words.split())
            assert result.code == ExitCode.OK and "takes the steps itself" in result.err, result
            (row,) = json.loads(quorate.succeeds("topic", "describe", "t", "-o", "json"))
            return set(row["replicas"])

        cluster.terminate(3)
        cluster.start(3, {"QUORATE_LOG_SCRUB_INTERVAL_MS": "1000"})  # It runs today's code now.
        cluster.wait_ready()
        quorate.succeeds("topic", "create", "t", "-p", "1", "-r", "3", "-c", "segment.bytes=1024")
        quorate.succeeds("topic", "reassign", "t", "--brokers", "1,2,3")
        for _ in range(2):
            quorate.succeeds("produce", "t", stdin=b"x" * 800)
        (folder,) = cluster.root.glob("data/broker-3/data/partitions/*-t-0")
        wait_for(lambda: len([*folder.glob("*.log")]) > 1, PATIENCE_S, "a closed segment")
        with min(folder.glob("*.log")).open("r+b") as file:
            file.seek(62)
            file.write(b"rot")
        wait_for(lambda: quorate("log", "dirs").code, PATIENCE_S, "the scrub")
        assert replicas_after("broker re-replicate 3") == {1, 2, 3}
        quorate.succeeds("log", "dirs")

        cluster.kill(3)
        first = cluster.brokers[1].kafka
        wait_for(lambda: live.ask(first) == {1, 2, 4}, PATIENCE_S, "the fencing")
        assert replicas_after("broker replace 3 --with 4") == {1, 2, 4}
        quorate.succeeds("topic", "reassign", "t", "--brokers", "1,2")
        assert replicas_after("broker decommission 2") == {1, 4}


@pytest.mark.live
@pytest.mark.soak
@pytest.mark.usefixtures("short_sessions")
def test_leaders_of_0_9_0_go_on_when_their_coordinator_restarts_a_queues_epoch(
    tmp_path, monkeypatch
):
    former = released_code("d95f8d78", tmp_path / "former")
    source = former / "partitions/coordinators/groups/share/state_coordinator.py"
    young, old = "(0, now_ms) if", f"({state_records.EPOCH_RESTART - 12}, now_ms) if"
    source.write_text(source.read_text().replace(young, old))
    monkeypatch.setattr(live, "ROOT", former)
    for setting in ("NUM_PARTITIONS", "REPLICATION_FACTOR"):
        monkeypatch.setenv(f"QUORATE_SHARE_COORDINATOR_STATE_TOPIC_{setting}", "1")
    with live.running(tmp_path / "cluster", nodes=3) as cluster:
        cluster.wait_ready()
        quorate = Command(cluster)

        def state_epochs_after(messages):
            for partition in range(3):
                jobs = [f"{partition}-{number}" for number in messages]
                quorate.succeeds(
                    "produce", "jobs", f"-p{partition}", stdin="\n".join(jobs).encode()
                )
            work = "queue", "work", "jobs", "-b", cluster.bootstrap, "--until-end"
            printed = quorate.succeeds(*work, "--", "sh", "-c", "cat; echo")
            assert {*printed.split()} == {f"{p}-{n}" for p in range(3) for n in messages}
            (log,) = cluster.root.glob("data/*/data/partitions/*__share_group_state-0/*.log")
            records = [
                r for _, batch in split_batches(log.read_bytes()) for r in iter_records(batch)
            ]
            states = dict(state_records.decode(each.key, each.value) for each in records)
            return [each.state_epoch for each in states.values()]

        quorate.succeeds("queue", "create", "jobs", "-p3")
        before = state_epochs_after(range(1))
        (folder,) = cluster.root.glob("data/*/data/partitions/*__share_group_state-0")
        coordinator = int(folder.parents[2].name.removeprefix("broker-"))
        released = {"PYTHONPATH": str(former), "PYTHONSAFEPATH": "1"}
        for code, messages in (None, range(1, 21)), (released, range(21, 24)):
            cluster.terminate(coordinator)
            cluster.start(coordinator, code)
            cluster.wait_ready()
            assert state_epochs_after(messages) == [epoch + 1 for epoch in before]
        assert all(live.exists(each.pid) for each in cluster.brokers.values())
