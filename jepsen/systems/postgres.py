"""The adapter for a single PostgreSQL server, at any of its isolation levels."""

import secrets
import shlex
import signal
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from typing import ClassVar, Final

from jepsen.clients.client import Client, Failed, Unknown, Unsuitable
from jepsen.plugins.options import Option
from jepsen.systems.processes import Processes

MODELS: Final = {
    "read-uncommitted": "strong-read-committed",
    "read-committed": "strong-read-committed",
    "repeatable-read": "strong-snapshot-isolation",
    "serializable": "strict-serializable",
}
"""Maps each isolation level to the consistency model that chapter 13.2 of PostgreSQL's manual
promises for it.

Read uncommitted behaves as read committed there. All models include real-time order (Elle's
`strong` variants), because a snapshot has all that was committed before it.
"""
SEVERAL_STATEMENTS: Final = frozenset(["append", "rw-register", "bank"])
"""The test clients with these names run transactions of several SQL statements, so their guarantees
depend on the isolation level. The others use single statements, which are atomic at every level."""
SETTINGS: Final = {
    "unix_socket_directories": "",
    "max_connections": "300",
    "deadlock_timeout": "20ms",
    "dynamic_shared_memory_type": "mmap",  # in the data directory, so a kill leaves none behind
}
SCRIPT: Final = r"""
bin=$1 given=$1 home=$2 as=
shift 2
[ -n "$bin" ] || bin=$(printf '%s\n' /usr/lib/postgresql/*/bin/initdb | sort -t/ -k5,5n | tail -n1)
bin=${bin%/initdb}
[ -x "$bin/initdb" ] || [ -n "$given" ] || bin=$(dirname "$(command -v initdb)")
if [ ! -x "$bin/initdb" ]; then
  echo "PostgreSQL is not installed${given:+ in $bin}: apt-get install postgresql, or -O bin=DIR"
  exit 1
fi
mkdir -p "$home" || exit
[ -e "$home/data" ] || cp password "$home/password" || exit
if [ "$(id -u)" = 0 ]; then
  # It refuses to run as root. Descriptors lead its user past directories that only root may enter.
  user=nobody
  ! id postgres >/dev/null 2>&1 || user=postgres
  as="setpriv --reuid=$user --regid=$(id -g $user) --clear-groups"
  [ -e "$home/data" ] || chown -R $user "$home" || exit
  exec 9<"$home"
  home=/dev/fd/9
  if [ -n "$WRONG_CLOCK_FILE" ]; then
    exec 7<"$LD_PRELOAD" 8<"$WRONG_CLOCK_FILE"
    export LD_PRELOAD=/dev/fd/7 WRONG_CLOCK_FILE=/dev/fd/8
  fi
  cd /
fi
if [ ! -e "$home/data" ]; then
  $as "$bin/initdb" -D "$home/data" --username=jepsen --pwfile="$home/password" \
    --auth=scram-sha-256 --locale=C --encoding=UTF8 >/dev/null || exit
  echo "host all all all scram-sha-256" >"$home/data/pg_hba.conf"
fi
exec $as "$bin/postgres" -D "$home/data" "$@"
"""
"""Starts the server. It runs on the node's machine, so it makes all decisions that depend on that
machine."""


class Postgres(Processes):
    """One PostgreSQL server with its default settings, except that deadlocks are detected
    sooner."""

    kinds: ClassVar[frozenset[str]] = SEVERAL_STATEMENTS.union(
        ["register", "set", "counter", "unique-ids"]
    )
    stop_signal = signal.SIGINT  # SIGTERM waits for the clients
    no_transfers = "it has one node"
    default_workload = "append"

    isolation = Option("serializable", "the level of all transactions", choices=tuple(MODELS))
    settings = Option("", "additional server settings, as NAME=VALUE separated by spaces")
    bin = Option("", "the directory of initdb and postgres, if not Debian's newest or on the PATH")

    @classmethod
    def node_count(cls, asked: int | None) -> int:
        if asked not in (None, 1):
            raise Unsuitable("postgres is one server: omit --nodes.")
        return 1

    @classmethod
    def promised_model(cls, kind: str) -> str | None:
        return MODELS[cls.isolation] if kind in SEVERAL_STATEMENTS else None

    def data_directory(self, node: int) -> Path:
        return self.directory / str(node)

    def command(self, node: int) -> list[str]:
        own = {"listen_addresses": self.links.listens(node), "port": self.clients[node]}
        settings = [f"{name}={value}" for name, value in (SETTINGS | own).items()]
        try:
            settings += shlex.split(self.settings)
        except ValueError as error:
            raise Unsuitable(f"the option settings cannot be split into words: {error}") from error
        arguments = [word for setting in settings for word in ("-c", setting)]
        return ["sh", "-c", SCRIPT, "sh", self.bin, str(node), *arguments]

    def start(self) -> None:
        if find_spec("psycopg") is None:
            raise Unsuitable(
                "PostgreSQL's driver is not installed: it is quorate's extra `postgres`, or "
                "pip install 'psycopg[binary]'"
            )
        self._password = secrets.token_hex(16)
        (self.directory / "password").touch(0o600)
        (self.directory / "password").write_text(self._password)
        self.heal()
        self.wait_until(self._serves)

    def stop(self) -> None:
        super().stop()
        (self.directory / "password").unlink(missing_ok=True)

    def _serves(self, node: int) -> bool:
        with closing(self.client("schema", node)) as client:
            try:
                client.invoke("create", None)
            except Failed, Unknown:
                return False
        return True

    def client(self, kind: str, node: int) -> Client:
        from jepsen.clients.postgres import CLIENTS

        address = self.links.address(node), self.clients[node]
        return CLIENTS[kind](address, self._password, self.isolation)
