"""Serves a set of numbers from a file: `python numbers_node.py FILE HOST PORT SYNCS`."""

import json
import os
import socketserver
import sys


def serve(path, host, port, syncs):
    file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND)

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            if (added := json.loads(self.rfile.readline())) is not None:
                os.write(file, b"%d\n" % added)
                if syncs:
                    os.fsync(file)
            self.wfile.write(os.pread(file, 1 << 20, 0) + b"end")

    socketserver.TCPServer.allow_reuse_address = True
    socketserver.TCPServer((host, port), Handler).serve_forever()


if __name__ == "__main__":
    serve(sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4] == "True")
