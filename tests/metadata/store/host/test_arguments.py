"""Every public argument and option is checked at the call, and a mistake ends with that call."""

import inspect
import math
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import fields
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import tooz

import metadata
import metadata.aio
import metadata.blocking
from metadata.syncobj import SyncObj, SyncObjConf
from metadata.tooz import Driver
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

MISTAKES = (TypeError, ValueError, metadata.Refused, metadata.Misconfigured)
NEVER = (object(), {"a": 1}, [object()], 1j)
"""No argument has such a value."""
NO_BYTES = (*NEVER, 0, 5, 1.5, True, "\ud800")
NO_KEY = (*NO_BYTES, bytes(2 * 1024**2))
NO_NUMBER = (*NEVER, "x", b"x", 1.5, math.nan, math.inf, True, 2**63, 2**64, -(2**63) - 1)
NO_REVISION = (*NO_NUMBER, -1, "1")
NO_SECONDS = (*NEVER, "1", b"1", math.nan, True)
NO_TEXT = (*NEVER, 5, b"x", True)
NO_FLAG = (*NEVER, "false", "", 2, 0.5)
NO_NAME = (*NO_TEXT, "\ud800", "x" * 2 * 1024**2)
NO_PATH = (*NO_TEXT, None, "", "a\0b")
NO_ADDRESS = (*NEVER, None, b"x", True, "", "x", "[127.0.0..1]:1", "[a%b]:1", "127.0.0.1:65536")
NO_MEMBER = (*NO_ADDRESS, 5, "[1:2:3]:1", "a." * 200 + "a:1")
NO_LIST = (*NEVER, None, 5, "ab", [True], [("a",)], [None])
WRONG: dict[str, tuple[Any, ...]] = {
    **dict.fromkeys(("prefix", "start", "end"), NO_KEY),
    "key": (*NO_KEY, ""),
    "value": (*NO_KEY, None),
    **dict.fromkeys(("revision", "limit", "after"), NO_REVISION),
    "lease": (*NO_NUMBER, None),
    "ttl": (*NO_REVISION, 0, None),
    **dict.fromkeys(("lock.ttl", "elect.ttl", "page_size", "attempts"), (*NO_REVISION, 0)),
    **dict.fromkeys(("lock.lease", "elect.lease"), (*NO_NUMBER, 1)),
    "lock.limit": (*NO_REVISION, 0, None),
    "function": (*NEVER, None, "a"),
    "max_age": (*NO_SECONDS, -1, None),
    "wait": NO_SECONDS,
    "timeout": NO_SECONDS,
    **dict.fromkeys(("keys_only", "allow_stale"), NO_FLAG),
    "when": (*NO_LIST, [metadata.get("a")], metadata.version("a") == 0),
    **dict.fromkeys(("then", "otherwise"), (*NO_LIST, metadata.delete("a"))),
    **dict.fromkeys(("name", "user", "role", "password"), NO_NAME),
    "access": (*NO_TEXT, None, "all"),
    **dict.fromkeys(("address", "new_address"), NO_MEMBER),
    "serve_etcd.address": (*NO_ADDRESS, -1, 65_536),
    "serve_metrics.address": (*NO_ADDRESS, -1, 65_536),
    "tls": (*NEVER, "no", 5),
    "advertise": (*NO_TEXT, "a:1", "ftp://a:1", "http://a", "http://a:1/b", "http://0.0.0.0:1"),
    **dict.fromkeys(("file", "directory"), NO_PATH),
}
OF_OPTIONS = {
    "on_failure": ["exit", 1],
    **WRONG,
    "peers": (*NO_LIST, ["x"], ["[127.0.0..1]:1"]),
    "timeout": (*NO_SECONDS, None, 0, -1, math.inf),
    "bump_revision": (*NO_REVISION, 0, 10**12 + 1),
    "limits": (*NEVER, 5, (1, 2)),
    "secret": (*NO_TEXT, None, "\ud800"),
    "peer_secret": (*NO_TEXT, "\ud800"),
    **dict.fromkeys(("alternate_secret", "alternate_peer_secret"), (*NO_TEXT, "\ud800", "alone")),
    "listen": (*NO_TEXT, "x", "[127.0.0..1]:1"),
    **dict.fromkeys(("sync", "unsafe_open"), (*NO_FLAG, None)),
    **dict.fromkeys(("secret_optional", "peer_secret_optional"), (*NO_FLAG, None)),
    "moved": (*NEVER, "a:1=b:1", {"a:1": "x"}, {"a:1": "b:1", "b:1": "a:1"}),
    "objects": (*NEVER, 5),
    "tls": (*NEVER, "no", 5, True),
    "password": NO_TEXT,
    "addresses": (*NO_ADDRESS, 5),
}
METHODS = sorted(
    name
    for name, method in inspect.getmembers(metadata.Store, inspect.isfunction)
    if not name.startswith("_") and name not in ("end", "fail")
)


def address() -> str:
    return f"127.0.0.1:{free_ports.pick(1)[0]}"


def refuses(call: Callable[..., Any], *arguments: Any, **named: Any) -> bool:
    try:
        result = call(*arguments, **named)
        if isinstance(result, AbstractContextManager):
            with result:
                pass
    except MISTAKES:
        return True
    return False


@pytest.fixture(scope="module")
def stores(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Any, Any]]:
    """A member and its client, with a key, a user, a role and a lease."""
    own = address()
    with (
        metadata.blocking.open(tmp_path_factory.mktemp("store"), own, sync=False) as member,
        metadata.blocking.connect(own) as client,
    ):
        member.put("a", "1")
        member.add_user("a", None)
        member.add_role("a")
        yield member, client


