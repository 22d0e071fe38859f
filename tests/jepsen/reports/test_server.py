import socket
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from threading import Thread

import pytest

from jepsen.checkers.verdict import Verdict
from jepsen.live import runs
from jepsen.live.runner import LivePlan
from jepsen.reports import run_directories
from jepsen.tools.report_server import ReportServer

SECRET = "secret"


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """A store with a finished run, an unfinished one, and a link to a file outside."""
    (tmp_path / SECRET).write_text(SECRET)
    store = tmp_path / "store"
    for workload, verdict in (("set", Verdict(False, {"lost": [1]})), ("bank", None)):
        asked = runs.RunOptions("store", workload, LivePlan(["kill"], 10, 7))
        runs.write_results(runs.new_directory(store, asked), asked, verdict)
    (store / "link").symlink_to(tmp_path)
    return store


@pytest.fixture
def connection(store: Path) -> Iterator[HTTPConnection]:
    with ReportServer(("127.0.0.1", 0), store) as server:
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        connection = HTTPConnection("127.0.0.1", server.server_port)
        yield connection
        connection.close()
        server.shutdown()
        thread.join()


def get(connection: HTTPConnection, path: str) -> tuple[int, str]:
    connection.request("GET", path)
    response = connection.getresponse()
    return response.status, response.read().decode()


def test_the_table_leads_to_the_reports(connection: HTTPConnection, store: Path) -> None:
    status, table = get(connection, "/")
    assert status == 200
    for directory, said in zip(run_directories.runs(store), ("INVALID", "unfinished"), strict=True):
        path = directory.relative_to(store) / run_directories.REPORT
        assert said in table
        assert f'href="{path}"' in table
        assert said in get(connection, f"/{path}")[1]


def test_what_people_wrote_is_shown_and_not_stored(connection: HTTPConnection, store: Path) -> None:
    for name, kind in (("1.conf", "text/plain"), ("db", "application/octet-stream")):
        (store / name).write_text("port 7")
        connection.request("GET", f"/{name}")
        response = connection.getresponse()
        assert response.read() == b"port 7"
        assert response.headers["Content-Type"].startswith(kind)


@pytest.mark.parametrize(
    "path", [f"/../{SECRET}", f"/%2e%2e/{SECRET}", f"/link/{SECRET}", "/link/", "/%00", "/none"]
)
def test_a_path_outside_is_refused(connection: HTTPConnection, path: str) -> None:
    status, text = get(connection, path)
    assert status == 404
    assert SECRET not in text


@pytest.mark.parametrize(("clients_max", "limit_s"), [(1, 0.01), (0, 60)])
def test_a_silent_client_is_dropped_and_one_too_many_at_once(
    store: Path, monkeypatch: pytest.MonkeyPatch, clients_max: int, limit_s: float
) -> None:
    monkeypatch.setattr(ReportServer, "clients_max", clients_max)
    monkeypatch.setattr(ReportServer, "limit_s", limit_s)
    with ReportServer(("127.0.0.1", 0), store) as server:
        with socket.create_connection(("127.0.0.1", server.server_port)) as silent:
            server.handle_request()
            assert silent.recv(1) == b""
