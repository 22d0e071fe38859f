"""What is committed can be applied, snapshotted and loaded: all else is refused before."""

from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from structlog.testing import capture_logs

import metadata
import metadata.blocking
from cli.commands.meta.member import member as member_command
from metadata.rpc import FRAME_BYTES_MAX
from metadata.store import member
from metadata.store.auth import changes
from metadata.store.auth.changes import NAME_CHARACTERS_MAX, AddToken, ChangeAuth
from metadata.store.errors import TooLarge, encode
from metadata.store.etcd import errors
from metadata.store.operations import REQUEST_BYTES_MAX
from metadata.store.state.machine import PART_BYTES_MAX, StoreMachine
from metadata.store.state.sessions import SESSIONS_MAX
from raftlog import free_ports
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient
from tests.metadata.store.security.users import Client

MISSPELT = "127.0.0..1:1"


@pytest.mark.parametrize(
    "host", ["[127.0.0..1]", "[a%b]", "[.]", "[1:2:3]", "[" + "a" * 64 + "]", "a." * 200 + "a"]
)
def test_a_peer_url_that_cannot_be_used_is_refused(host: str) -> None:
    store = VirtualStore(1, nodes=1)
    client, urls = EtcdClient(store), [f"http://{host}:2380"]
    (own,) = client.ask("MemberList", linearizable=True).members
    assert client.ask("MemberAdd", peerURLs=urls) == errors.MEMBER_BAD_URLS
    assert client.ask("MemberUpdate", ID=own.ID, peerURLs=urls) == errors.MEMBER_BAD_URLS
    assert client.ask("MemberAdd", peerURLs=["http://[::1]:2380"]).member.ID


def test_a_lock_whose_waiter_could_not_withdraw_is_refused() -> None:
    client = EtcdClient(VirtualStore(1, nodes=1))
    assert client.ask("Lock", name=bytes(REQUEST_BYTES_MAX // 2)) == errors.REQUEST_TOO_LARGE


def test_a_store_that_lists_what_is_no_address_opens_and_can_be_corrected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Earlier releases committed such addresses, and then ended at every start."""
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with metadata.blocking.open(tmp_path, address) as store, monkeypatch.context() as patch:
        patch.setattr(member, "refuse_invalid", lambda operation: None)
        patch.setattr("metadata.store.host.store.normal", str)
        store.put("a", "1")
        store.add_member(MISSPELT)
        store.update_member(address, "a%b:1")
    with capture_logs() as logs, metadata.blocking.open(tmp_path, address) as store:
        assert store.get("a").value == b"1"
        assert any(MISSPELT in each.get("run", "") for each in logs)
        store.update_member("[a%b]:1", address)
        monkeypatch.setattr(
            "cli.commands.meta.connecting.configure_at_first_line", lambda *how: None
        )
        done = CliRunner().invoke(member_command, ["remove", MISSPELT, "--address", address])
        assert done.exit_code == 0, done.output
        assert [each.address for each in store.members()] == [address]


def long_name(number: int) -> str:
    return f"{number:06}".rjust(NAME_CHARACTERS_MAX, "\U0001f600")


def crowd(machine: StoreMachine) -> None:
    """As many sessions as there may be, and the largest of each other item."""
    auth, sessions = machine.auth, machine.sessions
    auth.change(ChangeAuth(changes.ADD_ROLE, role="wide"))
    for key in (b"a", b"b"):
        auth.change(ChangeAuth(changes.GRANT_PERMISSION, role="wide", key=key * 1_400_000))
    with pytest.raises(TooLarge):
        for number in range(2_000):
            auth.change(ChangeAuth(changes.ADD_USER, long_name(number)))
    auth.enabled = True
    for number in range(1_200):
        auth.add_token(AddToken(number.to_bytes(32), long_name(0), auth.users[long_name(0)][1], 0))
        machine.keys.leases.grant(-(2**63) + number, 9 * 10**9)
    auth.enabled = False
    refusal = (1, encode(TooLarge(repr(long_name(0)) * 3)), None)
    for number in range(SESSIONS_MAX):
        session = sessions.open(number, long_name(number))
        if number >= SESSIONS_MAX - 1_000:
            sessions.once(session, 1, 1, lambda: refusal)


def test_a_snapshot_is_cut_by_size_and_loaded_whatever_it_holds() -> None:
    store = VirtualStore(1, nodes=1)
    client, machine = Client(store, store.leader()), store.members[1].machine
    crowd(machine)
    header, *parts = machine.snapshot()
    assert len(header) > FRAME_BYTES_MAX
    assert sum(len(part) > PART_BYTES_MAX for part in parts) == 1, "the role is a single item"
    client.ask("snapshot", False)
    pieces: list[Any] = list(iter(lambda: client.ask("snapshot_part"), b""))
    assert max(map(len, pieces)) == PART_BYTES_MAX
    loaded = StoreMachine()
    loaded.restore(b"".join(pieces))
    assert b"".join(loaded.snapshot()) == b"".join([header, *parts])
