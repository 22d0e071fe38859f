"""`quorate mirror` between two running clusters."""

import json
import subprocess
import sys
from contextlib import contextmanager

import pytest

from cli.exits import ExitCode
from tests.kits.live.command import COMMAND_S
from tests.kits.live.waiting import wait_for
from tests.kits.soak import guards
from tests.releases import RELEASES, ROOT, unpack
from tests.releases.broker import Broker
from tests.releases.write_copies import LEVEL, formatted, mirror_once

pytestmark = pytest.mark.live

TOPIC = "mirrored"
REMINDED = "mirrored-later"
RECORDED = ["857b1237", "0a0a19cc", *(each.commit for each in RELEASES if each.level >= 12)]
"""The releases whose mirrors `tests.releases.write_copies` has recorded."""
LISTING_ONLY = """
import os
os.environ["QUORATE_COMPILED"] = "0"
from partitions.broker.api import VERSIONS
from partitions.broker.api.discovery.api_versions import VersionRange
VERSIONS.__init__([VersionRange(*each) for each in {versions}])
"""
"""Makes a broker list the APIs of another release, so that clients use no others."""


@pytest.mark.guard
def test_a_killed_mirror_goes_on_and_a_group_continues_after_the_promotion(
    common_cluster, common_quorate, cluster, quorate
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
    for end in (3, 4):
        with subprocess.Popen(run, cwd=ROOT, stdout=subprocess.DEVNULL) as mirror:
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
    # With a state, --redeliver repeats nothing.
    quorate.succeeds("produce", REMINDED, "--delay", "1ms", stdin=b"new")
    assert quorate.succeeds("consume", REMINDED, "--max-messages", "2") == "arrived\nnew\n"
    assert "waits" in quorate.succeeds("delay", "list", REMINDED)


@pytest.mark.guard
def test_a_delay_topic_in_a_source_of_release_0_3_is_redelivered_on_request(tmp_path):
    written = unpack("old-source", tmp_path, "cases")
    old, new = Broker(tmp_path / "source", 8), formatted(tmp_path / "target", ROOT)
    old.prelude = LISTING_ONLY.format(versions=written["versions"])
    promote = f"mirror promote --from {old.address}"

    with old.running(written["time"]), new.running(old.now_s()):
        mirror_once(old, new)
        assert "1 record(s) wait" in new.run(f"{promote} --dry-run", code=ExitCode.FAILED).stderr
        assert "twice" in new.run(f"{promote} --redeliver", code=ExitCode.DIFFERS).stderr
        assert new.run("consume t --max-messages 2").stdout == "arrived\narrived\n"
        assert "waits" in new.run("delay list t").stdout


@contextmanager
def half_mirrored(commit, directory):
    """The running source and target, as the mirror of a release has left them."""
    written = unpack(commit, directory, "mirrors")
    old, new = (Broker(directory / name, LEVEL) for name in ("source", "target"))
    with old.running(written["time"]), new.running(old.now_s()):
        yield old, new


@pytest.mark.parametrize("commit", guards(1, [RECORDED[0], RECORDED[-1]]))
def test_a_mirror_of_a_release_goes_on_and_a_group_continues_after_the_promotion(commit, tmp_path):
    def copied():
        rows = json.loads(new.run(f"mirror status {source} -o json", code=None).stdout)
        return [(row["end"], row["lag"]) for row in rows if row["topic"] == "clicks"]

    with half_mirrored(commit, tmp_path) as (old, new):
        source = f"--from {old.address}"
        with new.in_background(f"mirror run {source}", tmp_path / "mirror.log") as mirror:
            old.run("produce clicks", "3")
            wait_for(lambda: copied() == [(3, 0)], COMMAND_S, "the copy")
            new.run("produce clicks", "early", code=ExitCode.FAILED)
            assert "open" in new.run(f"mirror promote --redeliver {source}").stdout
            assert mirror.wait(COMMAND_S) == ExitCode.OK
        new.run("produce clicks", "new")
        assert new.run("consume clicks --group readers --until-end").stdout == "2\n3\nnew\n"
        # Release 0.3 made an ordinary topic of the delay topic. With a state, --redeliver repeats
        # nothing.
        new.run("produce orders --delay 1ms", "new")
        assert new.run("consume orders --max-messages 2").stdout == "arrived\nnew\n"
        assert "waits" in new.run("delay list orders").stdout


@pytest.mark.guard
@pytest.mark.parametrize("commit", RECORDED)
def test_a_half_done_mirror_of_a_release_is_continued_and_spares_what_is_promoted(commit, tmp_path):
    def principals():
        listed = new.run("acl list").stdout
        return {word for word in ("shop", "revoked", "late") if word in listed}

    with half_mirrored(commit, tmp_path) as (old, new):
        promote = f"mirror promote --from {old.address}"
        assert principals() == {"shop", "revoked"}

        old.run("produce orders --delay 0s", "meanwhile")
        old.run("consume orders --max-messages 2")
        old.run("acl create late --produce clicks")
        new.run("topic alter orders --config retention.ms=-1")
        assert "retention.ms stays -1" in new.run(f"{promote} --exclude clicks").stderr
        new.run("produce orders --delay 0s", "new")
        assert new.run("consume orders --group shop --max-messages 2").stdout == "meanwhile\nnew\n"
        assert "waits" in new.run("delay list orders").stdout

        for principal in ("shop", "revoked"):
            old.run(f"acl delete {principal}")
        old.run("topic alter clicks --config retention.ms=9000000000")
        assert "topic orders is promoted" in new.run(promote).stderr
        assert principals() == {"shop", "late"}
        assert "9000000000" in new.run("config describe --topic clicks retention.ms").stdout
