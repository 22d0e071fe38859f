"""Serve one admin port with /metrics, /livez, /readyz and /can-stop for all the brokers (*workers*)
that `broker.workers` runs on this machine.

Every worker has an admin port of its own on loopback. All are queried at once, with the timeout
`WORKER_S`, which is shorter than Prometheus's usual scrape timeout.
"""

import json
import socket
import ssl
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

import trio

from cli.workers.worker import BrokerWorker
from metadata.cluster.settings.addresses import Endpoint
from partitions.broker.ops import health, http, stopping
from partitions.broker.ops.endpoints import PATHS, AdminResponse, text_answer
from partitions.broker.ops.exported_metrics import WORKER_STARTS, WORKER_UP
from partitions.clients.tools import admin_port
from raftlog.host.threads import in_thread
from raftlog.metrics import exposition
from raftlog.metrics.parsing import families

WORKER_S = 5.0
LABEL = "broker"


class MachineEndpoints:
    """One admin port for all workers of this machine, which combines their own ports' responses."""

    def __init__(self, workers: Sequence[BrokerWorker]) -> None:
        self._workers = workers

    async def answer(self, request: http.HttpRequest) -> AdminResponse:
        """Return the response to a GET request on the machine's admin port."""
        if request.path == "/livez":
            return text_answer(200, "alive\n")  # the supervisor restarts workers that hang
        if request.path == "/readyz":
            return _readiness(await self._reasons(request), as_json=http.JSON in request.accept)
        if request.path == "/metrics":
            return await self._metrics(request)
        if request.path == "/cluster":
            first = self._workers[0].admin
            body = b"" if first is None else await get(first, request.path, http.JSON)
            return AdminResponse(200 if body else 503, http.JSON, iter((body,)))
        if request.path == stopping.PATH:
            return await self._can_stop(request)
        return text_answer(404, f"there are {', '.join(PATHS)}, {stopping.PATH}\n")

    async def _can_stop(self, request: http.HttpRequest) -> AdminResponse:
        """Answer `/can-stop`, which asks whether the cluster stays available if this machine is
        stopped.

        The request is forwarded to one of the machine's brokers, with the ids of all of them, since
        they stop together.
        """
        others = [f"{stopping.WORKER}={worker.node}" for worker in self._workers]
        path = _for_worker(request, request.query, *others)
        kind = http.JSON if http.JSON in request.accept else http.PLAIN
        for worker in self._workers:
            if worker.admin is not None and worker.pid is not None:
                if response := await _respond(worker.admin, path, kind, WORKER_S, None):
                    return AdminResponse(response.status, kind, iter((response.body,)))
        return text_answer(503, "no worker responds, so it is unknown whether they can stop\n")

    async def _metrics(self, request: http.HttpRequest) -> AdminResponse:
        openmetrics = "application/openmetrics-text" in request.accept
        kind = exposition.OPENMETRICS if openmetrics else exposition.TEXT
        pages = await self._ask_all(_for_worker(request), kind)
        up = [((str(w.node),), int(w.node in pages)) for w in self._workers]
        starts = [((str(w.node),), w.starts) for w in self._workers]
        own = [
            *exposition.family(WORKER_UP, up, openmetrics=openmetrics),
            *exposition.family(WORKER_STARTS, starts, openmetrics=openmetrics),
        ]
        return AdminResponse(200, kind, merged(own, pages, openmetrics=openmetrics))

    async def _reasons(self, request: http.HttpRequest) -> list[str]:
        """Return the reasons why broker processes on this machine are not ready for clients, or an
        empty list if all are ready."""
        pages = await self._ask_all(_for_worker(request), http.JSON)
        reasons = []
        for worker in self._workers:
            if worker.given_up:
                found = [f"it is not restarted: {worker.given_up}"]
            elif worker.node not in pages:
                found = ["it does not respond"]
            else:
                found = json.loads(pages[worker.node])["reasons"]
            reasons += [f"broker {worker.node}: {reason}" for reason in found]
        return reasons

    async def _ask_all(self, path: str, accept: str) -> dict[int, bytes]:
        """GET a path from all workers, and return the bodies that arrive in time, by node id."""
        bodies: dict[int, bytes] = {}

        async def ask(worker: BrokerWorker) -> None:
            if worker.admin is not None and worker.pid is not None:
                body = await get(worker.admin, path, accept)
                if body:
                    bodies[worker.node] = body

        async with trio.open_nursery() as nursery:
            for worker in self._workers:
                nursery.start_soon(ask, worker)
        return dict(sorted(bodies.items()))


def _for_worker(request: http.HttpRequest, *parameters: str) -> str:
    """Return the path with which to ask a worker, which by itself shows names on loopback."""
    query = "&".join(filter(None, [*parameters, http.HIDE_NAMES if request.hides_names else ""]))
    return f"{request.path}?{query}" if query else request.path


def merged(own: Iterable[str], pages: Mapping[int, bytes], *, openmetrics: bool) -> Iterator[bytes]:
    """Merge the Prometheus metrics of this machine's brokers into one response, and yield it in
    chunks.

    The lines in `own` come first. `pages` has each broker's metrics by node id, and each sample
    gets a label with that id. Prometheus requires all samples of a metric to follow its TYPE line,
    so the samples are regrouped by metric.
    """
    texts: dict[str, list[str]] = {}
    for node, page in pages.items():
        broker = f'{LABEL}="{node}"'
        for family in families(page):
            texts.setdefault(family.name, [family.head]).extend(
                f"{name}{{{broker}{labels and ','}{labels}}} {value}\n"
                for name, labels, value in family.lines
            )
        yield b""  # other tasks may run
    yield "".join([f"{line}\n" for line in own]).encode()
    for text in texts.values():
        yield "".join(text).encode()
    if openmetrics:
        yield b"# EOF\n"


def _readiness(reasons: list[str], *, as_json: bool) -> AdminResponse:
    found = health.Readiness(tuple(reasons))
    status = 200 if found.ready else 503
    if as_json:
        return AdminResponse(status, http.JSON, iter((health.as_json(found).encode(),)))
    return text_answer(status, health.as_text(found))


async def get(
    address: Endpoint,
    path: str,
    accept: str,
    timeout_s: float = WORKER_S,
    tls: ssl.SSLContext | None = None,
) -> bytes:
    """GET a path from an admin port, and return the body whatever the status, or b"" on failure."""
    response = await _respond(address, path, accept, timeout_s, tls)
    return b"" if response is None else response.body


async def _respond(
    address: Endpoint, path: str, accept: str, timeout_s: float, tls: ssl.SSLContext | None
) -> admin_port.AdminPortResponse | None:
    deadline = time.monotonic() + timeout_s

    def read(plain: socket.socket) -> admin_port.AdminPortResponse:
        plain.settimeout(timeout_s)
        with plain, tls.wrap_socket(plain) if tls else plain as connection:
            return admin_port.get(connection, address.address, path, deadline, accept=accept)

    with suppress(OSError), trio.move_on_after(timeout_s):
        async with await trio.open_tcp_stream(address.host, address.port) as stream:
            plain = socket.socket(fileno=stream.socket.detach())
            # With a limiter of its own, so that silent ports do not keep others waiting.
            response = await in_thread(partial(read, plain), trio.CapacityLimiter(1))
        return response if response.is_whole else None
    return None
