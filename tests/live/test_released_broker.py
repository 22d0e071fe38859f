"""What a broker of an earlier release has left waiting is delivered after the upgrade."""

import json
import time

import pytest

from cli.exits import ExitCode
from tests.kits.live.command import command
from tests.kits.live.waiting import wait_for
from tests.releases import released_code
from tests.releases.broker import PATIENCE_S, ROOT, Broker
from tests.releases.write_directories import format_directory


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
        ask("config set --topic t cleanup.policy=delete")
    broker.code = ROOT
    with broker.running():
        wait_for(lambda: has(waiting=0, refused=1), PATIENCE_S, "the deliveries")
        assert "no key" in ask("delay list t --refused")
        ask("cluster upgrade")
        ask("delay retry t --all")
        arrived = ask("consume t --until-end").splitlines()
        assert arrived == ["delivered", *waiting, "without a key"]
