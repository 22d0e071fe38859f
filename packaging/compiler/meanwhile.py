"""Runs a command at once, and compiles meanwhile: `meanwhile.py COMMAND [ARGUMENT]...`.

This process becomes the command, so signals and the exit code are the command's own. Before that it
leaves a watcher behind, which starts the build at the lowest priority. At Ctrl-C, or when the
command ends in any way, the watcher kills the build and removes its files. A build only counts once
`build.build` has renamed its index, so one that is cut short is never loaded.
"""

import fcntl
import io
import os
import select
import shutil
import signal
import subprocess
import sys
from contextlib import redirect_stderr, suppress
from pathlib import Path
from typing import Final, NoReturn

import build

# isort: split
from raftlog.launcher import choice, compiled  # `build` has put the checkout on the path.

SCRATCH: Final = build.CHECKOUT / "meanwhile"
"""Has all temporary files, also those of pip and of the C compiler."""
LOCK: Final = build.CHECKOUT / "meanwhile.lock"
WORK: Final = "--work"
ENDING: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


def lower_priority() -> None:
    """Only take processor time that nobody else wants. This process has to lead its own session."""
    os.nice(19)
    if sys.platform == "linux":
        with suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        with suppress(OSError):  # Linux may share the time among sessions first
            Path("/proc/self/autogroup").write_text("19")


def work() -> None:
    """Build, and only say how that has ended."""
    lower_priority()
    try:
        build.install_mypy(SCRATCH)
        with redirect_stderr(io.StringIO()):
            reason = build.try_to_build(build.CHECKOUT, SCRATCH)
    except build.Failed as error:
        reason = f"{error.args[0]}; `make compiled` shows why"
    except OSError as error:
        reason = f"compiling has failed: {error}"
    if reason:
        build.say_plain(reason)
    else:
        build.say("the hot path is compiled: the next start uses it")


def watch(command_alive: int) -> None:
    """Let `work` run until it is done, a signal arrives, or the pipe `command_alive` is closed."""
    signalled, wake = os.pipe()
    os.set_blocking(wake, False)
    signal.set_wakeup_fd(wake)
    for number in ENDING:
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, lambda *_: None)
    shutil.rmtree(SCRATCH, ignore_errors=True)  # of a watcher that was killed
    SCRATCH.mkdir(exist_ok=True)
    with subprocess.Popen(
        [sys.executable, __file__, WORK],
        env=os.environ | {"TMPDIR": str(SCRATCH)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,  # it prints nothing there, so this is readable when it has ended
        start_new_session=True,
    ) as worker:
        assert worker.stdout is not None
        select.select([command_alive, signalled, worker.stdout.fileno()], [], [])
        with suppress(ProcessLookupError, PermissionError):  # macOS refuses it for a zombie
            os.killpg(worker.pid, signal.SIGKILL)
    shutil.rmtree(SCRATCH, ignore_errors=True)


def start_watcher() -> bool:
    """False if there is one already, of another command."""
    build.CHECKOUT.mkdir(parents=True, exist_ok=True)
    with LOCK.open("w") as lock:  # the watcher inherits it
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        watched, held = os.pipe()
        if child := os.fork():
            os.waitpid(child, 0)
            os.close(watched)
            os.set_inheritable(held, True)
            return True
        try:
            os.close(held)
            if not os.fork():  # a child of the command would stay a zombie
                watch(watched)
        except OSError as error:
            build.say_plain(f"compiling has failed: {error}")
        finally:
            os._exit(0)


def compile_meanwhile() -> None:
    """Start the build if it is needed and possible. One line says what happens."""
    if build.current(build.CHECKOUT) and choice() != "0":
        return
    if reason := build.why_not(build.CHECKOUT):
        build.say_plain(reason)
        return
    try:
        is_ours = start_watcher()
    except OSError as error:
        build.say_plain(f"compiling has failed: {error}")
        return
    now = "its former build" if compiled.available() else "plain Python"
    how = "at the lowest priority" if is_ours else "by another `make quorum`"
    build.say(f"quorate starts as {now}; meanwhile it is compiled {how}, for the next start")


def become(command: list[str]) -> NoReturn:
    if choice() != "1":
        compile_meanwhile()
    elif status := build.main(["--install-mypy"]):  # the brokers would refuse plain Python
        sys.exit(status)
    os.execv(command[0], command)


if __name__ == "__main__":
    try:
        if sys.argv[1:] == [WORK]:
            work()
        else:
            become(sys.argv[1:])
    except KeyboardInterrupt:
        sys.exit(130)
