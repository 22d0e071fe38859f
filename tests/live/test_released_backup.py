"""Backups that earlier releases have begun are restored and continued.

`tests.releases.write_copies` and `write_cases` have recorded them, each with its source cluster.
"""

import json

import pytest

from cli.exits import ExitCode
from tests.releases import LAST_OF_LEVEL, RELEASES, ROOT, unpack
from tests.releases.broker import Broker
from tests.releases.clients import send
from tests.releases.write_copies import LEVEL, described, formatted, send_mails

pytestmark = pytest.mark.live


def ask(broker, line, code=ExitCode.OK):
    return json.loads(broker.run(f"{line} -o json", code=code).stdout)


@pytest.mark.guard
def test_a_backup_is_continued_and_marked_so_that_its_release_refuses_it(tmp_path):
    written = unpack("interrupted-backup", tmp_path, "cases")
    broker, url, first = Broker(tmp_path / "source", LEVEL), tmp_path / "backup", written["first"]

    def restored(name, options=""):
        broker.run(f"backup restore {url} --topic t={name} {options}")
        return broker.run(f"consume {name} --until-end").stdout.split()

    def newest_point_of_version_1():
        path = max(url.glob("points/*.json.gz"))
        return [path.name, path.read_bytes().hex()]

    with broker.running(written["time"]):
        assert newest_point_of_version_1() != written["refused"]
        send(broker, "t", b"c")
        assert ask(broker, f"backup create {url}")["bytes"] == first["bytes"]
        assert newest_point_of_version_1() == written["refused"]
        assert restored("first", f"--time {first['time']}") == ["a"]
        assert ask(broker, f"backup prune {url} --keep=1")["points"] == 1
        assert newest_point_of_version_1() == written["refused"]
        broker.run(f"backup verify {url}")
        assert restored("last") == ["a", "b", "c"]


def state(broker, topic):
    """Return the delivered values, and how many records wait."""
    values = broker.run(f"consume {topic} --until-end").stdout.split()
    return values, described(broker, f"delay.{topic}")["waiting"]


def case_of(release):
    level = pytest.mark.guard if release in LAST_OF_LEVEL else pytest.mark.soak
    return pytest.param(release.commit, marks=level)


@pytest.mark.parametrize("commit", [case_of(each) for each in RELEASES if each.level >= 8])
def test_acls_and_a_half_delivered_delay_topic_are_restored_and_continued(tmp_path, commit):
    written, url = unpack(commit, tmp_path, "backups"), tmp_path / "backup"
    source, target = Broker(tmp_path / "source", LEVEL), formatted(tmp_path / "target", ROOT)
    # Release 857b1237 does not save which records are delivered, so none comes twice unasked.
    has_state = commit != "857b1237"

    with source.running(written["time"]), target.running(source.now_s()):
        done = ask(target, f"backup restore {url}", ExitCode.OK if has_state else ExitCode.DIFFERS)
        assert ["--redeliver" in each for each in done["differences"]] == [True] * (not has_state)
        assert ask(target, "acl list") == ask(source, "acl list") != []
        assert state(target, "mails") == (["a"], int(has_state))

        send_mails(source, b"c", b"d")
        made = ask(source, f"backup create {url} --no-store")
        assert (made["faults"], made["bytes"]) == ([], pytest.approx(written["bytes"], rel=0.2))
        assert ask(source, f"backup verify {url}")["points"] == 2
        ask(target, f"backup restore {url} --topic=mails=later --topic=delay.mails=delay.later")
        assert state(target, "later") == (["a", "c"], 2)
