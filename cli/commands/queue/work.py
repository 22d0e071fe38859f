"""`quorate queue work` runs a shell command for each message of a queue."""

import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from uuid import uuid4

import click

from cli.commands.queue.commands import CommandRunner
from cli.commands.queue.locks import MessageLocks
from cli.commands.queue.starting import obstacle
from cli.commands.queue.worker import QUIET_S, QueueWorker
from cli.input.completion import complete_topics
from cli.input.help_texts import examples
from cli.shared_options import Target, target_options
from cli.supervision.user_command import ProcessMarkers, on_ending_signals
from cli.terminal.output import note
from metadata.input.text import hint
from partitions.clients.kafka import Client, ClientError
from partitions.clients.kafka.groups.descriptions import GroupProtocol, describe
from partitions.clients.kafka.groups.share_consumer import ACCEPT, REJECT, RELEASE, ShareConsumer
from partitions.clients.tools.admin.connecting import (
    complete,
    connected,
    failure,
    long_running,
    run,
    told,
)
from partitions.clients.tools.admin.queues.lookup import (
    DEAD_LETTER_SETTING,
    ShareQueue,
    find_queue,
    find_without_settings,
    hides_settings,
    require_only_reader,
)
from partitions.clients.tools.admin.queues.progress import offsets
from partitions.clients.tools.admin.queues.stats import settings_of
from partitions.clients.tools.errors import Denied, Failed, Invalid, Terminated

EMPTY_S = 1.0
"""With --until-end, a worker that has been idle for this many seconds asks the brokers whether the
queue is empty, and repeats that at the same interval."""


@click.command(
    epilog=examples(
        "quorate queue work thumbnails --parallel 4 -- ./resize.sh",
        "# Until the queue is empty:",
        "quorate queue work jobs -e -- ./print.sh",
    )
)
@click.argument("name", shell_complete=complete_topics)
@click.argument(
    "command", nargs=-1, required=True, type=click.UNPROCESSED, metavar="-- COMMAND [ARGUMENT]..."
)
@click.option(
    "--parallel",
    "-P",
    type=click.IntRange(1, 1000),
    default=1,
    show_default=True,
    help="Number of commands that run at the same time.",
)
@click.option(
    "--until-end",
    "-e",
    is_flag=True,
    help="Stop when every message is done, by this worker or by others. It waits for messages in "
    "backoff, but not for delayed ones.",
)
@target_options
def work(
    name: str,
    command: tuple[str, ...],
    parallel: int,
    until_end: bool,
    target: Target,
) -> None:
    """Run a command for each message, with the message as its standard input.

    \b
    Exit code 0    the message is done
    Exit code 65   it is rejected: it goes to the dead letters
    any other      it is delivered again, or goes to the dead letters after its last delivery

    The standard input has no newline at its end: read it with x=$(cat), not with `while read`.

    The command's environment has MESSAGE_KEY, MESSAGE_DELIVERY (1 at first), MESSAGE_PARTITION,
    MESSAGE_OFFSET, MESSAGE_TIMESTAMP_MS, and MESSAGE_HEADER_TYPE for a header `type`. A key or
    header that is too large for the environment, or has a zero byte, is left out.

    If the command cannot be started, that does not count as a delivery. The worker then waits if
    this machine is short of processes or memory, and otherwise exits.

    No one else gets the message while the command runs, however long that takes. If the worker
    cannot renew the lock, for example when it is cut off from the brokers, it terminates the
    command and all its children. If the worker is killed, others get the message at once. Ctrl-C
    and SIGTERM let the running commands finish; a second one, or any other signal, terminates them.
    """
    if reason := obstacle(command[0]):
        raise Invalid(reason)
    target = long_running(target)
    queue, is_hidden = run(target, _find, name)
    locks, interrupts = MessageLocks(), Signals()
    deliveries_max = DeliveriesMax(queue.group, target, is_hidden=is_hidden).ask
    with (
        closing(ProcessMarkers()) as markers,
        on_ending_signals(interrupts.receive),
        connected(target) as client,
    ):
        runner = CommandRunner(command, deliveries_max, locks.left, markers.reaped)
        member = ShareConsumer(client, queue.group, str(uuid4()), queue.topic, Failures().tell)
        try:
            counts = run_worker(
                queue, member, runner, locks, parallel, until_end, interrupts, target
            )
        except ClientError as error:
            raise failure(error, f"group {queue.group!r}") from error
        finally:
            complete(member.close())
    note(f"{counts[ACCEPT]} accepted, {counts[REJECT]} rejected, {counts[RELEASE]} failed")
    if until_end:
        interrupts.check()  # without it, a signal is the usual end


async def require_settings(client: Client, name: str) -> ShareQueue:
    """Look up the work queue `name`, and raise Failed if it is only a plain topic.

    A queue is a topic whose share group has settings of its own. Without those, a new group would
    have no dead-letter topic, and in Kafka start at the topic's end.
    """
    queue = await find_queue(client, name)
    if await hides_settings(client, queue.group):  # A worker needs no more than a consumer.
        if name == queue.topic:
            await require_only_reader(client, name)
        return queue
    if all(row["source"] != "group" for row in (await settings_of(client, queue.group)).values()):
        raise Failed(
            f"{name} is a topic, but not a queue; "
            f"{hint('quorate queue create', name, options='--if-not-exists')} makes it one"
        )
    return queue


