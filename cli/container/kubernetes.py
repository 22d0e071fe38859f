"""Reads a label of a node from Kubernetes' API server, as the service account of a pod."""

import json
import re
import socket
import ssl
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote

from partitions.clients.tools import admin_port
from partitions.clients.tools.errors import Denied, Failed, PreconditionFailed, Unreachable
from raftlog.addresses import join

RESPONSE_S: Final = 30.0
_LABEL_VALUE: Final = re.compile(r"[A-Za-z0-9._-]{1,63}")
"""Kubernetes allows only such label values, so a value needs no escaping in a settings file."""


def node_label(node: str, label: str, account: Path, environment: Mapping[str, str]) -> str:
    """Return the value of a label of a Kubernetes node, or raise Failed.

    `account` is the service account's directory, with the files `token` and `ca.crt`.
    """
    response = _get(f"/api/v1/nodes/{quote(node, safe='')}", account, environment)
    if response.status in (401, 403):
        raise Denied(f"the pod's service account may not get node {node}", "bind it to a role")
    try:
        labels = json.loads(response.body)["metadata"].get("labels", {})
        value = labels.get(label)
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        labels = None
    if response.status != 200 or labels is None:
        raise Failed(f"the API server did not describe node {node}: {response.status_line}")
    if not isinstance(value, str) or not _LABEL_VALUE.fullmatch(value):
        raise PreconditionFailed(f"node {node} has no label {label}")
    return value


def _get(path: str, account: Path, environment: Mapping[str, str]) -> admin_port.AdminPortResponse:
    host = environment.get("KUBERNETES_SERVICE_HOST", "")
    port = environment.get("KUBERNETES_SERVICE_PORT", "")
    if not host or not re.fullmatch("[0-9]{1,5}", port) or int(port) > 65535:
        problem = "KUBERNETES_SERVICE_HOST and _PORT name no API server: run this in a pod"
        raise PreconditionFailed(problem)
    try:
        token = (account / "token").read_text(encoding="ascii").strip()
        tls = ssl.create_default_context(cafile=account / "ca.crt")
    except (OSError, UnicodeError) as error:
        problem = f"{account} has no readable token and ca.crt: {error}"
        raise PreconditionFailed(problem) from error
    # Python 3.13 would refuse the CAs of older clusters, which Kubernetes' own clients accept.
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    address, deadline = join(host, int(port)), time.monotonic() + RESPONSE_S
    headers = {"Authorization": f"Bearer {token}", "Accept": "application/json"}
    try:
        with (
            socket.create_connection((host, int(port)), RESPONSE_S) as plain,
            tls.wrap_socket(plain, server_hostname=host) as secured,
        ):
            request = admin_port.AdminPortRequest("GET", path, headers)
            return admin_port.ask(secured, address, request, deadline)
    except OSError as error:
        problem = f"cannot ask the API server at {address}: {error}"
        raise Unreachable(problem) from error
