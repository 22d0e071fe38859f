"""The pages of the store, for a store in this process."""

import math
from dataclasses import replace

import pytest
import trio
import trustme

import metadata
from cli.servers.console.routes import url
from cli.servers.console.views import store as pages
from metadata.store.host import dialling
from raftlog import free_ports
from raftlog.errors import PeerFault
from tests.cli.servers.console.kit import opened
from tests.cli.servers.console.subjects import MARKUP
from tests.cli.servers.web.kit import started

ODD_KEYS = [b"a/b", b"..", b"~", b"\xff\x00\\x41", MARKUP.encode(), "é\u202e\n".encode()]


@pytest.fixture
async def tab(quiet):
    async with opened(started(nodes=1)) as own:
        yield own


@pytest.fixture
async def store(tmp_path, monkeypatch):
    """With a secret. The brokers seem to name its address."""
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"

    async def ports(client):
        return pages.Ports([address], has_tls=False)

    monkeypatch.setattr(pages, "_ports", ports)
    monkeypatch.setattr(pages, "TIMEOUT_S", 120.0)
    async with metadata.open(tmp_path, address, secret="open", sync=False, timeout=120) as own:
        yield own


async def test_without_a_store_the_page_says_how_to_get_one(tab):
    assert "store.listener" in (await tab.get("/store")).text


@pytest.mark.soak
async def test_keys_their_history_leases_and_locks(tab, store, monkeypatch):
    monkeypatch.setattr(pages, "KEYS", 4)
    monkeypatch.setattr(pages, "VERSIONS", 2)
    for key in ODD_KEYS:
        await store.put(key, key)
    assert (await tab.post("/store/login", secret="open")).status == 200
    first = await tab.data("/store")
    rest = await tab.data(url("/store", **{"from": first["next"]}))
    names = [each["key"] for each in first["entries"] + rest["entries"]]
    found = [(await tab.get(url("/store/keys/{}/value", name))).body for name in names]
    assert found == sorted(ODD_KEYS) and rest["next"] is None
    assert (await tab.data(url("/store", prefix=r"\xff")))["count"] == 1
    for path in ("/store", url("/store/keys/{}", MARKUP)):
        text = (await tab.get(path)).text
        assert "&lt;img" in text and "<img src=x" not in text

    revisions = [await store.put("counter", str(number)) for number in range(3)]
    page = await tab.data("/store/keys/counter")
    assert [each["value"]["text"] for each in page["versions"]] == ["2", "1"]
    older = f"/store/keys/counter?revision={page['older']}"
    assert (await tab.data(older))["end"] == "created"
    await store.compact(revisions[1])
    assert (await tab.data(older))["end"] == "compacted"

    async with store.elect("jobs/leader", "host-1", ttl=600) as held:
        await store.put("jobs/leader/1", "not a waiter")
        waiter = await store.grant(600)
        await store.put(f"jobs/leader/{waiter:x}", "host-2", lease=waiter)
        (lock,) = (await tab.data("/store/locks"))["locks"]
        holder = lock["holder"]
        assert (lock["name"], lock["waiting"]) == ("jobs/leader", 1)
        assert (holder["value"]["text"], holder["created"]) == ("host-1", held.token)
        (lease,) = (await tab.data(f"/store/leases?q={holder['lease']}"))["leases"]["rows"]
        assert (lease["lease"], lease["key_count"]) == (str(held.lease.id), 1)
        for path in ("/store/locks", "/store/leases"):
            assert holder["lease"] in (await tab.get(path)).text


async def test_the_search_for_a_deletion_ends_at_the_present(tab, store, monkeypatch):
    monkeypatch.setattr(pages, "WATCH_S", math.inf)
    await tab.post("/store/login", secret="open")
    deletions = []
    for _ in range(2):
        deletions.append(await store.put("gone", "v") + 1)
        await store.delete("gone")
    await store.put("other", "v")
    with trio.fail_after(120):
        assert (await tab.data("/store/keys/never"))["deleted"] is None
        assert (await tab.data("/store/keys/gone"))["deleted"] == deletions[1]
        earlier = await tab.data(f"/store/keys/gone?revision={deletions[0]}")
        assert earlier["deleted"] == deletions[0]


async def test_keys_and_locks_are_sorted_over_all_their_pages(tab, store, monkeypatch):
    async def listed(path, name, field):
        pages = [await tab.data(f"{path}&page={number}") for number in (1, 2)]
        return "".join(row[field][-1] for page in pages for row in page[name])

    monkeypatch.setattr(pages, "KEYS", 2)
    leases = [await store.grant(600) for _ in range(2)]
    for name in "bcab":
        await store.put(f"k/{name}", name)
    for name, lease in (("y", 0), ("z", 0), ("x", 0), ("z", 1)):
        await store.put(f"{name}/{leases[lease]:x}", "", lease=leases[lease])
    await tab.post("/store/login", secret="open")
    for order, wanted in (("-key", "cba"), ("-modified", "bac")):
        assert await listed(f"/store?prefix=k/&sort={order}", "entries", "key") == wanted
    for order, wanted in (("token", "yzx"), ("-waiting", "zxy")):
        assert await listed(f"/store/locks?sort={order}", "locks", "name") == wanted
    assert (await tab.data("/store/locks"))["next"].startswith("z/")
    assert "1 to 2 of 7" in (await tab.get("/store?sort=version")).text
    monkeypatch.setattr(pages, "SORTED_MAX", 3)
    assert "Give a longer prefix" in (await tab.get("/store?sort=version")).text
    assert (await tab.get("/store?sort=key")).status == 200


