"""A broker that is started beside a cluster: it joins, or says why it cannot."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from raftlog import free_ports
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import Properties, Voter, read_properties, write_properties
from tests.kits.live.cluster import ROOT, Cluster
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = pytest.mark.live

NODE = 4
OWN = b"4" * 16
PATIENCE_S = 30.0


def properties_of(cluster: Cluster) -> Properties:
    return read_properties(OsFileSystem(cluster.brokers[1].config.parent / "data"))


@contextmanager
def another_broker(data: Path, wanted: Properties, *more: str) -> Iterator[Path]:
    """Run it on a new directory; yields its log."""
    data.mkdir()
    write_properties(OsFileSystem(data), wanted)
    kafka, peer = free_ports.pick(2)
    address = f"listeners=PLAINTEXT://127.0.0.1:{kafka}"
    settings = [f"node.id={NODE}", f"log.dirs={data}", address, f"peer.listener=127.0.0.1:{peer}"]
    flags = [argument for setting in (*settings, *more) for argument in ("--set", setting)]
    command = [sys.executable, "-m", "cli.main", "broker", "start", "--stop-with-stdin", *flags]
    log = data.parent / "broker.log"
    with (
        log.open("wb") as file,
        subprocess.Popen(
            command,
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=file,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        ) as process,
    ):
        try:
            yield log
        finally:
            process.terminate()
            process.wait(PATIENCE_S)


@pytest.mark.usefixtures("short_sessions")
@pytest.mark.soak
def test_a_new_broker_joins_through_one_address_and_replaces_a_lost_one(
    cluster: Cluster, quorate: Command, tmp_path: Path
) -> None:
    quorate.succeeds("topic", "create", "orders", "-p", "3", "-r", "3")
    wanted = Properties(properties_of(cluster).cluster_id, NODE, OWN)
    first = f"controller.quorum.bootstrap.servers={cluster.brokers[2].peer}"
    with another_broker(tmp_path / "data", wanted, first) as log:
        wait_for(lambda: b"serving clients" in log.read_bytes(), PATIENCE_S, "it to join")
        command = ("broker", "replace", "3", "--with", str(NODE))
        assert "was alive" in quorate(*command).err
        cluster.kill(3)
        wait_for(lambda: quorate(*command).code == 0, PATIENCE_S, "broker 3 to be replaced")
        status = json.loads(quorate("cluster", "status", "-o", "json").out)
        assert status["voters"] == [1, 2, NODE]
        assert {row["id"]: row["replicas"] for row in status["brokers"] if row["id"]} == {
            1: 3,
            2: 3,
            NODE: 3,
        }


def test_voters_of_two_first_quorums_do_not_connect(
    common_cluster: Cluster, common_quorate: Command, tmp_path: Path
) -> None:
    theirs = properties_of(common_cluster)
    voters = (*theirs.voters[:-1], Voter(NODE, OWN, "127.0.0.1", theirs.voters[-1].port))
    wanted = Properties(theirs.cluster_id, NODE, OWN, voters)
    with another_broker(tmp_path / "data", wanted) as log:
        wait_for(lambda: b"only one first quorum" in log.read_bytes(), PATIENCE_S, "the reason")
    text = log.read_text(encoding="utf-8")
    for voter in (*voters, *theirs.voters):
        assert f"{voter.node_id}:{voter.directory_id.hex()}" in text
    common_quorate.succeeds("cluster", "status")
