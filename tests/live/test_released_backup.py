"""A backup that release 857b1237 has begun is continued, and that release then leaves it alone."""

from __future__ import annotations

import copy
import json

import pytest
from confluent_kafka import Producer

from tests.releases import released_code
from tests.releases.broker import Broker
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
