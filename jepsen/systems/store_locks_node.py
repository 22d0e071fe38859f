"""A program that embeds a member of the store, and holds locks on request.

Each line of a connection is an operation of the workload `lock`. The response is a line of JSON:
whether it has succeeded, and the token or the reason.
"""

import json
import socket
import sys
import threading
from contextlib import closing, nullcontext, suppress

from jepsen.clients.client import Failed
from jepsen.clients.lock_holders import TTL_S, Hold, HolderClient, opened
from raftlog.addresses import split


def serve(connection: socket.socket, hold: Hold) -> None:
    with suppress(OSError), connection, closing(HolderClient(nullcontext(hold))) as holder:
        for line in connection.makefile():
            try:
                response = True, holder.invoke(line.strip(), None)
            except Failed as error:
                response = False, str(error)
            connection.sendall(json.dumps(response).encode() + b"\n")


def main(
    api: str, lease: str, port: str, listen: str, directory: str, address: str, *peers: str
) -> None:
    family = socket.AF_INET6 if port.startswith("[") else socket.AF_INET
    member = opened(
        api,
        lambda each: each.open(directory, address, peers, listen=listen, unsafe_open=True),
        TTL_S,
        shared=lease == "shared",
    )
    with socket.create_server(split(port), family=family) as server, member as hold:
        while True:
            threading.Thread(target=serve, args=(server.accept()[0], hold), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
