"""TLS and secrets of a store's ports: who connects, and as what."""

import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import pytest
import trio
import trustme
from structlog.testing import capture_logs

import metadata
from metadata import Store, Tls
from metadata.rpc import Rpc
from metadata.store.auth.guests import GuestUsers
from metadata.store.bootstrap import IS_NEEDED
from metadata.store.host.client import RemoteStore
from metadata.store.host.client_connections import StoreConnections, ask_once
from metadata.store.host.protection import Protection
from raftlog.addresses import split
from raftlog.engine.network.certificates import parse_certificate
from raftlog.host import TrioReactor, certificate_expiry
from raftlog.host.tls_context import refresh
from raftlog.types import ReplicaId
from tests.kits.mutants import caught
from tests.kits.store.certificates import Certificates
from tests.kits.waiting import until
from tests.metadata.store.security.addresses import addresses

pytestmark = pytest.mark.live


@pytest.fixture
def certificates(tmp_path: Path) -> Certificates:
    return Certificates(tmp_path / "certificates")


@asynccontextmanager
async def opened(
    base: Path, where: list[str], *options: dict[str, Any]
) -> AsyncIterator[list[Any]]:
    """Runs a member for each of `options`; the list gets their stores once they are open."""
    stores: list[Store] = []

    async def run(number: int) -> None:
        directory, given = base / str(number), options[number]
        async with metadata.open(directory, where[number], where, timeout=60, **given) as store:
            stores.append(store)
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        for number in range(len(options)):
            nursery.start_soon(run, number)
        yield stores
        nursery.cancel_scope.cancel()


async def refusal(address: str, **options: Any) -> str:
    """Why a client gets no connection."""
    async with metadata.connect(address, **options) as store:
        assert isinstance(store, RemoteStore)
        refused = trio.Event()
        store.on_unreachable = refused.set
        with trio.fail_after(60):
            await refused.wait()
        return store.problem


async def test_members_and_clients_use_tls(tmp_path: Path, certificates: Certificates) -> None:
    where, value = addresses(2), bytes(range(256)) * 4000
    by_name = certificates.client("etcd-peer", peer_cert_allowed_cn=["etcd-peer"])
    by_uri = certificates.member(peer_cert_allowed_cn=["etcd-peer"])
    async with opened(tmp_path, where, {"tls": by_uri}, {"tls": by_name}) as stores:
        async with metadata.connect(
            *where, tls=Tls(trusted_ca_file=certificates.ca), timeout=60
        ) as client:
            await client.put("key", value)
        await until(lambda: len(stores) == 2)
        assert [(await store.get("key")).value for store in stores] == [value, value]


async def test_a_refused_client_learns_why(tmp_path: Path, certificates: Certificates) -> None:
    (address,), other = addresses(1), Certificates(tmp_path / "other")
    tls = certificates.member(client_cert_auth=True)
    async with metadata.open(tmp_path / "m", address, tls=tls):
        assert "need TLS" in await refusal(address)
        assert "certificate" in await refusal(address, tls=Tls(trusted_ca_file=certificates.ca))
        assert "its certificate is refused" in await refusal(address, tls=other.client("alice"))
        foreign = replace(other.client("alice"), trusted_ca_file=certificates.ca)
        assert "certificate" in await refusal(address, tls=foreign)
        async with metadata.connect(address, tls=certificates.client("alice")) as client:
            await client.put("key", "value")
    (_, port) = split(address)
    async with metadata.open(tmp_path / "n", f"127.0.0.2:{port}", tls=tls):
        assert "mismatch" in await refusal(f"127.0.0.2:{port}", tls=certificates.client("alice"))


@pytest.mark.parametrize("by", ["certificate", "secret"])
async def test_what_a_client_has_makes_no_member(
    tmp_path: Path, certificates: Certificates, by: str
) -> None:
    where = addresses(2)
    member: dict[str, Any] = {"secret": "all", "peer_secret": "members"}
    client: dict[str, Any] = {"secret": "all"}
    reason = "different secret"
    if by == "certificate":
        member, client = {"tls": certificates.member()}, {"tls": certificates.client("alice")}
        reason = "is not that of a member"
    async with opened(tmp_path, where, member, member) as stores:
        async with metadata.connect(*where, timeout=60, **client) as remote:
            await remote.put("key", "value")
        await until(lambda: len(stores) == 2)
        as_client = Protection.of_client(client.get("secret", ""), client.get("tls"))
        assert (await is_needed(where[0], as_client)).error is not None
        given = member.get("secret", ""), member.get("peer_secret", ""), member.get("tls")
        assert (await is_needed(where[0], Protection.of_member(*given))).value is False
    with capture_logs() as logs:
        async with opened(tmp_path, where, member, client):
            await until(lambda: any(reason in str(line.get("reason")) for line in logs))
    assert ("peer connected", 2) not in [(line["event"], line.get("peer")) for line in logs]


