"""An identity provider's endpoint for tokens."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl

import pytest

BEARER = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
SECRET = {"method": "oidc", "client.id": "me", "client.secret": "secret"}


class Endpoint(BaseHTTPRequestHandler):
    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.server.requests.append((self.headers["Authorization"], form))
        self.send_response(self.server.status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(self.server.body)

    def do_GET(self):
        self.server.requests.append((self.headers["Metadata"], self.path))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"access_token": "got"}')

    def log_message(self, *_):
        pass


@pytest.fixture
def provider():
    with HTTPServer(("127.0.0.1", 0), Endpoint) as server:
        server.requests, server.status, server.body = [], 200, b'{"access_token": "T"}'
        server.setting = {"token.endpoint.url": f"http://127.0.0.1:{server.server_port}/token"}
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield server
        server.shutdown()
        thread.join()
