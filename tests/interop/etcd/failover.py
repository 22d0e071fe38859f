"""Moves and kills PostgreSQL's leader, and the store's, while rows are written. Patroni
authenticates with a password."""

import time
from contextlib import ExitStack, closing
from functools import partial
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Thread

import psycopg2  # type: ignore[import-untyped]

from tests.interop.etcd.patroni import TTL_S, Patroni, secure
from tests.interop.etcd.servers import Servers
from tests.interop.results import ERRORS, FAILED, PASSED, Result
from tests.kits.live.waiting import wait_for

PATIENCE_S = 120.0
CONNECT_S = 2
RETRY_S = 0.05
LOGGED = 3000
SHOWN = 10


ROLES = {"leader", "sync_standby"}


class Writer:
    """Writes 1, 2, 3 and so on, each in a transaction of its own."""

    def __init__(self, cluster: Patroni) -> None:
        self._cluster = cluster
        self._stopped = Event()
        self._thread = Thread(target=self._write)
        self._acknowledged: list[tuple[float, int]] = []
        """When, and which number."""

    def start(self) -> None:
        """Begin, in a thread."""
        with closing(self._connect()) as connection, connection.cursor() as cursor:
            cursor.execute("CREATE TABLE numbers (number int PRIMARY KEY)")
        self._thread.start()

    def stop(self) -> None:
        """Finish the last number."""
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join()

    def pause(self, since: float) -> float:
        """The longest time without an acknowledgement, in seconds."""
        times = [since, *(when for when, _ in self._acknowledged if when > since), time.monotonic()]
        return max(after - before for before, after in pairwise(times))

    def goes_on(self, since: float) -> bool:
        """Whether a number was written after this."""
        return bool(self._acknowledged) and self._acknowledged[-1][0] > since

    def check(self) -> None:
        """Raises AssertionError if the leader lacks a number that was acknowledged."""
        acknowledged = {number for _, number in self._acknowledged}
        with closing(self._connect()) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT number FROM numbers")
            lost = acknowledged - {number for (number,) in cursor}
        assert not lost, f"{len(lost)} acknowledged rows are lost: {sorted(lost)[:SHOWN]}"

    def _write(self) -> None:
        number = 0
        while not self._stopped.is_set():
            try:
                with closing(self._connect()) as connection, connection.cursor() as cursor:
                    while not self._stopped.is_set():
                        number += 1
                        cursor.execute("INSERT INTO numbers VALUES (%s)", (number,))
                        self._acknowledged.append((time.monotonic(), number))
            except psycopg2.Error:
                self._stopped.wait(RETRY_S)

    def _connect(self) -> psycopg2.extensions.connection:
        connection = psycopg2.connect(
            user="postgres", connect_timeout=CONNECT_S, **self._cluster.addresses
        )
        connection.autocommit = True
        return connection


class Scenario:
    """Two servers of PostgreSQL, the store they rely on, and a writer."""

    def __init__(self, servers: Servers, cluster: Patroni, writer: Writer) -> None:
        self._servers = servers
        self._cluster = cluster
        self._writer = writer

    def bootstrap(self) -> None:
        self._cluster.heal()
        self._wait_for_both()
        self._writer.start()

    def switch_over(self) -> None:
        before = self._leader()
        told = self._cluster.switch_over()
        assert self._wait_for_both() != before, f"the leader is the same: {told}"

    def kill_leader(self) -> None:
        before = self._leader()
        self._cluster.kill(before)
        wait_for(partial(self._leads, 3 - before), PATIENCE_S, "the other server to lead")
        self._cluster.heal()
        self._wait_for_both()

    def kill_leader_of_store(self) -> None:
        """Nobody else may lead PostgreSQL then."""
        before = self._leader()
        killed = self._kill_in_store()
        wait_for(partial(self._has_outlived, killed), PATIENCE_S, "Patroni to outlive it")
        assert self._leader() == before, "PostgreSQL has another leader"
        self._servers.start()

    def kill_both_leaders(self) -> None:
        self._kill_in_store()
        self.kill_leader()
        self._servers.start()

    def _kill_in_store(self) -> float:
        leader = self._servers.leader()
        assert leader is not None, "the store has no leader"
        self._servers.kill(leader)
        return time.time()

    def _has_outlived(self, killed: float) -> bool:
        return self._cluster.saw_store() > killed + TTL_S

    def _leader(self) -> int:
        return self._cluster.roles()["leader"]

    def _leads(self, node: int) -> bool:
        return self._cluster.roles().get("leader") == node

    def _wait_for_both(self) -> int:
        """Wait until one leads and the other has all that is acknowledged."""
        wait_for(self._work, PATIENCE_S, "both servers")
        self._cluster.adopt()
        return self._leader()

    def _work(self) -> bool:
        ended = self._cluster.ended()
        assert not ended, f"Patroni {ended[0][1]}"
        return self._cluster.roles().keys() == ROLES


STEPS = {
    "bootstrap": Scenario.bootstrap,
    "switchover": Scenario.switch_over,
    "leader killed": Scenario.kill_leader,
    "the store's leader killed": Scenario.kill_leader_of_store,
    "both leaders killed": Scenario.kill_both_leaders,
}


def run(servers: Servers) -> dict[str, Result]:
    """Take the steps, as far as they succeed."""
    results = dict.fromkeys(STEPS, Result(FAILED, "not begun"))
    secure(servers)
    with TemporaryDirectory(prefix="quorate-patroni-") as name, ExitStack() as stack:
        cluster = Patroni(Path(name), servers.endpoints)
        writer = Writer(cluster)
        stack.callback(writer.stop)
        stack.callback(cluster.stop)  # first: a write may wait for the other server
        scenario = Scenario(servers, cluster, writer)
        for step, take in STEPS.items():
            began = time.monotonic()
            try:
                take(scenario)
                wait_for(partial(writer.goes_on, time.monotonic()), PATIENCE_S, "a new row")
                writer.check()
            except ERRORS as error:
                results[step] = Result(FAILED, f"{logs(cluster)}\n{error!r}")
                break
            results[step] = Result(PASSED, "")
            pause = writer.pause(began)
            print(f"{type(servers).__name__}, {step}: no writes for {pause:.1f} s", flush=True)
    return results


def logs(cluster: Patroni) -> str:
    """The ends of Patroni's logs."""
    return "\n".join(path.read_text()[-LOGGED:] for path in cluster.directory.glob("*.log"))
