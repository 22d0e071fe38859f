"""Debezium in Kafka Connect: from the tables of PostgreSQL to a topic for each."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from jepsen.systems import kafka_jars
from jepsen.systems.brokers import BrokerSystem
from tests.interop.etcd import patroni
from tests.interop.programs.connect import ConnectWorker
from tests.interop.programs.outputs import Topic
from tests.interop.programs.program import REPLICAS
from tests.kits.live.waiting import wait_for

TABLES = ("orders", "refunds")
JSON = "org.apache.kafka.connect.json.JsonConverter"
POSTGRES_S = 60.0


class Postgres:
    """A server with logical replication, in a directory that its user can reach."""

    def __init__(self, port: int, log: Path) -> None:
        self._programs, self.port = patroni.programs(), port
        self._home = Path(tempfile.mkdtemp(prefix="quorate-postgres-"))
        self._user = None if os.geteuid() else patroni.USER
        if self._user:
            shutil.chown(self._home, self._user)
        data = ["-D", str(self._home / "data")]
        self._run("initdb", *data, "--no-sync", "-A", "trust", "-U", patroni.USER)
        options = ["-h", "127.0.0.1", "-p", str(port), "-k", "", "-F", "-c", "wal_level=logical"]
        with log.open("w") as output:
            self._server = subprocess.Popen(
                [self._programs / "postgres", *data, *options],
                cwd=self._home,
                user=self._user,
                stdout=output,
                stderr=output,
            )

    def _run(self, name: str, *arguments: str, check: bool = True) -> bool:
        command = [self._programs / name, *arguments]
        done = subprocess.run(
            command, cwd=self._home, user=self._user, capture_output=True, text=True, check=False
        )
        assert not (check and done.returncode), f"{name}: {done.stderr}"
        return not done.returncode

    def execute(self, statement: str) -> None:
        server = ["-h", "127.0.0.1", "-p", str(self.port), "-U", patroni.USER]
        wait_for(lambda: self._run("pg_isready", *server, check=False), POSTGRES_S, "PostgreSQL")
        self._run("psql", *server, "-v", "ON_ERROR_STOP=1", "-c", statement)

    def stop(self) -> None:
        self._server.send_signal(signal.SIGQUIT)
        self._server.wait(POSTGRES_S)
        shutil.rmtree(self._home)


def _inserted(_: bytes, value: bytes) -> tuple[str, int]:
    row = json.loads(value)["after"]
    return row["word"], row["number"]


class Debezium(ConnectWorker):
    """Every feed goes to a new table, whose topic Connect creates at its first row. If it cannot,
    the task fails for good."""

    name = "Debezium with PostgreSQL, with a broker down"
    lacks_a_broker = True
    pom = Path(__file__).with_name("debezium.xml")
    jars = kafka_jars.CACHE / "quorate" / "debezium"

    @classmethod
    def install(cls) -> None:
        patroni.programs()
        super().install()

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        super().__init__(directory, clusters)
        first, *further = [f"shop.public.{table}" for table in TABLES]
        self.outputs = [Topic(self.bootstraps[0], first, 1, _inserted, further)]
        self._tables = iter(TABLES)
        self._postgres = Postgres(self.peers[1], directory / "postgres.log")

    def connectors(self) -> Mapping[str, Mapping[str, str]]:
        self._postgres.execute("select 1")
        shop = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.port": str(self._postgres.port),
            "database.user": patroni.USER,
            "database.password": "unused",
            "database.dbname": "postgres",
            "plugin.name": "pgoutput",
            "topic.prefix": "shop",
            "topic.creation.default.replication.factor": str(REPLICAS),
            "topic.creation.default.partitions": "1",
            "value.converter": JSON,
            "value.converter.schemas.enable": "false",
        }
        return {"shop": shop}

    def feed(self) -> None:
        table = next(self._tables)
        rows = ", ".join(f"('{key}', {number})" for key, number in self._next())
        self._postgres.execute(
            f"create table {table} (word text, number int, primary key (word, number)); "
            f"insert into {table} values {rows}"
        )

    def stop(self) -> None:
        super().stop()
        self._postgres.stop()
