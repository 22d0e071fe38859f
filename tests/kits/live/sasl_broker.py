"""A single broker with two listeners: one whose clients authenticate, and one that is open."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from raftlog import free_ports
from tests.kits.live.cluster import ROOT, STOP_S
from tests.kits.live.waiting import wait_for

READY_S = 30.0
DIRECTORY_ID = "1" * 32


@dataclass(frozen=True, slots=True)
class SaslBroker:
    """The addresses of its listeners, and its log."""

    closed: str
    """Clients authenticate here."""
    open: str
    log: Path
    restart: Callable[[], None]


@contextmanager
def sasl_broker(
    root: Path, *settings: str, formatting: tuple[str, ...] = (), cluster_id: str = "login"
) -> Iterator[SaslBroker]:
    """Run the broker with `settings`; `formatting`: more arguments of `quorate storage format`."""
    closed, plain, peer = free_ports.pick(3)
    command = [sys.executable, "-m", "cli.main"]
    data = root / "data"
    voter = f"1@127.0.0.1:{peer}:{DIRECTORY_ID}"
    made = ["--data-dir", str(data), "--node-id", "1", "--cluster-id", cluster_id, "--voter", voter]
    subprocess.run([*command, "storage", "format", *made, *formatting], cwd=ROOT, check=True)
    given = [
        "node.id=1",
        f"log.dirs={data}",
        f"listeners=CLOSED://127.0.0.1:{closed},OPEN://127.0.0.1:{plain}",
        "listener.security.protocol.map=CLOSED:SASL_PLAINTEXT,OPEN:PLAINTEXT",
        f"peer.listener=127.0.0.1:{peer}",
        "peer.secret=of-the-brokers-only",
        "offsets.topic.replication.factor=1",
        "default.replication.factor=1",
        *settings,
    ]
    flags = [argument for setting in given for argument in ("--set", setting)]
    log = root / "broker.log"
    with ExitStack() as running:

        def restart() -> None:
            running.close()
            start = [*command, "broker", "start", "--stop-with-stdin", *flags]
            running.enter_context(_running(start, log))

        restart()
        yield SaslBroker(f"127.0.0.1:{closed}", f"127.0.0.1:{plain}", log, restart)


@contextmanager
def _running(command: list[str], log: Path) -> Iterator[None]:
    with (
        log.open("wb") as file,
        subprocess.Popen(
            command,
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=file,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        ) as process,
    ):
        try:
            wait_for(lambda: _serves(process, log), READY_S, "the broker to serve")
            yield
        finally:
            process.terminate()
            process.wait(STOP_S)


def _serves(process: subprocess.Popen[bytes], log: Path) -> bool:
    text = log.read_text()
    assert process.poll() is None, text
    return "serving clients" in text
