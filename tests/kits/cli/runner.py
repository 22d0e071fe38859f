"""Runs commands in this process, against mock or simulated brokers."""

import io
import sys
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from cli.main import main
from partitions.clients.kafka import NO_RETRY, Address, Client
from partitions.clients.kafka.sockets import Sockets
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from tests.kits.cli.mock_cluster import MockCluster, mock_cluster


@dataclass(frozen=True, slots=True)
class Result:
    """What a command left behind."""

    code: int
    out: str
    err: str


class Runner:
    """Runs `quorate` in this process, as a shell would: exit code, stdout, stderr."""

    def __init__(self, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
        self._capfd = capfd
        self._monkeypatch = monkeypatch

    def __call__(self, *arguments: str, stdin: bytes = b"") -> Result:
        self._monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        self._capfd.readouterr()
        code = main(arguments)
        captured = self._capfd.readouterr()
        return Result(int(code), captured.out, captured.err)


@pytest.fixture
def quorate(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Runner:
    """The command, in an environment without settings of ours."""
    for name in ("QUORATE_BOOTSTRAP", "QUORATE_META", "QUORATE_META_SECRET", "QUORATE_OUTPUT"):
        monkeypatch.delenv(name, raising=False)
    return Runner(capfd, monkeypatch)


@pytest.fixture(scope="module")
def mock() -> Iterator[MockCluster]:
    """Mock brokers, shared by the tests of a module; each test uses topics of its own."""
    with mock_cluster() as cluster:
        yield cluster


@pytest.fixture
def quiet() -> Iterator[None]:
    """Simulated brokers would log into the output of commands."""
    with quiet_logs():
        yield


@pytest.fixture
def simulated(
    request: pytest.FixtureRequest, quorate: Runner, quiet: None, monkeypatch: pytest.MonkeyPatch
) -> SimCluster:
    """Three simulated brokers, to which the commands of the test go. Their time passes only
    while a command runs. An indirect parameter gives further settings."""
    cluster = SimCluster(seed=1, settings=getattr(request, "param", None))
    cluster.start()
    cluster.run(cluster.all_alive())
    send_commands_to(cluster, monkeypatch)
    return cluster


def send_commands_to(cluster: SimCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """For the rest of a test."""
    monkeypatch.setenv("QUORATE_BOOTSTRAP", ",".join(map(str, cluster.bootstrap)))
    monkeypatch.setattr(
        "partitions.clients.tools.admin.connecting.network", lambda target: cluster.network()
    )
    monkeypatch.setattr("partitions.clients.kafka.sockets.run", cluster.run)


def answering(*responses: wire.Response) -> Client:
    """A client whose broker gives these responses, each to all requests of its API."""
    by_api = {each.API_KEY: each for each in responses}

    class Answering(Sockets):
        is_closed = False

        def connection(self, address):
            return self

        async def open(self, timeout_s): ...

        def close(self): ...

        async def request(self, request, version, timeout_s, alone=False):
            return by_api[request.API_KEY]

    served = [
        wire.api_versions.ApiVersion(api_key=key, max_version=99)
        for key in (*by_api, wire.ApiKey.API_VERSIONS)
    ]
    by_api[wire.ApiKey.API_VERSIONS] = wire.api_versions.ApiVersionsResponse(api_keys=served)
    return Client(Answering("test"), [Address("host", 9092)], retry=NO_RETRY)
