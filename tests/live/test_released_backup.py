"""Backups that earlier releases have begun are restored and continued."""

import copy
import json
import os
import subprocess

import pytest
from confluent_kafka import Producer

from raftlog import launcher
from tests.kits.live.waiting import wait_for
from tests.releases import released_code
from tests.releases.broker import PATIENCE_S, Broker
from tests.releases.write_directories import format_directory

pytestmark = [pytest.mark.live, pytest.mark.guard]


def test_a_backup_is_continued_and_its_release_refuses_it(tmp_path):
    new, url = Broker(tmp_path / "data", 8), tmp_path / "backup"
    old = copy.copy(new)
    old.code = released_code("857b1237", tmp_path / "former")
    format_directory(new, new)

    def write_and_save(release, value):
        producer.produce("t", value)
        assert producer.flush(60) == 0
        return json.loads(release.quorate("backup", "create", url, "-o", "json"))

    def restored(name, *options):
        new.quorate("backup", "restore", url, "--topic", f"t={name}", *options)
        return new.quorate("consume", name, "--until-end").split()

    with new.running():
        new.quorate("topic", "create", "t", "-p", 1, "-r", 1)
        producer = Producer({"bootstrap.servers": str(new.address)})
        first = write_and_save(old, "a")
        write_and_save(old, "b")
        max(url.glob("points/*")).unlink()  # This round was killed before its end.
        assert write_and_save(new, "c")["bytes"] == first["bytes"]
        files = sorted(url.rglob("*"))
        for command in (["create"], ["prune", "--keep=1"]):
            with pytest.raises(AssertionError, match="use a later release"):
                old.quorate("backup", *command, url)
        assert sorted(url.rglob("*")) == files
        assert restored("first", "--time", first["time"]) == ["a"]
        assert (
            json.loads(new.quorate("backup", "prune", url, "--keep=1", "-o", "json"))["points"] == 1
        )
        new.quorate("backup", "verify", url)
        assert restored("last") == ["a", "b", "c"]


def ask(broker, *words, code=0):
    """Run a command of this release, and return its JSON."""
    command = launcher.quorate(*map(str, words), "-o", "json")
    variables = os.environ | {"QUORATE_BOOTSTRAP": str(broker.address)}
    done = subprocess.run(
        command, env=variables, capture_output=True, text=True, timeout=PATIENCE_S, check=False
    )
    assert done.returncode == code, done.stderr
    return json.loads(done.stdout)


def state(broker, topic, delay_topic):
    """Return the delivered values, and how many records wait."""
    (described,) = ask(broker, "delay", "describe", delay_topic)
    return broker.quorate("consume", topic, "--until-end").split(), described["waiting"]


@pytest.mark.parametrize(
    ("commit", "has_state"),
    [
        ("857b1237", False),
        ("0a0a19cc", True),
        ("b8ee0338", True),
        ("73552e9b", True),
        ("2959248f", True),
        ("d97e24aa", True),
        ("d95f8d78", True),
        ("274debc7", True),
        ("3227806d", True),
        ("eb97fe19", True),
        ("ea8644df", True),
    ],
)
def test_acls_and_a_half_delivered_delay_topic_are_restored_and_continued(
    tmp_path, commit, has_state
):
    source, target = (Broker(tmp_path / name, 9) for name in ("source", "target"))
    old, url = copy.copy(source), tmp_path / "backup"
    old.code = released_code(commit, tmp_path / "former")
    for broker in (source, target):
        format_directory(broker, broker)

    def send(done, waiting, count):
        for value, delay in (done, "0s"), (waiting, "1h"):
            producer.produce("delay.mails", value, headers={"deliver-after": delay})
            # A batch for each record, so that both backups have the same size.
            assert producer.flush(60) == 0
        wait_for(
            lambda: ask(source, "delay", "describe", "mails")[0]["waiting"] == count,
            PATIENCE_S,
            "the delivery",
        )

    with source.running(), target.running():
        source.quorate("topic", "create", "mails", "-p", 1, "-r", 1)
        source.quorate("delay", "create", "mails")
        source.quorate("acl", "create", "shop", "--produce", "mails")
        producer = Producer({"bootstrap.servers": str(source.address)})
        send("a", "b", 1)
        first = json.loads(old.quorate("backup", "create", url, "--no-store", "-o", "json"))

        # Release 857b1237 does not save which records are delivered, so none comes twice unasked.
        done = ask(target, "backup", "restore", url, code=0 if has_state else 7)
        assert ["--redeliver" in each for each in done["differences"]] == [True] * (not has_state)
        assert ask(target, "acl", "list") == ask(source, "acl", "list") != []
        assert state(target, "mails", "delay.mails") == (["a"], int(has_state))

        send("c", "d", 2)
        made = ask(source, "backup", "create", url, "--no-store")
        assert (made["faults"], made["bytes"]) == ([], pytest.approx(first["bytes"], rel=0.2))
        assert ask(source, "backup", "verify", url)["points"] == 2
        names = ["--topic=mails=later", "--topic=delay.mails=delay.later"]
        ask(target, "backup", "restore", url, *names)
        assert state(target, "later", "delay.later") == (["a", "c"], 2)
