"""Runs a copier on trio, and provides its clients, error handling, progress lines and metrics."""

import os
import secrets
import signal
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import closing, contextmanager
from typing import Any, Final

import trio

from cli.copying.starting import keep_buffers
from cli.logs import configure
from cli.terminal.output import note
from partitions.clients.copy import model
from partitions.clients.copy.copier import Copier
from partitions.clients.copy.metrics import exposition
from partitions.clients.kafka import Address, Client, ClientError
from partitions.clients.kafka.trio_sockets import TrioSockets, gather
from partitions.clients.tools import errors
from partitions.clients.tools.admin.connecting import failure, security
from partitions.clients.tools.target import Target
from raftlog.errors import Misconfigured
from raftlog.host import Complaints, TrioReactor
from raftlog.host.peer_listener import listen
from raftlog.metrics.exposition import TEXT

CLIENT_ID: Final = "quorate-copy"
PROGRESS_S: Final = 5.0
USUAL_CYCLE_S: Final = 30.0
"""After the first cycle, steps other than copying records are only shown if a cycle takes longer
than this. Otherwise they would fill the log of a process that runs for months."""


def run[T](work: Callable[[], Awaitable[T]]) -> T:
    """Run `work` on trio and return its result. Errors of the client and the copier are translated
    into those of commands."""
    configure("text", "stderr")
    keep_buffers()
    try:
        return trio.run(work)
    except BaseExceptionGroup as group:
        if group.subgroup(KeyboardInterrupt):
            raise KeyboardInterrupt from None
        raise
    except ClientError as error:
        raise failure(error) from error
    except model.Exists as error:
        raise errors.AlreadyExists(str(error)) from error
    except model.BackupMissing as error:
        raise errors.NotFound(str(error)) from error
    except model.CopyUnavailable as error:
        raise errors.ClusterUnavailable(str(error)) from error
    except model.CopyError as error:
        raise errors.Failed(str(error)) from error


@contextmanager
def client_of(target: Target, settings_option: str = "--client-config") -> Iterator[Client]:
    """Open a Kafka client on trio. Its errors name `settings_option` as the origin of its
    settings."""
    client_id = dict(target.client_settings).get("client.id", CLIENT_ID)
    protection = security(target)._replace(option=settings_option)
    network = TrioSockets(client_id, protection, lookup_s=target.timeout_s, doubts_settings=True)
    client = Client(network, target.bootstrap, timeout_s=target.timeout_s, logs_in=target.logs_in)
    with closing(client):
        yield client


async def beside[T](work: Coroutine[Any, Any, T], *others: Coroutine[Any, Any, object]) -> T:
    """Await `work` and return its result. The coroutines `others` run concurrently, and are
    cancelled when `work` finishes. If any of them fails, its exception is raised directly, not
    inside an ExceptionGroup."""
    results: list[T] = []

    async def main() -> None:
        results.append(await work)
        scope.cancel()

    with trio.CancelScope() as scope:
        await gather([main(), *others])
    return results[0]


async def until_stopped() -> None:
    """Wait until the process receives Ctrl-C or SIGTERM."""
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        await anext(signals)


async def tell_progress(sentence: Callable[[], str | None]) -> None:
    """Print the result of `sentence` on stderr every PROGRESS_S seconds unless it is empty, until
    cancelled."""
    while True:
        await trio.sleep(PROGRESS_S)
        if text := sentence():
            note(f"quorate: {text}")


def progress_of(copier: Copier, now_s: float) -> str | None:
    """Return a progress message for the copier's current cycle, or None if there is no cycle or
    nothing unusual about it."""
    progress = copier.progress
    if progress.cycle_begun_s is None:
        return None
    is_first = not progress.cycles and not progress.failed_cycles
    is_long = now_s - progress.cycle_begun_s > USUAL_CYCLE_S
    return copier.sentence() if is_first or is_long or any(progress.left.values()) else None


async def serve_metrics(copier: Copier, address: Address | None) -> None:
    """Serve the copier's /metrics at `address` until cancelled. Without an address, return at
    once."""
    if address is None:
        return
    from metadata.cluster.settings.brokers import ADMIN_TOKEN
    from metadata.cluster.settings.name_access import NameAccess
    from partitions.broker.ops import http
    from partitions.broker.ops.endpoints import AdminResponse, text_answer
    from partitions.broker.ops.names import Pseudonyms
    from partitions.broker.server.host.admin import AdminPort
    from partitions.clients.tools.admin.broker_metrics import TOKEN_VARIABLE

    token = os.environ.get(TOKEN_VARIABLE, "").strip()
    try:
        access = NameAccess(is_restricted=True, token=ADMIN_TOKEN.parse(token) if token else None)
    except ValueError:
        raise errors.Invalid(
            f"{TOKEN_VARIABLE} is not {ADMIN_TOKEN.allowed}: "
            "`quorate storage random-id` generates a token"
        ) from None
    pseudonyms = Pseudonyms(secrets.token_bytes(32))

    async def respond(request: http.HttpRequest) -> AdminResponse:
        if request.path != "/metrics":
            return text_answer(404, "there is only /metrics\n")
        hide = pseudonyms.of if request.hides_names else None
        body = exposition(copier.progress, reactor.wall_ms(), hide)
        return AdminResponse(200, TEXT, iter([body]))

    reactor = TrioReactor()
    try:
        listener = await listen(address.host, address.port, "--metrics")
    except Misconfigured as error:
        raise errors.PreconditionFailed(str(error)) from error
    with listener:
        bound = Address(address.host, listener.getsockname()[1])
        note(f"quorate: metrics at http://{bound}/metrics")
        await AdminPort(listener, respond, Complaints(reactor), access=access).run()
