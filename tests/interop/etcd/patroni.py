"""Two PostgreSQL servers under Patroni, which keeps its state in the store."""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Final

from jepsen.systems.kafka_jars import MissingTool
from jepsen.systems.processes import Processes
from tests.interop.etcd import environment
from tests.interop.etcd.environment import PYTHON
from tests.interop.etcd.servers import Servers, tools

SCOPE = "orders"
STORE_USER, PASSWORD = "patroni", "one-for-the-store"
USER = "postgres"
"""Neither Patroni nor PostgreSQL runs as root. Debian's package creates this user."""
AS_USER: Final = (
    ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--")
    if os.geteuid() == 0
    else ()
)
PATRONI: Final = (*AS_USER, PYTHON, "-P", "-m", "patroni")
PATRONICTL: Final = (*AS_USER, str(Path(PYTHON).with_name("patronictl")))
TTL_S = 20
"""So long after the last sign of a leader, another one takes over. Patroni allows no less."""
SETTINGS: Final = {
    "ttl": TTL_S,
    "loop_wait": 2,
    "retry_timeout": 5,
    "synchronous_mode": True,
    "postgresql": {"use_pg_rewind": True},
}
TRUSTED: Final = [
    "local all all trust",
    "host all all 127.0.0.1/32 trust",
    "host replication all 127.0.0.1/32 trust",
]
ASK_S = 5.0


def programs() -> Path:
    """The directory of PostgreSQL's server. Raises MissingTool."""
    debian = Path("/usr/lib/postgresql").glob("*/bin/postgres")
    newest = max(debian, key=lambda path: int(path.parts[-3]), default=None)
    found = newest or shutil.which("postgres")
    if not found:
        raise MissingTool("there is no PostgreSQL server: apt-get install postgresql")
    return Path(found).parent


def install() -> None:
    """Raises MissingTool if PostgreSQL or Patroni cannot be run."""
    programs()
    environment.install()
    done = subprocess.run([*PATRONI, "--version"], capture_output=True, text=True, check=False)
    if done.returncode:
        raise MissingTool(f"{' '.join(PATRONI)} fails: {done.stderr.strip()[-500:]}")


def secure(servers: Servers) -> None:
    """Enable authentication, with a user who only has Patroni's keys."""
    for command in (
        "user add root:root",
        f"user add {STORE_USER}:{PASSWORD}",
        f"role add {STORE_USER}",
        f"role grant-permission {STORE_USER} readwrite --prefix /service/",
        f"user grant-role {STORE_USER} {STORE_USER}",
        "auth enable",
    ):
        arguments = [tools() / "etcdctl", "--endpoints", servers.endpoints[0], *command.split()]
        subprocess.run(arguments, capture_output=True, check=True)
    servers.root_password = "root"


class Patroni(Processes):
    """Each node is a process of Patroni, which starts PostgreSQL. `clients` are PostgreSQL's ports,
    and `peers` those of Patroni's own API."""

    def __init__(self, directory: Path, endpoints: Sequence[str]) -> None:
        super().__init__(directory, nodes=(1, 2))
        self._endpoints = endpoints
        if AS_USER:
            shutil.chown(directory, USER, USER)

    @cached_property
    def addresses(self) -> Mapping[str, str]:
        """How libpq finds the server that accepts writes."""
        return {
            "host": ",".join(self.links.address(node) for node in self.nodes),
            "port": ",".join(str(self.clients[node]) for node in self.nodes),
            "target_session_attrs": "read-write",
        }

    def command(self, node: int) -> list[str]:
        return [*PATRONI, str(self._write_settings(node))]

    def _write_settings(self, node: int) -> Path:
        local = {"listen": self.for_peers(node), "connect_address": self.for_peers(node)}
        postgresql = {
            "listen": self.for_clients(node),
            "connect_address": self.for_clients(node),
            "data_dir": str(self._data(node)),
            "bin_dir": str(programs()),
            "pgpass": str(self.directory / f"{node}.pgpass"),
            "authentication": {"superuser": {"username": USER}, "replication": {"username": USER}},
            "parameters": {"unix_socket_directories": str(self.directory)},
            "pg_hba": TRUSTED,
        }
        settings = {
            "scope": SCOPE,
            "name": str(node),
            "restapi": local,
            "etcd3": {"hosts": list(self._endpoints), "username": STORE_USER, "password": PASSWORD},
            "bootstrap": {"dcs": SETTINGS, "initdb": ["data-checksums", {"encoding": "UTF8"}]},
            "postgresql": postgresql,
        }
        path = self.directory / f"{node}.yml"
        path.write_text(json.dumps(settings))
        return path

    def _data(self, node: int) -> Path:
        return self.directory / f"data-{node}"

    def kill(self, node: int) -> None:
        """Kill Patroni and its PostgreSQL, as if their machine was gone."""
        super().kill(node)
        server = self._server(node)
        if server is not None:
            with suppress(ProcessLookupError):
                os.kill(server, signal.SIGKILL)

    def _server(self, node: int) -> int | None:
        """PostgreSQL's process. The file that names it remains when it is killed."""
        data = self._data(node)
        try:
            pid = int((data / "postmaster.pid").read_text().split()[0])
            return pid if Path(f"/proc/{pid}/cwd").samefile(data) else None
        except OSError, IndexError:
            return None

    @property
    def pids(self) -> tuple[int, ...]:
        """Those of PostgreSQL by the groups that Patroni starts them in."""
        servers = (self._server(node) for node in self.nodes)
        return (*super().pids, *(os.getpgid(pid) for pid in servers if pid is not None))

    def adopt(self) -> None:
        """Let PostgreSQL end with this process, too, even if it is killed."""
        self._reaper.keep(self.pids)

    def roles(self) -> dict[str, int]:
        """The nodes that work, by their roles: `leader` and `sync_standby` if all is well."""
        for node in self.running():
            members = self._ask(node, "cluster").get("members", ())
            if members:
                works = (each for each in members if each["state"] in ("running", "streaming"))
                return {each["role"]: int(each["name"]) for each in works}
        return {}

    def saw_store(self) -> float:
        """When the last of them has heard from the store, in seconds since the epoch."""
        answers = (self._ask(node, "patroni") for node in self.nodes)
        return min(float(each.get("dcs_last_seen", 0.0)) for each in answers)

    def _ask(self, node: int, what: str) -> Any:
        connection = HTTPConnection(self.links.address(node), self.peers[node], timeout=ASK_S)
        try:
            connection.request("GET", f"/{what}")
            return json.load(connection.getresponse())
        except OSError, HTTPException, ValueError:
            return {}
        finally:
            connection.close()

    def switch_over(self) -> str:
        """Let the other one lead, and return what is printed."""
        leader = self.roles()["leader"]
        arguments = ["--leader", str(leader), "--candidate", str(3 - leader), "--force"]
        done = subprocess.run(
            [*PATRONICTL, "-c", self.directory / "1.yml", "switchover", SCOPE, *arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=self.directory,
            text=True,
            check=False,
        )
        return done.stdout
