"""Servers of etcd's API to compare."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict

from metadata.store.etcd import messages
from raftlog import free_ports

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
