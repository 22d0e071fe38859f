"""Large answers over real connections: the store's own protocol, gRPC and the gateway."""

import json
from base64 import b64decode
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from urllib.parse import urlsplit

import grpc
import pytest

import metadata
import metadata.blocking
from metadata.store.etcd import messages
from metadata.store.etcd.grpc import output
from metadata.store.operations import Delete, Put, Range
from raftlog import free_ports
from tests.metadata.store.host.processes import PATIENCE_S

VALUES = [Random(number).randbytes(700_001) for number in range(8)]


def test_every_protocol_has_answers_beyond_its_buffers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(output, "WAITING_BYTES_MAX", 4_000_000)
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with metadata.blocking.open(tmp_path / "store", address) as member:
        where = urlsplit(member.serve_etcd(0)).netloc
        for number, value in enumerate(VALUES):
            member.put(f"k{number}", value)
        with grpc.insecure_channel(where, [("grpc.max_receive_message_length", -1)]) as channel:
            read = channel.unary_unary("/etcdserverpb.KV/Range")
            request = messages.RangeRequest(key=b"k", range_end=b"l").SerializeToString()
            for call in [read.future(request, timeout=PATIENCE_S) for _ in range(4)]:
                found = messages.RangeResponse.FromString(call.result()).kvs
                assert [each.value for each in found] == VALUES
        span = {"key": "aw==", "range_end": "bA=="}
        with closing(HTTPConnection(where, timeout=PATIENCE_S)) as connection:
            connection.request("POST", "/v3/kv/range", json.dumps(span))
            found = json.loads(connection.getresponse().read())["kvs"]
            assert [b64decode(each["value"]) for each in found] == VALUES
            watch = {"create_request": {**span, "start_revision": 2}}
            connection.request("POST", "/v3/watch", json.dumps(watch))
            events = []
            with connection.getresponse() as response:
                while len(events) < len(VALUES):
                    events += json.loads(response.readline())["result"].get("events", [])
            assert [b64decode(each["kv"]["value"]) for each in events] == VALUES
        with metadata.blocking.connect(address, timeout=PATIENCE_S) as client:
            assert [each.value for each in client.range(prefix="k")] == VALUES
            then = [Range(b"k", b"l"), Put(b"k7", b"", previous=True), Delete(b"k", b"k7", True)]
            found, _, deleted = client.txn([], then).results
            assert ([each.value for each in found], deleted) == (VALUES, 7)
