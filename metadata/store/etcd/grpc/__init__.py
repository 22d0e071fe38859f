"""A gRPC server over HTTP/2 (RFC 9113), as a state machine.

`GrpcConnection` gets bytes from a client and produces bytes to write. It is tuned for many small
calls on one connection.

- `connection` reads frames, and enforces the protocol and the limits.
- `calls` turns DATA into requests and responses into DATA, and ends calls with a status.
- `headers` decodes the headers of requests, and encodes those of responses.
- `output` batches writes, and queues responses under flow control.
- `credit` disconnects clients that flood the server with useless frames.
- `frames` has the types, constants and layouts of frames.
"""

from metadata.store.etcd.grpc.connection import GrpcConnection

__all__ = ["GrpcConnection"]
