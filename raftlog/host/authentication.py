"""Authenticates a connection: each side sends a hello, and proves that it knows the shared secret.

The hellos are those of `raftlog.engine.network.handshake`, or of the application's clients. With a
secret, each hello has a nonce, and the side that dialled sends its proof first. Neither side
accepts anything else before the other's proof.

While a secret is being rotated, the side that accepts knows an alternate one too. It answers with
the secret that the other side has proved. While a first secret is being added, it is *optional*:
the other side may have none, and is then treated as if this side had none either.

This authenticates only the start of a connection, and encrypts nothing. Without TLS, an attacker
who can modify the traffic between two nodes can take over the connection. An attacker who recorded
a handshake can guess secrets offline, so use a long random secret.
"""

import os
import socket
from hmac import compare_digest

from trio.lowlevel import wait_readable

from raftlog.engine.network.handshake import NONCE_BYTES, PROOF_BYTES, hello_bytes, proof
from raftlog.errors import WrongSecret
from raftlog.framing import PREFIX

_DIFFERENT = "the other side has a different secret"


async def read_hello_frame(sock: socket.socket) -> bytes:
    """Read the first frame of a connection, without its length. Raises PeerFault and OSError."""
    prefix = await _read_exactly(sock, PREFIX.size)
    return await _read_exactly(sock, hello_bytes(prefix))


def draw_nonce(secret: bytes) -> bytes:
    """Return a random nonce for the first message of a connection's handshake, or empty bytes if no
    shared secret is configured."""
    return os.urandom(NONCE_BYTES) if secret else b""


async def prove(sock: socket.socket, secret: bytes, sent: bytes, heard: bytes) -> None:
    """Prove the secret as the side that dialled, and then verify the other side's proof.

    `sent` is this side's hello with its length prefix, and `heard` is the other's without. Without
    a secret nothing is exchanged. Raises PeerFault and OSError.
    """
    if secret:
        hellos = (sent[PREFIX.size :], heard)
        sock.sendall(proof(secret, True, *hellos))
        given = await _read_exactly(sock, PROOF_BYTES)
        if not compare_digest(given, proof(secret, False, *hellos)):
            raise WrongSecret(_DIFFERENT)


async def demand_proof(
    sock: socket.socket, secret: bytes, heard: bytes, hello: bytes, alternate: bytes = b""
) -> bytes:
    """Authenticate a peer that has dialled this node: answer its hello `heard` with `hello`, and
    verify its proof that it knows the secret.

    Return the bytes that the caller must still send to complete the handshake: this side's proof,
    or `hello` itself if there is no secret. Raises PeerFault and OSError.
    """
    if not secret:
        return hello
    sock.sendall(hello)
    hellos = (heard, hello[PREFIX.size :])
    given = await _read_exactly(sock, PROOF_BYTES)
    for each in filter(None, (secret, alternate)):
        if compare_digest(given, proof(each, True, *hellos)):
            return proof(each, False, *hellos)
    sock.sendall(bytes(PROOF_BYTES))  # so that the other side logs it too
    raise WrongSecret(_DIFFERENT)


async def _read_exactly(sock: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        try:
            more = sock.recv(count - len(data))
        except BlockingIOError:
            # Read first and wait second, so that data which has arrived counts even if this process
            # was stalled past its timeout.
            await wait_readable(sock)
            continue
        if not more:
            raise ConnectionResetError("the other side hung up during the handshake: see its log")
        data += more
    return data
