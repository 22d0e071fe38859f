"""The same random requests of several users get the same answers from etcd 3.6 and from a store."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import MessageToDict

import metadata.blocking
from metadata.store.etcd import messages
from tests.kits.programs import etcd_release
from tests.kits.store import real_etcd as etcd
from tests.kits.store.etcd_commands import run
from tests.metadata.store.security.addresses import addresses

pytestmark = [pytest.mark.live, pytest.mark.soak]

REQUESTS = 2_500
PATIENCE_S = 60.0
USERS, ROLES, LEASES = ("root", "alice", "bob"), ("root", "x", "y"), (1, 2)
KEYS = (b"a", b"b", b"c", b"d")
GRANTED = ((b"a", b"c"), (b"b", b""), (b"c", b"\0"), (b"d", b"e"), (b"", b""), (b"z", b"a"))
"""One range for each first key: of several, etcd changes only the first, and repeats the others."""
NAMES = {"Compact": "Compaction"}
OF_THE_MEMBER = ("Status", "MemberList", "Hash", "HashKV", "Defragment", "Snapshot")
"""Of these, only errors are compared."""


class Server:
    """What answers at a port, and the last token of each user."""

    def __init__(self, address: str) -> None:
        self._channel = grpc.insecure_channel(address)
        self.tokens = {"stranger": "unknown.1"}

    def ask(self, user: str, method: str, /, **fields: Any) -> Any:
        """The first response without what differs between clusters, or the error."""
        service, name = method.split("/")
        kind = NAMES.get(name, f"Auth{name.removeprefix('Auth')}" if service == "Auth" else name)
        request = getattr(messages, f"{kind}Request")(**fields).SerializeToString()
        call = self._channel.stream_stream(f"/etcdserverpb.{method}")
        token = [("token", self.tokens[user])] if user in self.tokens else []
        responses = call(iter([request]), PATIENCE_S, token, wait_for_ready=True)
        try:
            response = getattr(messages, f"{kind}Response").FromString(next(responses))
        except grpc.RpcError as error:
            return error.code(), error.details()
        finally:
            responses.cancel()
        found = MessageToDict(response, preserving_proto_field_name=True)
        if name == "Authenticate":
            self.tokens[fields["name"]] = found.pop("token")
        if name == "LeaseLeases":
            return sorted([each.ID for each in response.leases])
        if name == "LeaseTimeToLive":
            return response.grantedTTL, sorted(response.keys)
        return {} if name in OF_THE_MEMBER else {**found, "header": None}

    def close(self) -> None:
        self._channel.close()


@contextmanager
def store(directory: Path) -> Iterator[Server]:
    with metadata.blocking.open(directory, addresses(1)[0]) as member:
        with closing(Server(member.serve_etcd(0).removeprefix("http://"))) as server:
            yield server


@contextmanager
def original(directory: Path) -> Iterator[tuple[Server, str]]:
    with etcd.running(directory, etcd_release.program(), "--bcrypt-cost=4") as found:
        address = f"127.0.0.1:{found.port}"
        with closing(Server(address)) as server:
            yield server, address


def span(random: Random) -> dict[str, Any]:
    key = random.choice(KEYS)
    return {"key": key, "range_end": random.choice([b"", b"", b"\0", bytes([key[0] + 1]), b"e"])}


def of_keys(random: Random, nested: int = 0) -> tuple[str, str, dict[str, Any]]:
    """A method, its name in a transaction, and its fields."""
    previous = random.random() < 0.3
    match random.randrange(5 if nested < 2 else 4):
        case 0:
            return "Range", "range", span(random)
        case 1:
            return "DeleteRange", "delete_range", {**span(random), "prev_kv": previous}
        case 2 | 3:
            lease = random.choice([0, *LEASES])
            return "Put", "put", {"key": random.choice(KEYS), "lease": lease, "prev_kv": previous}
    parts = [of_keys(random, nested + 1) for _ in range(2)]
    then, otherwise = ([{f"request_{name}": fields}] for _, name, fields in parts)
    otherwise *= random.randrange(2)  # not both: etcd serves an empty transaction without a user
    compare = [{**span(random), "version": 1}] * random.randrange(2)
    return "Txn", "txn", {"compare": compare, "success": then, "failure": otherwise}


def request(random: Random) -> tuple[str, dict[str, Any]]:
    """A method and its fields. Those that build up are more frequent than those that remove."""
    user, role = random.choice([*USERS * 6, ""]), random.choice([*ROLES[1:] * 6, "root", ""])
    (key, end), lease = random.choice(GRANTED), random.choice(LEASES)
    password = random.choice(["one"] * 9 + ["two"])
    permission = {"key": key, "range_end": end, "permType": random.choice([0, 1, 2, 2])}
    method, _, fields = of_keys(random)
    options = {"no_password": user == "bob" and random.random() < 0.3}
    choices: list[tuple[float, str, dict[str, Any]]] = [
        (30, f"KV/{method}", fields),
        (4, "Watch/Watch", {"create_request": span(random)}),
        (12, "Auth/Authenticate", {"name": user, "password": password}),
        (2, "Auth/UserAdd", {"name": user, "password": password, "options": options}),
        (0.3, "Auth/UserDelete", {"name": user}),
        (0.5, "Auth/UserChangePassword", {"name": user, "password": password}),
        (3, "Auth/UserGrantRole", {"user": user, "role": "root" if user == "root" else role}),
        (2, "Auth/UserRevokeRole", {"name": user, "role": random.choice(ROLES)}),
        (2, "Auth/UserGet", {"name": user or "nobody"}),
        (2, "Auth/RoleAdd", {"name": role}),
        (0.3, "Auth/RoleDelete", {"role": role}),
        (
            5,
            "Auth/RoleGrantPermission",
            {"name": role, "perm": permission if lease > 1 or key else None},
        ),
        (2, "Auth/RoleRevokePermission", {"role": role, "key": key, "range_end": end}),
        (2, "Auth/RoleGet", {"role": role}),
        (2, "Auth/AuthEnable", {}),
        (0.2, "Auth/AuthDisable", {}),
        *[(0.7, f"Auth/{name}", {}) for name in ("AuthStatus", "UserList", "RoleList")],
        (3, "Lease/LeaseGrant", {"ID": lease, "TTL": 100_000}),
        *[(1.5, f"Lease/Lease{name}", {"ID": lease}) for name in ("Revoke", "KeepAlive")],
        (2, "Lease/LeaseTimeToLive", {"ID": lease, "keys": random.random() < 0.7}),
        (1, "Lease/LeaseLeases", {}),
        (0.5, "KV/Compact", {"revision": 2**40}),
        (0.5, "Cluster/MemberList", {}),
        (0.5, "Cluster/MemberUpdate", {"ID": 7, "peerURLs": ["http://127.0.0.1:1"]}),
        (0.5, "Maintenance/Alarm", {"action": random.choice([0, 2]), "alarm": 1}),
        *[(0.2, f"Maintenance/{name}", {}) for name in OF_THE_MEMBER if name != "MemberList"],
    ]
    return random.choices(choices, [each[0] for each in choices])[0][1:]


def test_requests_of_several_users_are_answered_alike(tmp_path: Path) -> None:
    seed = Random().getrandbits(32)
    random, errors = Random(seed), set[str]()
    with original(tmp_path) as (theirs, _), store(tmp_path / "store") as ours:
        for number in range(REQUESTS):
            method, fields = request(random)
            user = random.choice([*USERS * 4, "root", "root", "", "stranger"])
            wanted = theirs.ask(user, method, **fields)
            assert ours.ask(user, method, **fields) == wanted, (seed, number, user, method, fields)
            if isinstance(wanted, tuple):
                errors.add(str(wanted[1]))
    assert {"etcdserver: permission denied", "etcdserver: invalid auth token"} < errors, seed


def secure(server: Server) -> None:
    for method, fields in (
        ("UserAdd", {"name": "root", "password": "root's"}),
        ("UserGrantRole", {"user": "root", "role": "root"}),
        ("UserAdd", {"name": "alice", "password": "alice's"}),
        ("RoleAdd", {"name": "x"}),
        ("RoleGrantPermission", {"name": "x", "perm": {"key": b"b", "range_end": b"\0"}}),
        ("UserGrantRole", {"user": "alice", "role": "x"}),
        ("AuthEnable", {}),
    ):
        assert server.ask("", f"Auth/{method}", **fields) == {"header": None}


def check_secured(server: Server) -> None:
    assert server.ask("", "KV/Range", key=b"c")[1] == "etcdserver: user name is empty"
    assert server.ask("", "Auth/Authenticate", name="alice", password="alice's") == {"header": None}
    assert server.ask("alice", "KV/Range", key=b"c") == {"header": None}
    assert server.ask("alice", "KV/Range", key=b"a")[1] == "etcdserver: permission denied"


def test_users_move_from_etcd_and_back(tmp_path: Path) -> None:
    there, back, (address,) = tmp_path / "there.db", tmp_path / "back.db", addresses(1)
    with original(tmp_path) as (theirs, endpoint):
        secure(theirs)
        run("etcdctl", "--endpoints", endpoint, "--user", "root:root's", "snapshot", "save", there)
    metadata.restore(there, tmp_path / "store", address)
    with metadata.blocking.open(tmp_path / "store", address) as member:
        endpoint = member.serve_etcd(0).removeprefix("http://")
        with closing(Server(endpoint)) as ours:
            check_secured(ours)
        member.set_password("alice", "alice's")
        run("etcdctl", "--endpoints", endpoint, "--user", "root:root's", "snapshot", "save", back)
    (again := tmp_path / "again").mkdir()
    run("etcdutl", "snapshot", "restore", back, "--data-dir", again / "data")
    with original(again) as (theirs, _):
        check_secured(theirs)
