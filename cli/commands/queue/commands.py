"""Runs a shell command for a queue's message, and turns its exit code into an acknowledgement."""

import os
import re
import selectors
import subprocess
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress

from cli.commands.queue.starting import CannotStart, cannot_start, obstacle
from cli.supervision.user_command import LOOK_S, UserCommand, reaped_marker
from cli.terminal.output import note
from partitions.clients.kafka.groups.share_consumer import ACCEPT, REJECT, RELEASE, AcquiredRecord

REJECTED = 65
"""A command rejects its message with this exit code, EX_DATAERR of sysexits.h. It means that the
input is wrong, so another attempt would not help."""
VARIABLE_BYTES_MAX = 100_000
"""Keys and headers of this many bytes are left out of a command's environment, because Linux
refuses to run a command with a variable of 128 KiB."""
HEADERS_MAX = 1000
HEADER = b"MESSAGE_HEADER_"
NOT_STARTED = (126, 127)
"""`env` in a script's #! line exits with one of these codes if it cannot run the interpreter."""
GRACE_S = 5.0
"""When a command is terminated, its remaining children get SIGKILL after this many seconds."""


class CommandRunner:
    """Runs the user's command once for each message. Several threads may call `run` at once."""

    def __init__(
        self,
        command: Sequence[str],
        deliveries_max: Callable[[], int | None],
        lock_left: Callable[[AcquiredRecord], float] = lambda message: 1.0,
        new_marker: Callable[[], AbstractContextManager[int]] = reaped_marker,
    ) -> None:
        """Prepare to run the shell command `command` once for each message of a queue.

        - `deliveries_max` returns how often a message may be delivered, or None if that is unknown.
        - `lock_left` returns the fraction of a message's acquisition lock that has not expired yet.
        - `new_marker` provides a number that a command's processes inherit, by which they are found
          and killed if the queue's worker dies (see `ProcessMarkers.reaped`).
        """
        self._command = command
        self._deliveries_max = deliveries_max
        self._lock_left = lock_left
        self._new_marker = new_marker
        self._is_ending = False

    def run(self, message: AcquiredRecord) -> int:
        """Run the command for a message, and return how to acknowledge it: ACCEPT, REJECT or
        RELEASE.

        Raises CannotStart if the command could not be started.
        """
        with self._new_marker() as marker:
            result = self._result(message, marker)
        where = f"message {message.record.offset} of partition {message.source.partition}"
        if result is None:
            note(f"quorate: {where}: its lock could not be renewed, so its command was terminated")
            return RELEASE
        kind = {0: ACCEPT, REJECTED: REJECT}.get(result, RELEASE)
        if kind == ACCEPT:
            return kind
        why = f"exit code {result}" if result >= 0 else f"ended by signal {-result}"
        limit = self._deliveries_max()
        is_last = kind == REJECT or (limit is not None and message.deliveries >= limit)
        then = "it is not delivered again" if is_last else "it is delivered again"
        if limit is None and not is_last:
            then += ", unless that was its last delivery"
        delivery = f"{message.deliveries}" if limit is None else f"{message.deliveries} of {limit}"
        note(f"quorate: {where}: {why}, delivery {delivery}: {then}")
        return kind

    def _result(self, message: AcquiredRecord, marker: int) -> int | None:
        """Run the command, and return its exit code, or the negated number of the signal that
        killed it.

        Returns None if the command was terminated because the message's lock was lost.
        """
        program, variables = self._command[0], environment(message, self._command)
        # In its own process group: Ctrl-C in a terminal is for the worker, which waits for it.
        try:
            running = UserCommand(
                self._command,
                lambda: self._lock_left(message),
                lambda: self._is_ending,
                GRACE_S,
                marker,
                stdin=subprocess.PIPE,
                env=variables,
                process_group=0,
            )
        except OSError as error:
            raise cannot_start(program, error) from error
        _feed(running, message.record.value or b"")
        code = running.wait()
        if running.has_lost_lock:
            return None
        if code in NOT_STARTED and (reason := obstacle(program)):
            raise CannotStart(reason)
        return code

    def end(self) -> None:
        """Terminate the commands that still run, and all that they started."""
        self._is_ending = True


def _feed(running: UserCommand, data: bytes) -> None:
    """Write `data` to the command's standard input, and stop early if the command exits.

    The writes do not block, because a child of the command may keep the pipe open and never read.
    """
    process = running.process
    assert process.stdin is not None
    rest = memoryview(data)
    with process.stdin as pipe, selectors.PollSelector() as writable, suppress(BrokenPipeError):
        os.set_blocking(pipe.fileno(), False)
        writable.register(pipe, selectors.EVENT_WRITE)
        while rest and not running.is_over():
            if writable.select(LOOK_S):
                with suppress(BlockingIOError):
                    rest = rest[os.write(pipe.fileno(), rest) :]


def environment(message: AcquiredRecord, command: Sequence[str] = ()) -> dict[bytes, bytes]:
    """Build a command's environment from the worker's variables and the message's MESSAGE_* ones.

    A key or header is left out if it has a zero byte, is too long, or would take the keys and
    headers beyond half of the space that the system has left for arguments.
    """
    record = message.record
    found = {
        name: value
        for name, value in os.environb.items()
        if name != b"MESSAGE_KEY" and not name.startswith(HEADER)
    } | {
        b"MESSAGE_PARTITION": b"%d" % message.source.partition,
        b"MESSAGE_OFFSET": b"%d" % record.offset,
        b"MESSAGE_TIMESTAMP_MS": b"%d" % record.timestamp,
        b"MESSAGE_DELIVERY": b"%d" % message.deliveries,
    }
    chosen = {b"MESSAGE_KEY": record.key} | {
        HEADER + re.sub(r"\W", "_", name, flags=re.ASCII).upper().encode(): value
        for name, value in record.headers[:HEADERS_MAX]
    }
    used = _size(*found, *found.values(), *map(os.fsencode, command))
    bytes_left = (min(os.sysconf("SC_ARG_MAX"), 2 * 1024 * 1024) - used) // 2
    for name, value in chosen.items():
        if value is None or b"\0" in value or len(name) + len(value) >= VARIABLE_BYTES_MAX:
            continue
        if _size(name, value) <= bytes_left:
            found[name] = value
            bytes_left -= _size(name, value)
    return found


def _size(*strings: bytes) -> int:
    """Count the bytes that strings take of the system's limit, each with a pointer and a
    terminator."""
    return sum([len(each) + 9 for each in strings])
