"""A store on a network is never open by omission, and can get a secret while it runs."""

import inspect

import pytest

import metadata
from metadata.store.host.opening import open_store
from metadata.store.host.protection import Protection
from metadata.syncobj import SyncObj, SyncObjConf
from raftlog import free_ports
from raftlog.host import RaftHost, format_quorum
from tests.kits.mutants import caught

pytestmark = pytest.mark.live


@pytest.fixture
def address(monkeypatch):
    """It is on loopback, but counts as one that other machines reach."""
    for module in (
        *("metadata.store.host.opening", "metadata.store.host.etcd"),
        *("metadata.syncobj.syncobj", "raftlog.host.service"),
    ):
        monkeypatch.setattr(f"{module}.is_loopback", lambda host: False)
    return f"127.0.0.1:{free_ports.pick(1)[0]}"


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"peer_secret": "members"},
        {"secret_optional": True},
        {"secret": " "},
        {"secret": "clients", "peer_secret": "\t\n"},
    ],
)
async def test_a_member_does_not_serve_everybody(tmp_path, address, options):
    with pytest.raises(metadata.Misconfigured, match="without protection: pass secret="):
        async with metadata.open(tmp_path, address, **options):
            pass
    assert not list(tmp_path.iterdir())


async def test_both_ports_are_open_by_choice(tmp_path, address):
    async with metadata.open(tmp_path, address, unsafe_open=True, timeout=60) as member:
        assert (await member.serve_etcd(0)).startswith("http://")


async def test_the_port_for_etcd_does_not_serve_everybody(tmp_path, monkeypatch):
    monkeypatch.setattr("metadata.store.host.etcd.is_loopback", lambda host: False)
    async with metadata.open(tmp_path, f"127.0.0.1:{free_ports.pick(1)[0]}") as member:
        with pytest.raises(metadata.Misconfigured, match="could read and change all keys"):
            await member.serve_etcd(0)


@pytest.mark.parametrize("password", [None, " "])
def test_a_syncobj_does_not_serve_everybody(tmp_path, address, password):
    with pytest.raises(metadata.Misconfigured, match="password"):
        SyncObj(address, [], SyncObjConf(directory=str(tmp_path), password=password))


@pytest.mark.parametrize("secret", ["", " "])
async def test_a_raft_host_does_not_serve_everybody(tmp_path, address, secret):
    format_quorum(tmp_path / "all", "test", {1: ("127.0.0.1", int(address.partition(":")[2]))})
    with pytest.raises(metadata.Misconfigured, match="could act as a node"):
        await RaftHost(tmp_path / "all" / "1", secret=secret).run()


def test_an_optional_secret_of_clients_does_not_open_the_members_one():
    protection = Protection.of_member("clients", "members", None)
    protection.make_optional(secret=True, peer_secret=False)
    assert protection.keeps_clients_out
    protection.make_optional(secret=False, peer_secret=True)
    assert not protection.keeps_clients_out


def test_white_space_around_a_secret_is_part_of_it():
    protection = Protection.of_member(" clients ", "members\n", None)
    assert (protection.secret, protection.peer_secret) == (" clients ", "members\n")


@pytest.mark.guard
async def test_a_mutant_serves_everybody(tmp_path, address, monkeypatch):
    monkeypatch.setattr("raftlog.host.service.is_loopback", lambda host: True)  # its second check
    with caught(inspect.unwrap(open_store), "has_secrets or tls", "True"):
        await test_a_member_does_not_serve_everybody(tmp_path, address, {})
