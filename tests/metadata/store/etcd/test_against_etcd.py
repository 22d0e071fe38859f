"""The same random requests over gRPC to etcd and to a store's port get the same answers."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import MessageToDict, ParseDict

from metadata.store.etcd import messages
from metadata.store.operations import Compact, Operation
from raftlog import free_ports
from tests.metadata.store import real_etcd as etcd
from tests.metadata.store.histories import Histories, dated
from tests.soak import SEEDS

pytestmark = pytest.mark.live

HISTORIES = 30
LENGTH = 50
PATIENCE_S = 30.0
METHODS = {
    "/v3/kv/range": ("etcdserverpb.KV/Range", "Range"),
    "/v3/kv/put": ("etcdserverpb.KV/Put", "Put"),
    "/v3/kv/deleterange": ("etcdserverpb.KV/DeleteRange", "DeleteRange"),
    "/v3/kv/txn": ("etcdserverpb.KV/Txn", "Txn"),
    "/v3/kv/compaction": ("etcdserverpb.KV/Compact", "Compaction"),
    "/v3/lease/grant": ("etcdserverpb.Lease/LeaseGrant", "LeaseGrant"),
    "/v3/lease/revoke": ("etcdserverpb.Lease/LeaseRevoke", "LeaseRevoke"),
}
STRANGE = (-1, 0, 1, 7, 2**62)
"""Numbers that a client should not send. An unknown enum ends etcd 3.5.1."""


class Server:
    """What answers at a port."""

    def __init__(self, port: int) -> None:
        self.port = port
        options = [("grpc.max_receive_message_length", -1)]
        self.channel = grpc.insecure_channel(f"127.0.0.1:{port}", options)

    def ask(self, path: str, request: Any) -> Any:
        """The response without what differs between clusters, or the code and text of an error."""
        method, name = METHODS[path]
        call: Any = self.channel.unary_unary(
            f"/{method}",
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=getattr(messages, f"{name}Response").FromString,
        )
        try:
            response = call(request, timeout=PATIENCE_S, wait_for_ready=True)
        except grpc.RpcError as error:
            return error.code(), error.details()
        response.header.ClearField("cluster_id")
        response.header.ClearField("member_id")
        response.header.ClearField("raft_term")
        return MessageToDict(response, preserving_proto_field_name=True)

    def close(self) -> None:
        """End the connection."""
        self.channel.close()


@contextmanager
def store(directory: Path) -> Iterator[int]:
    """A store of one member; the port of its API."""
    own, port = free_ports.pick(2)
    command = [sys.executable, "-m", "cli.main", "meta", "serve", "--data-dir", str(directory)]
    command += ["--address", f"127.0.0.1:{own}", "--etcd", f"127.0.0.1:{port}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert "etcd" in process.stdout.readline()
            yield port
        finally:
            process.kill()


def strange(request: Any, random: Random) -> None:
    """Give a number of a request a strange value."""
    fields = request.DESCRIPTOR.fields
    numbers = [field.name for field in fields if field.cpp_type == field.CPPTYPE_INT64]
    if numbers:
        setattr(request, random.choice(numbers), random.choice(STRANGE))


def request_of(operation: Operation, random: Random) -> tuple[str, Any]:
    """Path and message of a request."""
    path, body = etcd.request_of(operation)
    message = getattr(messages, f"{METHODS[path][1]}Request")()
    ParseDict(body, message)
    if random.random() < 0.05 and "lease" not in path:
        strange(message, random)
    return path, message


@pytest.mark.parametrize("first", SEEDS)
def test_any_history_is_answered_alike(tmp_path: Path, first: int) -> None:
    with (
        etcd.running(tmp_path, etcd.NEWEST) as original,
        store(tmp_path / "store") as port,
        closing(Server(original.port)) as theirs,
        closing(Server(port)) as ours,
    ):
        # Only a new etcd accepts a compaction to revision 0, which does nothing.
        theirs.ask(*request_of(Compact(0), Random(0)))
        revision = 1
        for seed in range(first, first + HISTORIES):
            random = Random(seed)
            for each in Histories(random).history(LENGTH):
                path, request = request_of(dated(each, revision), random)
                wanted, answer = theirs.ask(path, request), ours.ask(path, request)
                if path.endswith("txn") and type(answer) is type(wanted) is tuple:
                    continue  # of several errors, releases of etcd name different ones
                assert answer == wanted, f"seed {seed}: {path} {request}"
                if isinstance(answer, dict):
                    revision = int(answer["header"]["revision"])
