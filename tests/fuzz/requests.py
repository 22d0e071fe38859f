"""Valid requests for all methods of etcd's API, in sequences that make sense."""

from functools import cache
from typing import Any

from metadata.store.etcd.call import Method
from metadata.store.host.etcd import api_of
from tests.fuzz.store import LEASE, PASSWORD, running

_ALL = {"key": b"a", "range_end": b"\0"}
_PUT = {"key": b"a", "value": b"new", "lease": LEASE, "prev_kv": True}
_TXN = {
    "compare": [{"key": b"a", "target": 3, "value": b"1"}, {**_ALL, "result": 1, "version": 0}],
    "success": [{"request_put": _PUT}, {"request_txn": {"success": [{"request_range": _ALL}]}}],
    "failure": [{"request_delete_range": _ALL}],
}
_WATCH = {**_ALL, "start_revision": 2, "prev_kv": True, "fragment": True, "filters": [1]}
_LEADER = {"leader": {"name": b"e", "key": b"e/7", "rev": 6, "lease": LEASE}}
_CREDENTIALS = {"name": "bob", "password": PASSWORD.decode()}
_SESSIONS: list[dict[str, dict[str, Any]]] = [
    {"Put": _PUT, "Range": {**_ALL, "limit": 1, "revision": 3, "sort_order": 2, "sort_target": 4}},
    {"Txn": _TXN, "Compact": {"revision": 3}, "DeleteRange": {**_ALL, "prev_kv": True}},
    {"LeaseGrant": {"TTL": 5, "ID": 8}, "LeaseTimeToLive": {"ID": LEASE, "keys": True}},
    {"LeaseLeases": {}, "LeaseRevoke": {"ID": LEASE}, "LeaseKeepAlive": {"ID": LEASE}},
    {"Watch": {"create_request": _WATCH}, "Put": _PUT},
    {"Range": _ALL, "Watch": {"progress_request": {}}},
    {"Lock": {"name": b"l", "lease": LEASE}, "Unlock": {"key": b"l/7"}},
    {
        "Campaign": {"name": b"e", "lease": LEASE, "value": b"v"},
        "Leader": {"name": b"e"},
        "Proclaim": {**_LEADER, "value": b"w"},
        "Resign": _LEADER,
        "Observe": {"name": b"e"},
    },
    {"MemberList": {}, "MemberAdd": {"peerURLs": ["http://member:2"]}, "MemberPromote": {"ID": 2}},
    {"MemberUpdate": {"ID": 1, "peerURLs": ["http://[::1]:3"]}, "MemberRemove": {"ID": 2}},
    {"Alarm": {"action": 1, "alarm": 1}, "Status": {}, "Defragment": {}, "Hash": {}},
    {"HashKV": {"revision": 3}, "MoveLeader": {"targetID": 1}, "Snapshot": {}},
    {
        "UserAdd": _CREDENTIALS,
        "UserChangePassword": _CREDENTIALS,
        "Authenticate": _CREDENTIALS,
        "UserGet": {"name": "bob"},
        "UserDelete": {"name": "bob"},
    },
    {
        "RoleAdd": {"name": "r"},
        "RoleGrantPermission": {"name": "r", "perm": {"permType": 1, **_ALL}},
        "UserGrantRole": {"user": "ann", "role": "r"},
        "RoleGet": {"role": "r"},
        "RoleRevokePermission": {"role": "r", **_ALL},
        "UserRevokeRole": {"name": "ann", "role": "r"},
        "RoleDelete": {"role": "r"},
    },
    {"AuthStatus": {}, "UserList": {}, "RoleList": {}, "AuthDisable": {}, "AuthEnable": {}},
    {"Check": {}},
]


@cache
def methods() -> list[Method]:
    with running(0) as store:
        return list(api_of(store.members[1], "fuzz", "").paths.values())


@cache
def sessions() -> list[list[tuple[Method, Any]]]:
    named = {each.path.rpartition("/")[2]: each for each in reversed(methods())}
    return [
        [(named[name], named[name].request(**fields)) for name, fields in session.items()]
        for session in _SESSIONS
    ]
