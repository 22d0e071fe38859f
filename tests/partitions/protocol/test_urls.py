"""The opener of identity providers' URLs."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.error import HTTPError

import pytest

from partitions.protocol import urls


class Echo(BaseHTTPRequestHandler):
    def do_GET(self):
        form = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(302 if self.path == "/moved" else 200)
        self.send_header("Location", "/")
        self.end_headers()
        self.wfile.write(f"{self.command} {self.path} {self.headers['X']} ".encode() + form)

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def url(monkeypatch):
    for name in ("http_proxy", "HTTP_PROXY", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with HTTPServer(("127.0.0.1", 0), Echo) as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_a_form_is_posted_with_its_headers(url):
    assert urls.fetch(f"{url}/token", b"a=1", {"X": "y"}) == b"POST /token y a=1"


def test_a_redirect_is_not_followed(url):
    with pytest.raises(HTTPError, match="302") as caught:
        urls.fetch(f"{url}/moved")
    caught.value.close()


def test_the_proxy_can_be_left_out(url, monkeypatch):
    monkeypatch.setenv("http_proxy", url)
    assert urls.fetch(f"{url}/keys").split()[1] == f"{url}/keys".encode()
    assert urls.fetch(f"{url}/keys", use_proxy=False).split()[1] == b"/keys"


def test_a_file_is_read_up_to_the_limit(tmp_path):
    file = tmp_path / "keys.json"
    file.write_bytes(bytes(urls.RESPONSE_BYTES_MAX))
    assert urls.fetch(file.as_uri()) == file.read_bytes()
    file.write_bytes(bytes(urls.RESPONSE_BYTES_MAX + 1))
    with pytest.raises(ValueError, match="more than 1048576 bytes"):
        urls.fetch(file.as_uri())
