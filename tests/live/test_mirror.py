"""`quorate mirror` between two running clusters."""

import json
import subprocess
import sys

import pytest

from cli.exits import ExitCode
from tests.kits.live.cluster import ROOT
from tests.kits.live.command import COMMAND_S, command
from tests.kits.live.waiting import wait_for
from tests.releases import released_code
from tests.releases.broker import Broker
from tests.releases.write_directories import format_directory

TOPIC = "mirrored"
REMINDED = "mirrored-later"


def ask(broker, line, stdin=b"", code=ExitCode.OK):
    result = command(str(broker.address), *line.split(), stdin=stdin)
    assert result.code == code, result
    return result


def mirror_once(old, new, code, log):
    """Kill the mirror of the packages in `code` after its first round."""
    run = f"-m cli.main mirror run --from {old.address} -b {new.address}".split()
    with (
        log.open("w") as out,
        subprocess.Popen([sys.executable, *run], cwd=code, stdout=out) as mirror,
    ):
        try:
            wait_for(log.read_text, COMMAND_S, "the first round")
        finally:
            mirror.kill()


@pytest.mark.guard
def test_a_mirror_of_release_0_3_goes_on_and_a_group_continues_after_the_promotion(
    common_cluster, common_quorate, cluster, quorate, tmp_path
):
    source = "--from", common_cluster.bootstrap
    consume = "consume", TOPIC, "--group", TOPIC, "--until-end"
    run = [sys.executable, "-m", "cli.main", "mirror", "run", *source, "-b", cluster.bootstrap]
    run += ["--topic", "*mirrored*", "--exclude", "_schemas"]

    def copied():
        rows = json.loads(quorate("mirror", "status", *source, "-o", "json").out)
        return [(row["end"], row["lag"]) for row in rows if row["topic"] == TOPIC]

    common_quorate.succeeds("topic", "create", TOPIC, "-p", "1", "-r", "3")
    common_quorate.succeeds("produce", TOPIC, stdin=b"a\nb\n")
    assert common_quorate.succeeds(*consume) == "a\nb\n"
    common_quorate.succeeds("topic", "create", REMINDED, "-p", "1", "-r", "3")
    common_quorate.succeeds("delay", "create", REMINDED)
    for value, delay in (b"arrived", "1ms"), (b"waits", "12h"):
        common_quorate.succeeds("produce", REMINDED, "--delay", delay, stdin=value)
    assert common_quorate.succeeds("consume", REMINDED, "--max-messages", "1") == "arrived\n"
    for end, code in (3, released_code("857b1237", tmp_path / "release")), (4, ROOT):
        with subprocess.Popen(run, cwd=code, stdout=subprocess.DEVNULL) as mirror:
            try:
                common_quorate.succeeds("produce", TOPIC, stdin=b"%d\n" % end)
                wait_for(lambda end=end: copied() == [(end, 0)], COMMAND_S, "the copy")
                if end == 4:
                    assert quorate("produce", TOPIC, stdin=b"early\n").code == ExitCode.FAILED
                    assert quorate("mirror", "promote").code == ExitCode.USAGE
                    promote = "mirror", "promote", "--redeliver", "--topic", "*mirrored*"
                    assert "open" in quorate.succeeds(*promote, *source)
                    assert mirror.wait(COMMAND_S) == ExitCode.OK
            finally:
                mirror.kill()
    quorate.succeeds("produce", TOPIC, stdin=b"new\n")
    assert quorate.succeeds(*consume) == "3\n4\nnew\n"
    # The release made an ordinary topic of the delay topic. With a state, --redeliver repeats
    # nothing.
    quorate.succeeds("produce", REMINDED, "--delay", "1ms", stdin=b"new")
    assert quorate.succeeds("consume", REMINDED, "--max-messages", "2") == "arrived\nnew\n"
    assert "waits" in quorate.succeeds("delay", "list", REMINDED)


@pytest.mark.guard
def test_a_delay_topic_in_a_source_of_release_0_3_is_redelivered_on_request(tmp_path):
    old = Broker(tmp_path / "old", 8, released_code("857b1237", tmp_path / "release"))
    new = Broker(tmp_path / "new", 9)
    source = f"--from {old.address}"

    for broker in (old, new):
        format_directory(broker, broker)
    with old.running(), new.running():
        ask(old, "topic create t -p 1")
        ask(old, "delay create t")
        ask(old, "produce t --delay 0s", b"arrived")
        ask(old, "produce t --delay 12h", b"waits")
        ask(old, "consume t --max-messages 1")
        mirror_once(old, new, ROOT, tmp_path / "mirror.log")
        refused = ask(new, f"mirror promote {source} --dry-run", code=ExitCode.FAILED)
        assert "1 record(s) wait" in refused.err
        done = ask(new, f"mirror promote {source} --redeliver", code=ExitCode.DIFFERS)
        assert "twice" in done.err
        assert ask(new, "consume t --max-messages 2").out == "arrived\narrived\n"
        assert "waits" in ask(new, "delay list t").out


@pytest.mark.guard
@pytest.mark.parametrize("release", ["857b1237", "0a0a19cc"])
def test_a_half_done_mirror_of_a_release_is_continued_and_spares_what_is_promoted(
    release, tmp_path
):
    old, new = Broker(tmp_path / "old", 9), Broker(tmp_path / "new", 9)
    promote = f"mirror promote --from {old.address}"

    def principals():
        return {word for word in ("shop", "revoked", "late") if word in ask(new, "acl list").out}

    for broker in (old, new):
        format_directory(broker, broker)
    with old.running(), new.running():
        ask(old, "topic create clicks -p 1")
        ask(old, "topic create orders -p 1")
        ask(old, "delay create orders")
        ask(old, "produce orders --delay 0s", b"arrived")
        ask(old, "produce orders --delay 12h", b"waits")
        assert ask(old, "consume orders --group shop --max-messages 1").out == "arrived\n"
        ask(old, "acl create shop --consume orders --group shop")
        ask(old, "acl create revoked --produce clicks")
        mirror_once(old, new, released_code(release, tmp_path / "release"), tmp_path / "first.log")
        assert principals() == {"shop", "revoked"}

        ask(old, "produce orders --delay 0s", b"meanwhile")
        ask(old, "consume orders --max-messages 2")
        ask(old, "acl create late --produce clicks")
        ask(new, "topic alter orders --config retention.ms=-1")
        assert "retention.ms stays -1" in ask(new, f"{promote} --exclude clicks").err
        ask(new, "produce orders --delay 0s", b"new")
        assert ask(new, "consume orders --group shop --max-messages 2").out == "meanwhile\nnew\n"
        assert "waits" in ask(new, "delay list orders").out

        for principal in ("shop", "revoked"):
            ask(old, f"acl delete {principal}")
        ask(old, "topic alter clicks --config retention.ms=9000000000")
        assert "topic orders is promoted" in ask(new, promote).err
        assert principals() == {"shop", "late"}
        assert "9000000000" in ask(new, "config describe --topic clicks retention.ms").out
