"""etcd's API on the port of a real member."""

import json
import socket
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import grpc
import pytest

import metadata.blocking
from metadata.store.etcd import messages
from metadata.store.host import etcd
from raftlog import free_ports
from raftlog.errors import Misconfigured
from tests.metadata.store.host.processes import PATIENCE_S


def _address() -> str:
    return f"127.0.0.1:{free_ports.pick(1)[0]}"


def test_grpc_json_and_the_stores_own_clients_see_the_same_keys(tmp_path: Path) -> None:
    with metadata.blocking.open(tmp_path / "store", _address()) as store:
        where = urlsplit(store.serve_etcd(0)).netloc
        with grpc.insecure_channel(where) as channel:
            put: Any = channel.unary_unary(
                "/etcdserverpb.KV/Put",
                request_serializer=lambda message: message.SerializeToString(),
                response_deserializer=messages.PutResponse.FromString,
            )
            revision = put(messages.PutRequest(key=b"a", value=b"1")).header.revision
        found = store.get("a")
        assert found is not None
        assert (found.value, found.modified) == (b"1", revision)
        connection = HTTPConnection(where, timeout=PATIENCE_S)
        connection.request("POST", "/v3/kv/range", json.dumps({"key": "YQ=="}))
        answer = json.loads(connection.getresponse().read())
        assert answer["kvs"][0]["value"] == "MQ=="
        connection.request("GET", "/health")
        assert json.loads(connection.getresponse().read())["health"] == "true"
        connection.close()


def test_a_client_that_never_reads_is_disconnected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd, "ALL_PENDING_BYTES_MAX", 1_000_000)
    with metadata.blocking.open(tmp_path / "store", _address()) as store:
        store.put("a", bytes(1_000_000))
        host, port = urlsplit(store.serve_etcd(0)).netloc.split(":")
        body = b'{"key":"YQ=="}'
        request = b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%b"
        with socket.create_connection((host, int(port)), timeout=PATIENCE_S) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            with pytest.raises(ConnectionError):
                while True:
                    client.sendall(request % (len(body), body) * 100)
                    time.sleep(0.01)
        assert store.get("a") is not None


def test_a_client_gets_only_the_keepalive_that_outlasts_outages(tmp_path, monkeypatch):
    kinds = []
    monkeypatch.setattr(etcd.system, "keep_alive", lambda sock, kind: kinds.append(kind))
    with metadata.blocking.open(tmp_path, _address(), sync=False) as store:
        connection = HTTPConnection(urlsplit(store.serve_etcd(0)).netloc, timeout=PATIENCE_S)
        connection.request("GET", "/version")
        connection.getresponse().read()
        connection.close()
    assert kinds == [etcd.system.ConnectionKind.ETCD_CLIENT]


def test_with_a_secret_the_api_stays_on_loopback(tmp_path: Path) -> None:
    with metadata.blocking.open(tmp_path / "store", _address(), secret="s") as store:
        with pytest.raises(Misconfigured, match="do not present"):
            store.serve_etcd("0.0.0.0:0")
        assert store.serve_etcd("127.0.0.1:0")


def test_only_members_serve_it(tmp_path: Path) -> None:
    address = _address()
    with (
        metadata.blocking.open(tmp_path / "store", address),
        metadata.blocking.connect(address) as client,
        pytest.raises(TypeError, match="member"),
    ):
        client.serve_etcd(0)


@pytest.mark.parametrize("advertise", ["", "https://store.example:443"])
def test_the_list_of_members_has_the_name_or_the_given_url(tmp_path: Path, advertise: str) -> None:
    where = _address().replace("127.0.0.1", "localhost")
    with metadata.blocking.open(tmp_path, _address(), sync=False) as store:
        url = store.serve_etcd(where, advertise=advertise)
        connection = HTTPConnection(where, timeout=PATIENCE_S)
        connection.request("POST", "/v3/cluster/member/list", "{}")
        (member,) = json.load(connection.getresponse())["members"]
        connection.close()
    assert member["clientURLs"] == [url] == [advertise or f"http://{where}"]


def test_a_member_that_stops_tells_quiet_watches_where_to_resume(tmp_path: Path) -> None:
    limits = metadata.StoreLimits(history_revisions=10)
    with metadata.blocking.open(tmp_path, _address(), limits=limits, sync=False) as store:
        where = urlsplit(store.serve_etcd(0)).netloc
        with closing(HTTPConnection(where, timeout=PATIENCE_S)) as http:
            http.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "YQ=="}}))
            lines = http.getresponse()
            assert next(lines)
            last = max(store.put("other", "") for _ in range(30))
            store.close()
            assert json.loads(next(lines))["result"]["header"]["revision"] == str(last)