async def test_a_wrong_secret_is_told_from_a_store_that_is_down(tab, store, monkeypatch):
    assert (await tab.data("/store"))["reason"] == "the store needs its secret"
    wrong = await tab.post("/store/login", secret="shut")
    assert wrong.status == 403 and "needs its secret, not this one" in wrong.text

    async def silent(connector, host, port, *_):
        raise PeerFault(f"{host}:{port}: no response")

    monkeypatch.setattr(dialling, "dial", silent)
    down = await tab.post("/store/login", secret="shut")
    assert down.status == 503 and "No member of the store responds" in down.text


@pytest.mark.soak
async def test_each_session_needs_the_stores_own_login(tab, store):
    await store.put("jobs/1", "mine")
    await store.put("private", "theirs")
    for name in ("root", "alice"):
        await store.add_user(name, f"{name}-password")
        await store.add_role(name)
        await store.grant_role(name, name)
    await store.grant_permission("alice", "read", prefix="jobs/")
    await store.enable_auth()
    right = {"secret": "open", "user": "alice", "password": "alice-password"}
    for wrong in ({"secret": "shut"}, {"password": "guess"}, {"user": "", "password": ""}):
        assert (await tab.post("/store/login", **right | wrong)).status == 403
    assert (await tab.post("/store/login", **right)).status == 200
    assert (await tab.data("/store"))["access"] == "denied"
    assert (await tab.get("/store/keys/private/value")).status == 403
    assert "mine" in (await tab.get("/store?prefix=jobs/")).text
    other = (await tab.another().get("/store?prefix=jobs/", cached=True)).text
    assert "Log in to the store" in other and "mine" not in other
    await tab.post("/store/logout")
    assert (await tab.data("/store?prefix=jobs/"))["access"] == "login"


@pytest.mark.soak
async def test_a_store_with_tls_is_trusted_as_the_brokers_are(tab, tmp_path, monkeypatch):
    address, authority = f"127.0.0.1:{free_ports.pick(1)[0]}", trustme.CA()
    own = tmp_path / "own.pem"
    certificate = authority.issue_cert("127.0.0.1", common_name="member")
    certificate.private_key_and_cert_chain_pem.write_to_path(own)

    async def ports(client):
        return pages.Ports([address], has_tls=True)

    monkeypatch.setattr(pages, "_ports", ports)
    monkeypatch.setattr(pages, "TIMEOUT_S", 120.0)
    tls = metadata.Tls(cert_file=own, peer_cert_allowed_cn=["member"])
    async with metadata.open(tmp_path / "store", address, tls=tls, sync=False, timeout=120):
        page = await tab.get("/store")
        assert page.status == 503 and "certificate" in page.text
        trusting = (("ssl.ca.pem", authority.cert_pem.bytes().decode()),)
        tab.site.logins.target = replace(tab.site.logins.target, client_settings=trusting)
        assert (await tab.data("/store"))["count"] == 0


async def test_only_a_console_without_logins_lends_its_certificate(tab, tmp_path, monkeypatch):
    address, authority = f"127.0.0.1:{free_ports.pick(1)[0]}", trustme.CA()
    own, trusted = tmp_path / "own.pem", tmp_path / "ca.pem"
    authority.cert_pem.write_to_path(trusted)
    member = authority.issue_cert("127.0.0.1", common_name="member")
    member.private_key_and_cert_chain_pem.write_to_path(own)
    console = authority.issue_cert("console", common_name="console")
    settings = {
        "ssl.ca.pem": trusted.read_text(),
        "ssl.certificate.pem": console.cert_chain_pems[0].bytes().decode(),
        "ssl.key.pem": console.private_key_pem.bytes().decode(),
    }

    async def ports(client):
        return pages.Ports([address], has_tls=True)

    async def page(protocol):
        given = tuple((settings | {"security.protocol": protocol}).items())
        tab.site.logins.target = replace(tab.site.logins.target, client_settings=given)
        return await tab.get("/store")

    monkeypatch.setattr(pages, "_ports", ports)
    monkeypatch.setattr(pages, "TIMEOUT_S", 120.0)
    tls = metadata.Tls(
        cert_file=own,
        trusted_ca_file=trusted,
        client_cert_auth=True,
        peer_cert_allowed_cn=["member"],
    )
    async with metadata.open(tmp_path / "s", address, tls=tls, sync=False, timeout=120) as store:
        await store.put("key", "protected")
        assert (await page("SASL_SSL")).status == 503
        assert "protected" in (await page("SSL")).text
