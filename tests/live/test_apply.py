"""`quorate dev` and a container's entry point take the file of `quorate apply`."""

import json
import os
import subprocess
from contextlib import contextmanager
from urllib.request import Request, urlopen

import pytest

from raftlog import free_ports, launcher
from tests.kits.clients.registry_client import ORDER, PLACE
from tests.kits.live.command import command
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.live, pytest.mark.guard]

JSON = {"Content-Type": "application/json"}
FILE = """
[topics.orders]
partitions = 3
replication_factor = 3
[queues.mails]
[schemas.orders-value]
file = "order.avsc"
references.Place = "place"
[schemas.place]
file = "place.avsc"
"""


@pytest.fixture
def file(tmp_path):
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    (tmp_path / "place.avsc").write_text(json.dumps(PLACE))
    (tmp_path / "topics.toml").write_text(FILE)
    return tmp_path / "topics.toml"


@contextmanager
def started(*words, **options):
    with subprocess.Popen(launcher.quorate(*words), **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def test_dev_is_ready_with_the_file_and_schemas_are_checked_before_any_change(file):
    words = ("dev", "-n1", "-p0", "--unsafe-no-fsync", "-ojson", f"--apply={file}")
    with started(*words, stdout=subprocess.PIPE) as dev:
        ready = json.loads(dev.stdout.readline())

        def apply():
            options = ("-ojson", "--timeout=60", f"--registry={ready['schema_registry']}")
            return command(ready["bootstrap"], "apply", str(file), "--max-replicas=1", *options)

        assert json.loads(apply().out) == []
        file.with_name("place.avsc").write_text(json.dumps(PLACE).replace('"int"', '"string"'))
        file.write_text(FILE + 'compatibility = "none"')
        refused = apply()
        assert (
            refused.code == 1
            and "schemas.orders-value: the schema is not compatible" in refused.err
        )
        file.write_text(FILE.replace("file =", 'compatibility = "none"\nfile ='))
        assert [(row["name"], row["change"]) for row in json.loads(apply().out)] == [
            *(("place", "set"), ("place", "register")),
            *(("orders-value", "set"), ("orders-value", "register")),
        ]
        file.write_text('[schemas.pinned]\nfile = "place.avsc"\ncompatibility = "BACKWARD"')
        assert [row["change"] for row in json.loads(apply().out)] == ["set", "register"]

        file.write_text('[schemas.place]\nfile = "place.avsc"')
        file.with_name("place.avsc").write_text(json.dumps(PLACE))
        reverted = apply()
        assert reverted.code == 0 and "the latest version of place stays 2" in reverted.err

        mode = Request(f"{ready['schema_registry']}/mode/last", b'{"mode": "READONLY"}', JSON)
        mode.method = "PUT"
        urlopen(mode, timeout=60).close()
        file.write_text('[schemas.first]\nfile = "place.avsc"\n[schemas.last]\nfile = "place.avsc"')
        refused = apply()
        assert (refused.code, refused.out) == (1, "") and "mode READONLY" in refused.err


def test_a_container_is_ready_only_when_the_file_is_applied(file, tmp_path):
    kafka, peer, admin = (f"127.0.0.1:{port}" for port in free_ports.pick(3))
    file.write_text(FILE + '[rooms.later]\ntarget = "lacking"')
    variables = {
        "TMPDIR": str(tmp_path),
        "QUORATE_APPLY": str(file),
        "QUORATE_FOUND_IF_EMPTY": "true",
        "QUORATE_LOG_DIRS": str(tmp_path / "data"),
        "QUORATE_LISTENERS": f"PLAINTEXT://{kafka}",
        "QUORATE_PEER_LISTENER": peer,
        "QUORATE_ADMIN_LISTENER": admin,
    }

    def reasons():
        options = {"env": os.environ | variables, "stdout": subprocess.PIPE}
        with started("container", "ready", "-ojson", **options) as check:
            return json.load(check.stdout)["reasons"]

    with started("container", "start", env=os.environ | variables):
        wait_for(lambda: "rooms.later: no such topic" in str(reasons()), 120, "the reason")
        assert command(kafka, "topic", "create", "lacking").code == 0
        wait_for(lambda: not reasons(), 120, "readiness")
        assert command(kafka, "topic", "describe", "orders", "mails", "later").code == 0
        assert json.loads(command(kafka, "schema", "check-topic", "-ojson").out)["subjects"] == 2
