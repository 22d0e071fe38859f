"""A real kube-apiserver on loopback, which stores its objects in etcd or in what acts like it."""

import json
import secrets
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import trustme

from tests.kits.programs import conda

START_S = 240


class ApiServer(NamedTuple):
    """How to reach it, as an administrator."""

    url: str
    token: str
    ca: Path
    kubeconfig: Path
    """For helm, kubectl and kube-controller-manager."""
    log: Path

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """The status, and the response: parsed if it is JSON."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        try:
            response = opener.open(request, timeout=60)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            text = response.read().decode()
            is_json = "json" in response.headers.get("Content-Type", "")
            return response.status, json.loads(text) if is_json else text


def install() -> None:
    """Raises Missing."""
    conda.program("kubernetes-server", "kube-apiserver")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as sock:
        return sock.getsockname()[1]


@contextmanager
def process(command: Sequence[object], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A server that is killed at the end."""
    with (
        log.open("ab") as out,
        subprocess.Popen(list(map(str, command)), stdout=out, stderr=out) as started,
    ):
        try:
            yield started
        finally:
            started.kill()


@contextmanager
def etcd(directory: Path) -> Iterator[str]:
    """One member of a real etcd; its URL."""
    clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    command = [
        conda.program("etcd"),
        f"--data-dir={directory / 'etcd'}",
        f"--listen-client-urls={clients}",
        f"--advertise-client-urls={clients}",
        f"--listen-peer-urls={peers}",
        f"--initial-advertise-peer-urls={peers}",
        f"--initial-cluster=default={peers}",
        "--unsafe-no-fsync",
    ]
    with process(command, directory / "etcd.log"):
        yield clients


@contextmanager
def api_server(
    directory: Path, endpoints: Sequence[str], flags: Sequence[str] = ()
) -> Iterator[ApiServer]:
    """A server that is ready. `endpoints`: URLs of etcd's API; `flags`: such as `--etcd-cafile`."""
    port = free_port()
    files = (directory / name for name in ("kube-ca.pem", "kubeconfig", "kube-apiserver.log"))
    server = ApiServer(f"https://127.0.0.1:{port}", secrets.token_hex(16), *files)
    pem, key, tokens = _write_credentials(server, directory)
    command = [
        conda.program("kubernetes-server", "kube-apiserver"),
        f"--etcd-servers={','.join(endpoints)}",
        *("--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={port}"),
        "--endpoint-reconciler-type=none",  # it refuses a loopback address
        *(f"--tls-cert-file={pem}", f"--tls-private-key-file={key}", f"--cert-dir={directory}"),
        *(f"--token-auth-file={tokens}", "--authorization-mode=RBAC"),
        f"--service-account-issuer={server.url}",
        *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"),
        "--service-cluster-ip-range=10.96.0.0/24",
        *flags,
    ]
    with process(command, server.log) as started:
        deadline = time.monotonic() + START_S
        while not _is_ready(server):
            if started.poll() is not None or time.monotonic() > deadline:
                raise AssertionError(
                    f"kube-apiserver is not ready:\n{server.log.read_text()[-3000:]}"
                )
            time.sleep(0.5)  # between two looks
        yield server


def _is_ready(server: ApiServer) -> bool:
    try:
        return server.request("GET", "/readyz")[0] == 200
    except OSError:
        return False


def _write_credentials(server: ApiServer, directory: Path) -> tuple[Path, Path, Path]:
    pem, key, tokens = (directory / name for name in ("kube.pem", "kube.key", "kube-tokens.csv"))
    ca = trustme.CA()
    certificate = ca.issue_cert("127.0.0.1")
    ca.cert_pem.write_to_path(server.ca)
    certificate.cert_chain_pems[0].write_to_path(pem)
    certificate.private_key_pem.write_to_path(key)
    tokens.write_text(f"{server.token},admin,admin,system:masters\n")
    cluster = {"server": server.url, "certificate-authority": str(server.ca)}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": server.token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    server.kubeconfig.write_text(json.dumps(config))
    server.kubeconfig.chmod(0o600)
    return pem, key, tokens
