"""The adapter for `numbers_node`."""

import json
import socket
import sys
from pathlib import Path

from jepsen.adapter import Failed, Option, Processes, Unknown

PROGRAM = Path(__file__).with_name("numbers_node.py")


class NumbersInFile(Processes):
    kinds = frozenset(["set"])
    syncs = Option(False, "sync before each response")
    file = Option("data/numbers", "the file, in the run's directory")

    def data_directory(self, node):
        return self.directory / "data"

    def command(self, node):
        address = self.links.listens(node), self.clients[node]
        return [sys.executable, "-I", str(PROGRAM), self.file, *address, str(self.syncs)]

    def start(self):
        self.data_directory(1).mkdir()
        self.heal()
        self.repeat(lambda: self.client("set", 1).invoke("read", None))

    def client(self, kind, node):
        return NumbersClient((self.links.address(node), self.clients[node]))


class NumbersClient:
    def __init__(self, address):
        self._address = address

    def invoke(self, f, value):
        try:
            connection = socket.create_connection(self._address, 10)
        except OSError as error:
            raise Failed(error) from error
        try:
            with connection, connection.makefile("rb") as response:
                connection.sendall(json.dumps(value).encode() + b"\n")
                words = response.read().split()
        except OSError as error:
            raise Unknown(error) from error
        if words[-1:] != [b"end"]:
            raise Unknown("the connection was closed")
        return value if f == "add" else [int(word) for word in words[:-1]]

    def close(self):
        pass
