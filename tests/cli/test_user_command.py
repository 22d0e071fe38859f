"""A command that we run ends with all its children."""
# ruff: noqa: F811

import os
import pty
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from types import SimpleNamespace

import pytest

from cli.commands.queue.commands import CommandRunner
from cli.commands.queue.locks import MessageLocks
from cli.commands.queue.worker import QueueWorker
from cli.supervision.user_command import UserCommand
from metadata import blocking
from partitions.clients.kafka import ClientError
from partitions.clients.kafka.groups.share_consumer import RENEW
from partitions.protocol.errors import ErrorCode
from raftlog import launcher
from tests.cli.fake_queue import FakeMember
from tests.kits.live.waiting import wait_for
from tests.kits.store.lone_member import member  # noqa: F401

PATIENCE_S = 60
CHILD = "sh -c 'echo began; exec sleep 100'"
SCRIPTS = {
    "child": f"{CHILD}; exit",
    "deaf child": f"(trap '' TERM; {CHILD}); exit",
    "other group": f"timeout 100 {CHILD}; exit",
    "orphan": f"(env -i setsid {CHILD} &); sleep 100",
}


@pytest.mark.parametrize(("left", "stops"), [(0.0, False), (0.1, False), (1.0, True)])
@pytest.mark.parametrize("script", SCRIPTS.values(), ids=SCRIPTS)
def test_no_child_is_left(script, left, stops):
    words = ["sh", "-c", script]
    command = UserCommand(words, lambda: left, lambda: stops, 0.05, stdout=subprocess.PIPE)
    with command.process.stdout as output:
        assert output.readline() == b"began\n"
        assert command.wait() < 0
        os.set_blocking(output.fileno(), False)
        assert output.read() == b"", "somebody still has the pipe"
    assert command.has_lost_lock != stops


def lock(member, script):
    return launcher.quorate("meta", "lock", "-a", member, "--ttl=600", "job", "sh", "-c", script)


@pytest.mark.parametrize("name", ["SIGTERM", "SIGUSR1", "SIGKILL"])
def test_a_signal_to_the_holder_ends_the_children(member, name):
    script = SCRIPTS["orphan"]
    with subprocess.Popen(lock(member, script), stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"began\n"
        holder.send_signal(getattr(signal, name))
        holder.communicate(timeout=PATIENCE_S)
    with blocking.connect(member) as store:
        assert (store.leader("job") is None) == (name != "SIGKILL")


ON_TERMINAL = """
import os, signal, sys
signal.signal(signal.SIGHUP, signal.SIG_DFL)
output = os.dup(1)
os.login_tty(0)
os.dup2(output, 1)
os.execv(sys.argv[1], sys.argv[1:])
"""


@pytest.mark.parametrize("end", ["Ctrl-C", "hangup"])
def test_the_command_has_its_terminal(member, end):
    script = f"read a; read b </dev/tty; echo $a $b; {SCRIPTS['orphan']}"
    words, (ours, its) = [sys.executable, "-c", ON_TERMINAL, *lock(member, script)], pty.openpty()
    with subprocess.Popen(words, stdin=its, stdout=subprocess.PIPE) as holder:
        os.close(its)
        with open(ours, "wb", buffering=0) as terminal:
            terminal.write(b"one\ntwo\n")
            assert [holder.stdout.readline() for _ in range(2)] == [b"one two\n", b"began\n"]
            terminal.write(b"\x03") if end == "Ctrl-C" else terminal.close()
            holder.communicate(timeout=PATIENCE_S)
    with blocking.connect(member) as store:
        assert store.leader("job") is None


@pytest.mark.parametrize("broker", ["refuses", "is silent"])
def test_a_worker_ends_the_command_of_a_lost_message(broker, capsys):
    class Member(FakeMember):
        async def acknowledge(self, each, kind):
            if kind != RENEW:
                return await super().acknowledge(each, kind)
            assert broker == "refuses" or ended.wait(PATIENCE_S)
            return ClientError.of(ErrorCode.INVALID_RECORD_STATE, "")

    def run(message):
        try:
            return CommandRunner(["sleep", "100"], lambda: 3, locks.left).run(message)
        finally:
            ended.set()

    queue, locks, ended = Member(1), MessageLocks(), Event()
    queue.waiting[0] = queue.waiting[0]._replace(session=SimpleNamespace(lock_s=2, is_closed=False))
    with ThreadPoolExecutor(1) as pool:
        worker = QueueWorker(queue, run, pool, 1, locks)
        worker.work(lambda: bool(queue.waiting))
    assert not worker.finished and not queue.acknowledged
    said = capsys.readouterr().err
    assert "so its command was terminated" in said and "its lock is lost" in said


def test_a_service_outlasts_the_command_that_has_started_it():
    words = ["sh", "-c", "sh -c 'echo $$; exec sleep 100' & exit 3"]
    command = UserCommand(words, lambda: 1, lambda: False, 0.05, stdout=subprocess.PIPE)
    with command.process.stdout as output:
        child = int(output.readline())
        assert command.wait() == 3
        os.set_blocking(output.fileno(), False)
        if stays := output.read() is None:
            os.kill(child, signal.SIGKILL)
    assert stays


@pytest.mark.parametrize("urgent", [False, True])
def test_a_command_may_clean_up_while_its_lock_holds(urgent):
    words = ["sh", "-c", "trap 'echo; read a; exit 7' TERM; echo; while :; do sleep 0.1; done"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    command = UserCommand(words, lambda: 1, lambda: True, 0, 0, lambda: urgent, **pipes)
    with command.process as process:
        assert process.stdout.readline() and not command.is_over() and process.stdout.readline()
        assert command.is_over() == urgent
    assert command.wait() == (-signal.SIGKILL if urgent else 7)


ASKING = """
import os, signal
from concurrent.futures import ThreadPoolExecutor
from cli.supervision.user_command import UserCommand
def ask(_):
    words = ["sh", "-c", "read a </dev/tty; echo $a"]
    return UserCommand(words, lambda: 1, lambda: False, 1, process_group=0).wait()
heard = []
signal.signal(signal.SIGINT, lambda *_: heard.append(1))
codes = list(ThreadPoolExecutor(2).map(ask, range(2)))
print(codes, flush=True)
print(ask(0), heard, os.tcgetpgrp(0) == os.getpgrp())
"""


def test_the_commands_of_a_worker_take_turns_at_the_terminal():
    words = [sys.executable, "-c", ON_TERMINAL, sys.executable, "-c", ASKING]
    ours, its = pty.openpty()
    with subprocess.Popen(words, stdin=its, stdout=subprocess.PIPE, text=True) as worker:
        os.close(its)
        with open(ours, "wb", buffering=0) as terminal:
            terminal.write(b"one\ntwo\n")
            assert [worker.stdout.readline() for _ in range(3)] == ["one\n", "two\n", "[0, 0]\n"]
            wait_for(lambda: os.tcgetpgrp(ours) != worker.pid, PATIENCE_S, "the third question")
            terminal.write(b"\x03")
            assert worker.communicate(timeout=PATIENCE_S)[0] == "-2 [1] True\n"


def test_a_child_that_is_just_forked_gets_sigterm_too():
    words = ["sh", "-c", "echo; for n in $(seq 200); do sleep 1000 & done; wait"]
    command = UserCommand(words, lambda: 1, lambda: True, 1000, stdout=subprocess.PIPE)
    with command.process.stdout as output:
        assert output.readline()
        wait_for(command.is_over, PATIENCE_S, "the end of all children, without SIGKILL")
