"""A container's users follow its variables from one start to the next."""

import os
import subprocess
from contextlib import contextmanager

import pytest

from raftlog import free_ports, launcher
from tests.kits.cli.runner import quorate
from tests.kits.live.waiting import wait_for

__all__ = ["quorate"]
pytestmark = pytest.mark.live

MECHANISMS = ("PLAIN", "SCRAM-SHA-512")


def test_a_removed_user_is_out_and_a_changed_password_holds(quorate, tmp_path):
    kafka, peer, admin = (f"127.0.0.1:{port}" for port in free_ports.pick(3))
    variables = {
        "QUORATE_FOUND_IF_EMPTY": "true",
        "QUORATE_LOG_DIRS": str(tmp_path / "data"),
        "QUORATE_LISTENERS": f"SASL_PLAINTEXT://{kafka}",
        "QUORATE_PEER_LISTENER": peer,
        "QUORATE_ADMIN_LISTENER": admin,
        "QUORATE_SUPER_USERS": "User:admin",
        "QUORATE_FIRST_USER": "admin",
    }

    @contextmanager
    def started(first, **users):
        own = {
            "QUORATE_FIRST_PASSWORD": first,
            "KAFKA_CLIENT_USERS": ",".join(users),
            "KAFKA_CLIENT_PASSWORDS": ",".join(users.values()),
        }
        log = tmp_path / f"{first}.log"
        with log.open("w") as file:
            line = launcher.quorate("container", "start")
            process = subprocess.Popen(line, env=os.environ | variables | own, stdout=file)
        try:
            wait_for(lambda: "serving clients" in log.read_text(), 120, "the broker's start")
            yield log
        finally:
            process.kill()
            process.wait(60)

    def run(line, user="admin", password="one", mechanism=MECHANISMS[1], stdin=b""):
        login = {"sasl.username": user, "sasl.password": password, "sasl.mechanism": mechanism}
        options = [f"-X{name}={value}" for name, value in login.items()]
        options.append("-Xsecurity.protocol=SASL_PLAINTEXT")
        return quorate(*line.split(), "-b", kafka, *options, stdin=stdin)

    def admitted(*logins):
        return [
            f"{login} {each}"
            for login in logins
            for each in MECHANISMS
            if run("topic list", *login.split(":"), each).code == 0
        ]

    with started("one", ann="old", bob="b", cy="c", dan="d") as log:
        assert run("user passwd cy", stdin=b"own\n").code == run("user delete dan").code == 0
        assert "KAFKA_CLIENT_USERS" not in log.read_text()
    with started("two", ann="new", cy="c", dan="d", eve="e") as log:
        assert admitted("bob:b", "ann:old", "cy:c", "dan:d", "admin:two") == []
        assert len(admitted("ann:new", "cy:own", "eve:e")) == 3 * len(MECHANISMS)
        assert run("user list").code == 0
        assert "`quorate user`: cy, dan" in log.read_text()
