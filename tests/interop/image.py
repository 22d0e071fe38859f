"""The image, built by podman, as the three brokers of `packaging/compose/three.yaml`."""

import json
import secrets
import sys
import traceback

from tests.interop.results import ERRORS, FAILED, PASSED, Result
from tests.kits.live.waiting import wait_for
from tests.kits.programs import podman as engine
from tests.kits.programs.containers import PACKAGING, PATIENCE_S

PREFIX = "image: "
IMAGE = "localhost/quorate"
PROJECT = "quorate-three"
BROKERS = ("broker1", "broker2", "broker3")
CONSOLE = "127.0.0.1:8080"
GET = """
import sys
from urllib.request import ProxyHandler, build_opener
print(build_opener(ProxyHandler({})).open(sys.argv[1]).read())
"""
install = engine.require


class Three:
    """Each public method without arguments is a step, which needs those before it."""

    def __init__(self, podman: engine.Podman) -> None:
        self._podman = podman
        self._written: list[str] = []
        podman.environment["QUORATE_PEER_SECRET"] = secrets.token_hex(16)

    def build(self):
        self._podman.build(IMAGE, self._podman.base())
        version = self._podman.run("podman", "run", "--rm", "--network=none", IMAGE, "--version")
        assert "[compiled]" in version, version

    def bootstrap(self):
        self._compose("up", "-d", "--no-build")
        for name in BROKERS:
            self._wait_for_log(name, "quorate container bootstrap")
        assert not self._passes_health_check("broker1")
        assert self._inside("broker1", "id", "-u") == "1000\n"
        assert " ro," in self._inside("broker1", "grep", " / ", "/proc/mounts")
        self._inside("broker1", "quorate", "container", "bootstrap")
        assert self._wait_until_healthy("broker1")["voters"] == [1, 2, 3]
        assert all(map(self._passes_health_check, BROKERS))

    def take_records(self):
        self._inside("broker1", "quorate", "topic", "create", "words", "--partitions", "6")
        self._produce()
        self._check_records()

    def serve_console(self):
        self._podman.run(
            *("podman", "run", "--detach", "--read-only", f"--network={PROJECT}_default"),
            *(f"--publish={CONSOLE}:8080", "--no-healthcheck", "--name=console", IMAGE, "console"),
            *("-b", "broker1:19092", "--listen", "0.0.0.0:8080"),
            *("--unsafe-no-tls", "--unsafe-no-authentication"),
        )
        get = (sys.executable, "-c", GET, f"http://{CONSOLE}/topics")
        wait_for(lambda: "words" in self._podman.attempt(*get).stdout, PATIENCE_S, "the console")
        self._podman.run("podman", "rm", "--force", "console")

    def heal(self):
        """The second loss leaves a majority only if the first broker has got everything back."""
        for name in ("broker3", "broker1"):
            self._podman.run("podman", "rm", "--force", "--time=0", self._container(name))
            self._podman.run("podman", "volume", "rm", f"{PROJECT}_data{name[-1]}")
            self._produce()
            self._compose("up", "-d", "--no-build", name)
            wait_for(lambda name=name: self._passes_health_check(name), PATIENCE_S, name)
            assert self._wait_until_healthy(name)["voters"] == [1, 2, 3]
        self._podman.run("podman", "kill", self._container("broker2"))
        self._produce()
        self._check_records()

    def logs(self) -> str:
        found = (
            self._podman.attempt("podman", "logs", "--tail=3", self._container(n)) for n in BROKERS
        )
        return "".join(done.stdout + done.stderr for done in found)

    def _compose(self, *words):
        self._podman.run(
            "podman-compose", "-p", PROJECT, "-f", PACKAGING / "compose/three.yaml", *words
        )

    def _container(self, name):
        return f"{PROJECT}_{name}_1"

    def _inside(self, name, *command):
        return self._podman.run("podman", "exec", self._container(name), *command)

    def _passes_health_check(self, name):
        """Without systemd, podman does not run it by itself."""
        done = self._podman.attempt("podman", "healthcheck", "run", self._container(name))
        return done.returncode == 0

    def _wait_for_log(self, name, text):
        def is_logged():
            done = self._podman.attempt("podman", "logs", self._container(name))
            return done.returncode == 0 and text in done.stdout + done.stderr

        wait_for(is_logged, PATIENCE_S, f"{text!r} in the log of {name}")

    def _wait_until_healthy(self, name):
        status = ("podman", "exec", self._container(name), "quorate", "cluster", "status", "-ojson")
        done = wait_for(
            lambda: (found := self._podman.attempt(*status)).returncode == 0 and found,
            PATIENCE_S,
            "a healthy cluster",
        )
        return json.loads(done.stdout)

    def _client(self, *words, stdin=""):
        """A command of this checkout, at the ports that are published in podman's namespace."""
        at = ("-b", "localhost:9092,localhost:9093,localhost:9094", "--profile", "none")
        return self._podman.run(sys.executable, "-m", "cli.main", *words, *at, stdin=stdin)

    def _produce(self):
        lines = [f"{len(self._written) + number}\n" for number in range(1000)]
        self._client("produce", "words", stdin="".join(lines))
        self._written += lines

    def _check_records(self):
        read = self._client("consume", "words", "--until-end").splitlines(keepends=True)
        assert sorted(read, key=int) == self._written, f"{len(read)} of {len(self._written)}"


ROWS = {
    f"{PREFIX}podman builds it": Three.build,
    f"{PREFIX}three.yaml is bootstrapped": Three.bootstrap,
    f"{PREFIX}it takes records": Three.take_records,
    f"{PREFIX}it serves the console": Three.serve_console,
    f"{PREFIX}lost containers and volumes heal": Three.heal,
}


def run():
    """After a step that has failed, the others are not begun."""
    with engine.open_podman() as podman:
        three, result = Three(podman), Result(PASSED, "")
        for name, step in ROWS.items():
            if result.state == FAILED:
                result = Result(FAILED, "not begun")
            else:
                try:
                    step(three)
                except ERRORS:
                    result = Result(FAILED, three.logs() + traceback.format_exc())
            yield name, [result]
