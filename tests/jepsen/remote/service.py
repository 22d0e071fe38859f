"""A user's adapter that knows nothing of SSH. Its nodes answer with the text of a file."""

import socket
import sys

from jepsen.adapter import Failed, Processes, Verdict

PROGRAM = """
import os, socket, sys
settings, host, port, *words = sys.argv[1:]
print("arguments", words, flush=True)
open("own.log", "a").write("started\\n")
if os.fork() == 0:
    os.setsid()
    os.execvp("sleep", ["sleep", "1000"])
with socket.create_server((host, int(port))) as listener:
    while True:
        with listener.accept()[0] as connection:
            connection.sendall(open(open(settings).read(), "rb").read())
"""


class Service(Processes):
    kinds = frozenset(["words"])
    words = ()

    def command(self, node):
        address = self.links.listens(node), str(self.clients[node])
        files = self.directory / "service.py", self.directory / f"{node}.conf"
        return [sys.executable, *map(str, files), *address, *self.words]

    def start(self):
        (self.directory / "service.py").write_text(PROGRAM)
        for node in self.nodes:
            (self.directory / str(node)).mkdir()
            (self.directory / f"{node}/word").write_text(f"node {node}")
            (self.directory / f"{node}.conf").write_text(str(self.directory / f"{node}/word"))
        self.heal()
        self.wait_until(self.answer)

    def answer(self, node, timeout_s=10):
        try:
            address = self.links.address(node), self.clients[node]
            with socket.create_connection(address, timeout_s) as connection:
                return connection.recv(100).decode()
        except OSError:
            return ""

    def client(self, kind, node):
        return Client(self, node)


class Client:
    def __init__(self, service, node):
        self._service, self._node = service, node

    def invoke(self, f, value):
        if not self._service.answer(self._node, 1):
            raise Failed("no answer")

    def close(self):
        pass


class Words:
    client = "words"

    def next(self, process, random):
        return "add", None

    def last(self, process):
        return None

    def ended(self, op):
        pass

    def judge(self, history):
        return Verdict(True, {}, {})
