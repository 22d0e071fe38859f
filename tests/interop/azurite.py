"""Azurite, Microsoft's emulator of Azure Blob Storage: on loopback, without its telemetry."""

import base64
import hmac
import os
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from email.utils import formatdate
from http.client import HTTPConnection
from pathlib import Path

from raftlog import free_ports
from tests.kits.live.waiting import wait_for
from tests.kits.programs import npm

VERSION = "3.37.0"
PROGRAM = npm.BUILD / "azurite/node_modules/azurite/dist/src/blob/main.js"
ACCOUNT, KEY = "tests", base64.b64encode(b"the key of the tests").decode()


def install() -> None:
    npm.install("azurite", VERSION)


@contextmanager
def serving(directory: Path, container: str) -> Iterator[str]:
    """The endpoint of an account with one container."""
    (port,) = free_ports.pick(1)
    command = ["node", str(PROGRAM), "--blobHost", "127.0.0.1", "--blobPort", str(port)]
    command += ["--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck"]
    variables = {**os.environ, "AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"}
    with (
        (directory / "azurite.log").open("wb") as log,
        subprocess.Popen(command, cwd=directory, stdout=log, stderr=log, env=variables) as server,
    ):
        try:
            told = Path(log.name).read_text
            wait_for(lambda: "listens" in told() or server.poll() is not None, 120, "Azurite")
            assert server.poll() is None, told()
            _create(port, container)
            yield f"http://127.0.0.1:{port}/{ACCOUNT}"
        finally:
            server.kill()


def _create(port: int, container: str) -> None:
    """A request with a Shared Key signature, whose eleven standard headers are empty."""
    path = f"/{ACCOUNT}/{container}"
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    lines = ["PUT", *[""] * 11, *[f"{name}:{value}" for name, value in headers.items()]]
    text = "\n".join([*lines, f"/{ACCOUNT}{path}", "restype:container"])
    signature = base64.b64encode(hmac.digest(base64.b64decode(KEY), text.encode(), "sha256"))
    headers["Authorization"] = f"SharedKey {ACCOUNT}:{signature.decode()}"
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("PUT", f"{path}?restype=container", headers=headers)
        response = connection.getresponse()
        assert response.status == 201, response.read()