async def test_members_and_clients_meet_while_both_secrets_are_changed(tmp_path: Path) -> None:
    where = addresses(2)
    names = ("secret", "alternate_secret", "peer_secret", "alternate_peer_secret")
    first = dict(zip(names, ("old", "new", "our old", "our new"), strict=True))
    second = dict(zip(names, ("new", "old", "our new", "our old"), strict=True))
    async with opened(tmp_path, where, first, second) as stores:
        for address, secret in zip(where, ("new", "old"), strict=True):
            async with metadata.connect(address, timeout=60, secret=secret) as remote:
                await remote.put("key", "value")
        await until(lambda: len(stores) == 2)
        assert (await is_needed(where[0], Protection.of_client("new", None))).error is not None
        assert (await is_needed(where[0], Protection.of_member("", "our new", None))).value is False


async def test_only_an_optional_secret_may_be_missing(tmp_path: Path) -> None:
    (address,) = addresses(1)
    secrets: dict[str, Any] = {"secret": "all", "peer_secret": "members"}
    async with metadata.open(tmp_path, address, secret_optional=True, **secrets):
        for secret in ("", "all"):
            async with metadata.connect(address, timeout=60, secret=secret) as remote:
                await remote.put("key", "value")
        assert "different secret" in await refusal(address, secret="other")
        for stranger in (Protection.of_client("", None), Protection.of_member("", "", None)):
            assert (await is_needed(address, stranger)).error is not None
    async with metadata.open(tmp_path, address, peer_secret_optional=True, **secrets):
        assert (await is_needed(address, Protection.of_member("", "", None))).value is False
        assert "has a secret" in await refusal(address)


async def is_needed(address: str, protection: Protection) -> Any:
    """The answer to a request that only members send."""
    reactor = TrioReactor()
    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.run)
        connections = StoreConnections(reactor.run_pass, protection)
        connections.rpc = Rpc(reactor, ReplicaId(0, b""), connections.send)
        with pytest.MonkeyPatch.context() as patched:
            patched.setattr("metadata.store.host.client_connections.ANSWER_S", 60)
            answer = await ask_once(connections, address, IS_NEEDED, bytes(range(16)))
        nursery.cancel_scope.cancel()
    return answer


async def test_a_store_changes_to_tls_one_member_at_a_time(
    tmp_path: Path, certificates: Certificates
) -> None:
    where = addresses(2)
    optional, required = {"tls": certificates.member(optional=True)}, {"tls": certificates.member()}
    for step in (({}, optional), (optional, required)):
        async with opened(tmp_path, where, *step) as stores:
            async with metadata.connect(where[0], timeout=60) as client:
                await client.put("key", "value")
            await until(lambda: len(stores) == 2)


async def test_etcds_api_has_the_members_tls(tmp_path: Path, certificates: Certificates) -> None:
    tls = certificates.member(client_cert_auth=True)
    context = ssl.create_default_context(cafile=certificates.ca)
    context.load_cert_chain(*certificates.files("alice"))
    context.set_alpn_protocols(["h2", "http/1.1"])  # as curl and Prometheus do

    def read(url: str) -> Any:
        with closing(HTTPSConnection(url.removeprefix("https://"), context=context)) as connection:
            connection.request("POST", "/v3/kv/range", json.dumps({"key": "YQ=="}))
            assert connection.sock.selected_alpn_protocol() == "http/1.1"
            return json.load(connection.getresponse())["kvs"][0]["value"]

    async with metadata.open(tmp_path / "m", *addresses(1), tls=tls) as store:
        await store.put("a", "1")
        assert await trio.to_thread.run_sync(read, await store.serve_etcd(0)) == "MQ=="
        assert (await store.serve_etcd(0, tls=False)).startswith("http://")


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"cert_file": ""}, "give cert_file"),
        ({"key_file": ""}, "cert_file: it needs a private key"),
        ({"key_file": "missing.key"}, "key_file: cannot read .*missing.key"),
        ({"trusted_ca_file": ""}, "give trusted_ca_file"),
    ],
)
async def test_files_that_cannot_be_used_are_named(
    tmp_path: Path, certificates: Certificates, changes: dict[str, Any], problem: str
) -> None:
    where, tls = addresses(2), replace(certificates.member(), **changes)
    with pytest.raises(metadata.Misconfigured, match=problem):
        async with metadata.open(tmp_path / "m", where[0], where, tls=tls):
            pass


