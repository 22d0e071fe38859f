"""Today's commands against brokers of earlier releases."""

from __future__ import annotations

import json
import time

import pytest

from cli.exits import ExitCode
from tests.live.conftest import command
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
def test_a_room_of_857b1237_delivers_what_it_holds_once(tmp_path):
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
        ask("produce t --delay 0s", "without a key")
        ask("produce t --delay 0s --key k", "delivered")
        ask("produce t --delay 30m --key k", "cancelled", *waiting)
        ask("delay cancel t --offset 2")
        wait_for(lambda: has(waiting=len(waiting), refused=1), PATIENCE_S, "the first step")
        wait_for(lambda: list(broker.data.rglob("*.due")), PATIENCE_S, "a file of the index")
        ask("config set --topic t cleanup.policy=delete")
    broker.code = ROOT
    with broker.running():
        wait_for(lambda: has(waiting=0, refused=1), PATIENCE_S, "the deliveries")
        ask("cluster upgrade")
        ask("delay retry t --all")
        arrived = ask("consume t --until-end").splitlines()
        assert arrived == ["delivered", *waiting, "without a key"]
