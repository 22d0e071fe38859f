"""Create the topics, queues and schemas that the file in QUORATE_APPLY declares, at each start of a
container, in a separate process.

The container's health check reads the outcome from a temporary file. It does not compare the
cluster with the declarations, because an operator's later change would then make the container
unhealthy.
"""

import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Final

from cli import variables
from cli.container import applied_retention
from cli.container.readiness import APPLIED, outcome_file
from cli.container.settings import INTERNAL_FACTORS, Container
from cli.terminal.output import note
from partitions.clients.tools.apply.applying import apply_declarations
from partitions.clients.tools.apply.declarations import Declarations, Difference
from partitions.clients.tools.apply.file import read_declarations
from partitions.clients.tools.errors import Differs, Failed, PreconditionFailed
from partitions.clients.tools.target import BOOTSTRAP_VARIABLE, Target
from raftlog import launcher
from raftlog.addresses import join

RETRY_S: Final = 2.0


def _record(here: Container, text: str) -> None:
    try:
        outcome_file(here).write_text(text, "utf-8", "replace")
    except OSError as error:
        cause = f"{variables.APPLY} needs a temporary folder that it can write to: {error}"
        raise PreconditionFailed(cause) from error


def check(here: Container, file: Path) -> None:
    """Validate the file that declares topics and other resources (QUORATE_APPLY), and raise if it
    is invalid.

    The file is first recorded as not applied, so that the health check does not see the success of
    the container's previous start.
    """
    _record(here, f"{file} is not applied yet")
    read_declarations(file)


def start_beside(here: Container) -> None:
    """Start `quorate container apply` in the background. It exits when the broker does."""
    own = here.settings.listeners[0]
    host = "localhost" if own.host in ("", "0.0.0.0", "::") else own.host
    environment = {BOOTSTRAP_VARIABLE: join(host, own.port)} | here.environment
    file = () if here.config is None else ("--config", str(here.config))
    command = launcher.quorate("container", "apply", *file, "--stop-with-stdin")
    theirs, ours = os.pipe()
    # The shell leaves the process to init, since a broker does not collect unknown children.
    detached = ["/bin/sh", "-c", 'exec 3<&0; "$@" <&3 >&2 &', "sh", *command]
    subprocess.run(detached, stdin=theirs, env=environment, check=True)
    os.close(theirs)
    # The broker replaces this process and inherits the pipe. The child stops when it closes.
    os.set_inheritable(ours, True)


def apply_file(here: Container, file: Path, target: Target, wait_s: float) -> list[Difference]:
    """Create or update the topics and other resources that `file` declares, and return the changes.

    An invalid file fails at once. A failure to apply it is retried for up to `wait_s` seconds,
    because other brokers and the schema registry may still be starting. Too few replicas raise
    Differs, but count as applied: an unready container would add none, and stall an upgrade.
    """
    declared, deadline, told = read_declarations(file), time.monotonic() + wait_s, ""
    if (replicas := here.settings.integer(INTERNAL_FACTORS[0])) < 3:
        declared = declared.with_at_most(replicas)
    declared = applied_retention.guarded(declared, here.data)
    lacks_registry = declared.schemas and not target.registry.named
    changes: list[Difference] = []
    while True:
        try:
            with _own_registry(here, target) if lacks_registry else nullcontext(target) as whole:
                apply_declarations(whole, declared, changes.append)
        except Differs:
            _finish(here, declared)
            raise
        except Failed as error:
            _record(here, error.message)
            if time.monotonic() >= deadline:
                raise
            if error.message != told:
                told = error.message
                note(f"quorate: {file} is not applied yet: {told}")
            time.sleep(RETRY_S)
        else:
            _finish(here, declared)
            return changes


def _finish(here: Container, declared: Declarations) -> None:
    applied_retention.remember(declared, here.data)
    _record(here, APPLIED)


@contextmanager
def _own_registry(here: Container, target: Target) -> Iterator[Target]:
    """Run a temporary schema registry during a `with` block, and yield `target` with that
    registry's URL.

    The schemas that are registered with it are stored in the usual schemas topic, so registries
    that start later serve them too.
    """
    factor = max(map(here.settings.integer, (INTERNAL_FACTORS[0], "min.replication.factor")))
    command = launcher.quorate(
        *("registry", "serve", "--listen=127.0.0.1:0", "--stop-with-stdin", "--output=json"),
        f"--bootstrap={target.servers}",
        f"--topic={here.settings.text('schema.registry.topic')}",
        f"--replication-factor={factor}",
    )
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        if not (line := process.stdout.readline()):
            raise Failed("the temporary schema registry did not start: see the container's log")
        named = (("", json.loads(line)["url"]),)
        yield replace(target, registry=target.registry._replace(named=named))