@pytest.fixture(autouse=True)
def cheap_hashes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("metadata.store.auth.passwords.COST", 4)


def test_the_three_apis_have_the_same_methods() -> None:
    assert len(METHODS) > 30
    for kind in (metadata.blocking.Store, metadata.aio.Store):
        assert {*METHODS} <= {*dir(kind)}


@pytest.mark.parametrize("name", METHODS)
def test_a_wrong_argument_is_refused_and_changes_nothing(stores: Any, name: str) -> None:
    member, _ = stores
    own = member.members()[0].address
    right = {
        **dict.fromkeys(("key", "prefix", "value", "name", "user", "role", "password"), "a"),
        "address": 0 if name.startswith("serve") else own,
        "new_address": own,
        "lease": member.grant(60),
        "ttl": 60,
        "function": lambda value: "2",
        "revision": 1,
        "access": "read",
        "file": "",
    }
    _, *parameters = inspect.signature(getattr(metadata.Store, name)).parameters.values()
    needed = {each.name: right[each.name] for each in parameters if each.default is each.empty}
    before = member.status()._replace(age_ms=0)
    accepted = [
        (parameter.name, repr(wrong)[:20])
        for store in stores
        for parameter in parameters
        for wrong in WRONG.get(f"{name}.{parameter.name}") or WRONG[parameter.name]
        if not refuses(getattr(store, name), **needed | {parameter.name: wrong})
    ]
    assert accepted == []
    assert member.status()._replace(age_ms=0)[:5] == before[:5]
    for store in stores:
        assert store.get("a").value == b"1"
    # While a call is open, the client may ask for the member's status, whose answer comes later.
    wait_for(lambda: not len(stores[1].thread.store._rpc), 5, "the end of all calls")


def test_a_wrong_option_is_refused_before_a_file_is_made(stores: Any, tmp_path: Path) -> None:
    stores[0].save(tmp_path / "file")
    member, new = stores[0].members()[0].address, {"directory": tmp_path / "new"}
    credentials = {"user": "a", "password": "a"}
    accepted = []
    for function, call, needed in (
        (metadata.open, metadata.blocking.open, {**new, "address": address()}),
        (metadata.restore, metadata.restore, {**new, "address": member, "file": tmp_path / "file"}),
        (metadata.connect, connect, {"addresses": member, **credentials}),
    ):
        for name in inspect.signature(function).parameters:
            for wrong in OF_OPTIONS[name]:
                if not refuses(call, **needed | {name: wrong}):
                    accepted.append((function.__name__, name, repr(wrong)[:20]))
    for name in metadata.StoreLimits._fields:
        for wrong in (*NO_SECONDS, None, -1):
            limits = metadata.StoreLimits(**{name: wrong})
            if not refuses(metadata.blocking.open, tmp_path / "new", address(), limits=limits):
                accepted.append(("StoreLimits", name, repr(wrong)))
    assert accepted == []
    assert refuses(metadata.blocking.open, tmp_path / "new", address(), cancel=True)
    assert refuses(stores[1].watch, "a", timeout="1")
    assert [each.name for each in tmp_path.iterdir()] == ["file"]


def connect(addresses: Any, **options: Any) -> Any:
    return metadata.blocking.connect(addresses, **options)


@pytest.mark.parametrize("name", [each.name for each in fields(metadata.Tls)])
def test_a_wrong_option_of_tls_is_refused(name: str) -> None:
    for wrong in (object(), 5, [5], 1.5):
        assert refuses(metadata.Tls, **{name: wrong})


@pytest.mark.parametrize(
    "settings",
    [{"fsync": "no"}, {"password": 5}, {"bindAddress": "x"}, {"directory": 5}],
    ids=str,
)
def test_a_wrong_setting_of_syncobj_is_refused_by_its_constructor(settings: Any) -> None:
    assert refuses(SyncObj, address(), [], SyncObjConf(**settings))


def test_an_empty_end_deletes_nothing(stores: Any) -> None:
    for store in stores:
        store.put("z", "1")
        for bounds in ({"start": "a", "end": ""}, {"end": b""}, {"start": "", "end": ""}):
            with pytest.raises(metadata.InvalidRequest, match="end is empty"):
                store.delete(**bounds)
        assert store.count() == 2
        assert store.delete(start="b") == 1


def test_a_permission_without_an_end_can_be_given_back_as_it_is_listed(stores: Any) -> None:
    store = stores[1]
    store.grant_permission("a", "read", start="b")
    ((_, key, end),) = store.permissions("a")
    assert end == b""
    store.revoke_permission("a", start=key, end=end)
    assert store.permissions("a") == []


def test_a_lease_stands_for_its_id(stores: Any) -> None:
    for store in stores:
        with store.lease(30) as lease:
            assert 0 < store.keep_alive(lease) <= 30
            store.txn(then=[metadata.put("z", "1", lease)])
            store.revoke(lease)
            assert store.get("z") is None


def test_limits_may_be_any_numbers(tmp_path: Path) -> None:
    limits: Any = metadata.StoreLimits(history_revisions=math.inf, quota_bytes=1e9)
    with (
        metadata.blocking.open(tmp_path, own := address(), limits=limits, sync=False),
        metadata.blocking.connect(own) as client,
    ):
        client.put("a", "1")
        assert client.status().quota_bytes == 10**9


@pytest.mark.parametrize("name", ["timeout", "membership_timeout", "lock_timeout"])
def test_a_wrong_option_of_tooz_is_refused_before_the_start(name: str) -> None:
    for wrong in ("0", "-1", "nan", "inf", "soon"):
        with pytest.raises(tooz.ToozError, match=f"^{name} must be a number"):
            Driver(b"me", urlsplit(f"quorate://{address()}"), {name: [wrong]})