async def _find(client: Client, name: str) -> tuple[ShareQueue, bool]:
    """Return a worker's queue, and whether the settings of its group are hidden."""
    queue = await find_without_settings(client, name)
    if queue is None:
        queue = await require_settings(client, name)
        if not await hides_settings(client, queue.group):
            return queue, False
    await _warn_of_new_group(client, name, queue.group)
    return queue, True


async def _warn_of_new_group(client: Client, name: str, group: str) -> None:
    """Warn the first worker of a group if it cannot tell the queue `name` from a plain topic."""
    if await describe(client, group, [GroupProtocol.SHARE]) is None:
        note(
            f"quorate: warning: if {name} is only a topic, and not yet a queue, its new group "
            "has no dead-letter topic. To check that, you need the permission "
            f"DESCRIBE_CONFIGS on the group {group}"
        )


def run_worker(
    queue: ShareQueue,
    member: ShareConsumer,
    runner: CommandRunner,
    locks: MessageLocks,
    parallel: int,
    until_end: bool,
    interrupts: Signals,
    target: Target,
) -> Counter[int]:
    """Process messages until a signal arrives, or with `until_end` until the queue is empty.

    Returns the number of messages for each type of acknowledgement.
    """
    with ThreadPoolExecutor(parallel) as pool:
        worker = QueueWorker(member, runner.run, pool, parallel, locks)
        is_over = AllDone(queue, worker, target).look if until_end else lambda: False
        try:
            worker.work(lambda: not interrupts.seen and not is_over())
        except BaseException:
            runner.end()  # the pool waits for its threads
            raise
        return worker.finished


class Signals:
    """Turns a worker's signals into a graceful or an urgent stop.

    The first SIGINT or SIGTERM is only recorded, so that running commands can finish. Any other
    signal raises an exception, but only once, so that nothing interrupts the termination of the
    commands.
    """

    def __init__(self) -> None:
        self.seen = 0
        self._has_raised = False

    def receive(self, number: int) -> None:
        is_urgent = self.seen or number not in (signal.SIGINT, signal.SIGTERM)
        self.seen = number
        if is_urgent and not self._has_raised:
            self._has_raised = True
            raise KeyboardInterrupt if number == signal.SIGINT else SystemExit(128 + number)

    def check(self) -> None:
        """Raise KeyboardInterrupt or Terminated if a signal has been received."""
        if self.seen:
            raise KeyboardInterrupt if self.seen == signal.SIGINT else Terminated


class Failures:
    """Prints the share consumer's errors, at most once every QUIET_S seconds."""

    def __init__(self) -> None:
        self._next_s = 0.0

    def tell(self, error: ClientError) -> None:
        if time.monotonic() >= self._next_s:
            self._next_s = time.monotonic() + QUIET_S
            note(f"quorate: {told(error)}; trying again")


class DeliveriesMax:
    """Reads the group's share.delivery.count.limit, which may change while a worker runs.

    Like `AllDone`, it connects anew each time. A kept client would wait for a whole timeout if its
    broker hangs, if the cluster is down, or if a firewall has dropped its connection.
    """

    def __init__(self, group: str, target: Target, *, is_hidden: bool = False) -> None:
        self._group = group
        self._target = target
        self._last = None if is_hidden else self._read()

    def _read(self) -> int | None:
        try:
            settings = run(self._target, settings_of, self._group)
        except Denied:
            return None
        if not settings[DEAD_LETTER_SETTING]["value"]:
            return None  # Whether the limit ends the deliveries then depends on the brokers.
        limit = settings["share.delivery.count.limit"]["value"]
        assert limit is not None  # Only a secret has no value.
        return int(limit)

    def ask(self) -> int | None:
        """Read the delivery limit from a broker, or return the last known limit if that fails.
        Return None if the user may not read it, or the group has no dead-letter topic."""
        if self._last is None:
            return None
        try:
            self._last = self._read()
        except Failed as error:
            note(f"{error.message}; assuming {self._last} deliveries")
        return self._last


class AllDone:
    """Checks for --until-end whether a queue is empty, at most once a second while the worker is
    idle."""

    def __init__(self, queue: ShareQueue, worker: QueueWorker, target: Target) -> None:
        self._queue = queue
        self._worker = worker
        self._target = target
        self._next_s = 0.0

    def look(self) -> bool:
        """Return True if the worker is idle and the brokers report no lag in any partition of the
        queue."""
        if self._worker.idle_s < EMPTY_S or time.monotonic() < self._next_s:
            return False
        try:
            return not any(each.lag for each in run(self._target, offsets, self._queue).values())
        except Failed:
            return False  # brokers fail and come back, and the member says so
        finally:
            # Far from the brokers, the check takes longer than the pause.
            self._next_s = time.monotonic() + EMPTY_S
