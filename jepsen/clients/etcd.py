"""Clients for etcd's keys, watches and lock, over the HTTP and JSON interface of its nodes."""

import http.client
import json
import socket
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from jepsen.clients.client import Client, Failed, Unknown, number_in
from jepsen.clients.key_value import CLIENTS, Found
from jepsen.clients.watches import PREFIX, Event, WatchClient, Watching

TIMEOUT_S: Final = 5.0
LOCK: Final = "lock"
LOCK_TTL_S: Final = 2
"""The shortest lease that etcd grants."""
RENEWED_S: Final = 0.5
"""The time limit for renewing a lease."""
_BROKEN: Final = (OSError, http.client.HTTPException, ValueError, KeyError)
"""Exceptions that mean that a request got no usable response."""


def _text(encoded: str) -> str:
    return b64decode(encoded).decode(errors="replace")


def _bytes(text: str) -> str:
    return b64encode(text.encode()).decode()


def _puts(values: Mapping[str, str]) -> list[Any]:
    return [
        {"requestPut": {"key": _bytes(key), "value": _bytes(value)}}
        for key, value in values.items()
    ]


class EtcdKeys:
    """Reads and conditionally writes keys through one etcd node. It also has the requests that
    faults need, to transfer leadership and to replace members."""

    def __init__(self, host: str, port: int, limit_s: float = TIMEOUT_S) -> None:
        self._address = host, port
        self._connection = http.client.HTTPConnection(host, port, timeout=limit_s)
        self._headers: dict[str, str] = {}

    def authenticate(self, name: str, password: str) -> None:
        """Send the next requests as this user."""
        found = self._ask({"name": name, "password": password}, "/v3/auth/authenticate")
        self._headers = {"Authorization": found["token"]}

    def _ask(self, request: Mapping[str, Any], path: str = "/v3/kv/txn") -> Any:
        try:
            self._connection.connect()
        except OSError as error:
            raise Failed(str(error)) from error
        try:
            self._connection.request("POST", path, json.dumps(request), self._headers)
            answer = self._connection.getresponse()
            document = json.load(answer)
        except _BROKEN as error:
            raise Unknown(str(error) or type(error).__name__) from error
        finally:
            self._connection.close()
        if answer.status != http.client.OK:
            raise Unknown(document.get("message", answer.reason))
        return document

    def get(self, keys: Sequence[str]) -> Found:
        wanted = [{"requestRange": {"key": _bytes(key)}} for key in keys]
        # A read has no effect, so an unknown outcome counts as a failure.
        try:
            answers = self._ask({"success": wanted})["responses"]
        except Unknown as error:
            raise Failed(str(error)) from error
        rows = [row for each in answers for row in each["response_range"].get("kvs", [])]
        return {_text(row["key"]): (_text(row["value"]), int(row["mod_revision"])) for row in rows}

    def put(self, values: Mapping[str, str], revisions: Mapping[str, int] | None = None) -> bool:
        compare = [
            {"key": _bytes(key), "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}
            for key, revision in (revisions or {}).items()
        ]
        request = {"compare": compare, "success": _puts(values)}
        return bool(self._ask(request).get("succeeded", False))

    def leads(self) -> bool:
        """Return whether the node considers itself the leader; False if it does not respond."""
        try:
            status = self._status()
        except Failed, Unknown:
            return False
        return bool(status["header"]["member_id"] == status.get("leader"))

    def hand_over(self, other: EtcdKeys) -> None:
        """Transfer leadership to another node, if this one leads."""
        target = other._status()["header"]["member_id"]
        self._ask({"targetID": target}, "/v3/maintenance/transfer-leadership")

    def members(self) -> list[dict[str, Any]]:
        """List the members of the etcd cluster. Those that have not joined yet have no name."""
        found: list[dict[str, Any]] = self._ask({"linearizable": True}, "/v3/cluster/member/list")[
            "members"
        ]
        return found

    def replace_member(self, peer_url: str) -> None:
        """Remove the member with this peer URL, and add a new member with the same URL."""
        for member in self.members():
            if peer_url in member["peerURLs"]:
                self._ask({"ID": member["ID"]}, "/v3/cluster/member/remove")
        self._ask({"peerURLs": [peer_url]}, "/v3/cluster/member/add")

    def _status(self) -> Any:
        return self._ask({}, "/v3/maintenance/status")

    def close(self) -> None:
        self._connection.close()


class EtcdChanges(EtcdKeys):
    """Writes and watches the keys below a fixed prefix, through one etcd node."""

    def change(self, values: Mapping[str, int]) -> int:
        puts = _puts({PREFIX + key: str(value) for key, value in values.items()})
        return int(self._ask({"success": puts})["header"]["revision"])

    def watch(self, after: int) -> Watching:
        try:
            return _EtcdEvents(*self._address, after)
        except _BROKEN as error:
            raise Failed(str(error) or type(error).__name__) from error


class _EtcdEvents:
    """Iterates over the events of one etcd watch. etcd sends all events of a revision in one line
    of its HTTP response."""

    def __init__(self, host: str, port: int, after: int) -> None:
        self.revision = after
        self._socket = socket.create_connection((host, port), TIMEOUT_S)
        connection = http.client.HTTPConnection(host, port)
        connection.sock = self._socket
        end = PREFIX[:-1] + chr(ord(PREFIX[-1]) + 1)
        span = {"key": _bytes(PREFIX), "range_end": _bytes(end), "start_revision": str(after + 1)}
        connection.request("POST", "/v3/watch", json.dumps({"create_request": span}))
        self._answers = connection.getresponse()
        self._socket.settimeout(None)  # changes may be rare, and `close` ends the wait

    def __iter__(self) -> Iterator[Event]:
        try:
            for line in self._answers:
                rows = [event["kv"] for event in json.loads(line)["result"].get("events", ())]
                for row in rows:
                    key, value = (
                        _text(row["key"]).removeprefix(PREFIX),
                        number_in(_text(row.get("value", ""))),
                    )
                    yield int(row["mod_revision"]), key, value
                if rows:
                    self.revision = int(rows[-1]["mod_revision"])
        except _BROKEN as error:
            raise Failed(str(error) or type(error).__name__) from error
        raise Failed("the watch ended")

    def close(self) -> None:
        with suppress(OSError):  # it may be closed already
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


class EtcdLock(EtcdKeys):
    """A `Client` that uses etcd's own lock, as a process that trusts the lock would.

    Like a command run by `etcdctl lock`, it renews its lease, and continues even if that fails. The
    resource that the lock protects does not check a fencing token.
    """

    def __init__(self, host: str, port: int) -> None:
        super().__init__(host, port)
        self._renewing = EtcdKeys(host, port, RENEWED_S)
        self._lease = ""
        self._token = 0

    def invoke(self, f: str, value: Any) -> int:
        if f == "acquire":
            self._lease = self._ask({"TTL": LOCK_TTL_S}, "/v3/lease/grant")["ID"]
            wanted = {"name": _bytes(LOCK), "lease": self._lease}
            self._token = int(self._ask(wanted, "/v3/lock/lock")["header"]["revision"])
        elif f == "release":
            self._ask({"ID": self._lease}, "/v3/lease/revoke")
        else:
            with suppress(Failed, Unknown):
                self._renewing._ask({"ID": self._lease}, "/v3/lease/keepalive")
        return self._token

    def close(self) -> None:
        """Revoke the lease, so that the next holder need not wait for it to expire."""
        with suppress(Failed, Unknown):
            self._renewing._ask({"ID": self._lease}, "/v3/lease/revoke")
        super().close()


def etcd_client(kind: str, host: str, port: int) -> Client:
    """Create a test client for any server with etcd's API. `kind` says which operations it
    executes, such as `register`, `lock` or `watch`."""
    if kind == "lock":
        return EtcdLock(host, port)
    if kind == "watch":
        return WatchClient(EtcdChanges(host, port))
    return CLIENTS[kind](EtcdKeys(host, port))