async def test_a_renewal_must_keep_the_members_own_address_but_not_those_of_others(tmp_path):
    authority, file = trustme.CA(), tmp_path / "member.pem"

    def issue(*hosts):
        authority.issue_cert(*hosts).private_key_and_cert_chain_pem.write_to_path(file)

    issue("127.0.0.1", "192.0.2.2", "removed")
    tls = Tls(cert_file=file)
    async with metadata.open(tmp_path / "m", addresses(1)[0], tls=tls, timeout=60) as store:
        await store.serve_etcd(0)
        contexts = store._protection.followed
        issue("192.0.2.2", "removed")
        refresh(contexts)
        assert all("not valid for 127.0.0.1;" in each.problem for each in contexts)
        issue("127.0.0.1")
        with capture_logs() as logs:
            refresh(contexts)
        assert not any(each.problem for each in contexts)
    lost = [line["names"] for line in logs if "names" in line]
    assert lost == ["192.0.2.2, removed"] * 2, "on the member's port, and on that of etcd's API"


async def test_etcds_api_serves_no_certificate_that_members_refuse(
    tmp_path, certificates, monkeypatch
):
    monkeypatch.setattr("raftlog.host.tls_context.READ_AGAIN_S", 0.05)
    both = tmp_path / "both.pem"

    def renew(tls):
        (tmp_path / "new").write_text(
            Path(tls.key_file).read_text() + Path(tls.cert_file).read_text()
        )
        (tmp_path / "new").replace(both)

    renew(member := certificates.member())
    tls = replace(member, cert_file=str(both), key_file=str(both))
    async with opened(tmp_path, addresses(1), {"tls": tls}) as stores:
        await until(lambda: stores)
        address = split((await stores[0].serve_etcd(addresses(1)[0])).removeprefix("https://"))
        former = await trio.to_thread.run_sync(ssl.get_server_certificate, address)
        with capture_logs() as logs:
            renew(certificates.client("no-member"))
            await until(lambda: any("stays in use" in line["event"] for line in logs))
        assert await trio.to_thread.run_sync(ssl.get_server_certificate, address) == former


async def test_clients_are_disconnected_when_their_certificates_expire(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    (address,), alice = addresses(1), certificates.client("alice")
    context = ssl.create_default_context(cafile=certificates.ca)
    context.load_cert_chain(alice.cert_file, alice.key_file)
    monkeypatch.setattr("metadata.store.host.etcd.FIRST_BYTES_US", 3_600_000_000)

    def read(url: str) -> bytes:
        with closing(HTTPSConnection(url.removeprefix("https://"), context=context)) as connection:
            connection.connect()
            connection.sock.settimeout(60)
            return connection.sock.recv(1)

    def expire_soon(der: bytes) -> Any:
        return parse_certificate(der)._replace(expires=datetime.now(UTC) + timedelta(seconds=0.3))

    monkeypatch.setattr(certificate_expiry, "parse_certificate", expire_soon)
    tls = certificates.member(client_cert_auth=True)
    async with metadata.open(tmp_path / "m", address, tls=tls) as store:
        assert await trio.to_thread.run_sync(read, await store.serve_etcd(0)) == b""
        ended = []
        monkeypatch.setattr(GuestUsers, "disconnected", lambda _, number: ended.append(number))
        async with metadata.connect(address, tls=alice, timeout=60) as client:
            await client.put("key", "value")
            await until(lambda: ended)


async def test_tls_alone_admits_clients_but_no_members(tmp_path, certificates) -> None:
    (address,) = addresses(1)
    stranger = Protection.of_client("", Tls(trusted_ca_file=certificates.ca))
    member = Protection.of_member("", "", certificates.member())
    async with metadata.open(tmp_path / "m", address, tls=certificates.member(), timeout=60):
        assert (await is_needed(address, member)).value is False
        assert (await is_needed(address, stranger)).error is not None
        with caught(Protection.admits_member, "self.check(sock.session)", "pass"):
            assert (await is_needed(address, stranger)).error is not None
