"""`quorate meta user reset-root` on the directory of a simulated broker."""

import pytest
from structlog.testing import capture_logs

from cli.exits import ExitCode
from metadata.store.auth import changes, passwords
from metadata.store.auth.changes import ChangeAuth
from metadata.store.operations import Put
from partitions.broker.assembly.store_root import FILE_NAME
from partitions.testing import SimCluster
from raftlog.disk.fs import replace_file
from tests.kits.broker.recovery import write_to
from tests.kits.sim.store import SETTINGS, member, value, write

RESET = ("meta", "user", "reset-root", "--data-dir")


def with_a_stopped_broker(*operations) -> SimCluster:
    cluster = SimCluster(1, settings=SETTINGS)
    cluster.start()
    for operation in (*operations, Put(b"a", b"1")):
        cluster.run(write(cluster, 1, operation))
    replica = member(cluster, 1).replica

    async def users_are_saved() -> None:
        while not replica.log.snapshot().position.index:
            await cluster.sleep(100_000)

    cluster.run(users_are_saved())
    cluster.brokers[1].crash()
    return cluster


def restart_and_read_hash(cluster: SimCluster) -> bytes:
    cluster.brokers[1].start()
    cluster.run(write(cluster, 1, Put(b"b", b"1")))
    assert cluster.run(value(cluster, 2, b"a")) == b"1"
    return member(cluster, 2).machine.auth.users["root"].password


def test_the_next_start_sets_the_password_once(quorate, tmp_path) -> None:
    lost = passwords.hash_password(b"lost")
    cluster = with_a_stopped_broker(
        ChangeAuth(changes.ADD_USER, "root", password=lost),
        ChangeAuth(changes.GRANT_ROLE, "root", "root"),
        ChangeAuth(changes.ENABLE),
    )
    data = write_to(cluster.brokers[1].disk, tmp_path / "data")
    assert quorate(*RESET, str(data), "--dry-run").code == ExitCode.OK
    assert not (data / FILE_NAME).exists()
    assert "at most 72 bytes" in quorate(*RESET, str(data), stdin=b"x" * 73).err
    result = quorate(*RESET, str(data), stdin=b"new\n")
    assert result.code == ExitCode.OK, result.err
    replace_file(cluster.brokers[1].disk, FILE_NAME, (data / FILE_NAME).read_bytes())
    assert passwords.is_right(b"new", restart_and_read_hash(cluster))
    assert member(cluster, 2).machine.auth.enabled

    cluster.run(write(cluster, 2, ChangeAuth(changes.SET_PASSWORD, "root", password=lost)))
    cluster.brokers[1].crash()
    assert restart_and_read_hash(cluster) == lost


@pytest.mark.parametrize("content", [b"", b"no hash"])
def test_a_damaged_file_changes_nothing(content) -> None:
    hashed = passwords.hash_password(b"kept")
    cluster = with_a_stopped_broker(ChangeAuth(changes.ADD_USER, "root", password=hashed))
    replace_file(cluster.brokers[1].disk, FILE_NAME, content)
    with capture_logs() as lines:
        assert restart_and_read_hash(cluster) == hashed
    assert any("cannot reset" in line["event"] for line in lines)


@pytest.mark.parametrize(("user", "reason"), [("ann", "no user root"), ("root", "certificate")])
def test_only_an_existing_password_is_reset(quorate, tmp_path, user, reason) -> None:
    cluster = with_a_stopped_broker(ChangeAuth(changes.ADD_USER, user))
    data = write_to(cluster.brokers[1].disk, tmp_path / "data")
    result = quorate(*RESET, str(data), stdin=b"new\n")
    assert result.code == ExitCode.PRECONDITION
    assert reason in result.err
    assert not (data / FILE_NAME).exists()
