"""A node of `syncobj`: registers in a program written for PySyncObj, with a line protocol.

    python -m jepsen.systems.syncobj_node ENGINE CLIENTS MEMBERS ADDRESS PEER...

CLIENTS and MEMBERS are the addresses to listen on, for clients and for the other members. ADDRESS
is the one by which the other members know the node.

A request is a line of JSON, `["read", key]`, `["write", key, value]` or `["cas", key, old, new]`,
and so is the response, `["ok", result]` or `["unknown", reason]`. `["leads"]` asks whether this
node is the leader.
"""

import faulthandler
import json
import signal
import sys
from importlib import import_module
from socketserver import StreamRequestHandler, ThreadingTCPServer
from typing import Any, Final

CALL_S: Final = 3.0


def registers(engine: str, bind: str, address: str, peers: list[str]) -> Any:
    """Create the replicated registers. Reads are replicated too, as a member's own state may be
    stale."""
    syncobj = import_module(engine)

    class Registers(syncobj.SyncObj):  # type: ignore[misc, name-defined]
        def __init__(self) -> None:
            super().__init__(address, peers, syncobj.SyncObjConf(bindAddress=bind, unsafeOpen=True))
            self.values: dict[str, Any] = {}

        @syncobj.replicated  # type: ignore[untyped-decorator]
        def read(self, key: str) -> Any:
            return self.values.get(key)

        @syncobj.replicated  # type: ignore[untyped-decorator]
        def write(self, key: str, value: Any) -> None:
            self.values[key] = value

        @syncobj.replicated  # type: ignore[untyped-decorator]
        def cas(self, key: str, old: Any, new: Any) -> bool:
            if self.values.get(key) != old:
                return False
            self.values[key] = new
            return True

        def leads(self, **_: Any) -> bool:
            return bool(self._isLeader())

    return Registers()


def main(engine: str, clients: str, members: str, address: str, *peers: str) -> None:
    faulthandler.register(signal.SIGQUIT, all_threads=True)
    program = registers(engine, members, address, list(peers))

    class Handler(StreamRequestHandler):
        def handle(self) -> None:
            """Serve a client until it closes the connection."""
            for line in self.rfile:
                name, *arguments = json.loads(line)
                try:
                    answer = "ok", getattr(program, name)(*arguments, sync=True, timeout=CALL_S)
                except import_module(engine).SyncObjException as error:
                    answer = "unknown", str(error)
                self.wfile.write(json.dumps(answer).encode() + b"\n")

    ThreadingTCPServer.allow_reuse_address = True
    host, _, port = clients.rpartition(":")
    with ThreadingTCPServer((host, int(port)), Handler) as server:
        server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
