"""Machines of the manual, as namespaces: `broker1.example` is 10.0.0.1, and so on.

Each has its own network, and its own changes to /etc, /opt, /usr/local and /var/lib, so commands
can use the printed ports and paths. All share a namespace of processes, which ends with the test.
The programs in `bin` stand in for ssh, scp, sudo and systemctl.
"""

import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest

from jepsen.links import namespaces
from tests.kits.live.waiting import wait_for

PATIENCE_S = 300.0
"""For a command; pip may take minutes."""
NAMES = {1: "broker1", 2: "broker2", 3: "broker3", 4: "broker4", 5: "kafka1", 6: "desk"}
STAND_INS = Path(__file__).with_name("bin")
MOUNT = """
mount -t tmpfs tmpfs {changes}
for top in /etc /opt /usr/local /var/lib; do
    mkdir -p {changes}/$top/upper {changes}/$top/work
    mount -t overlay overlay $top \\
        -o lowerdir=$top,upperdir={changes}/$top/upper,workdir={changes}/$top/work
done
"""
CONNECT = """
ip address add 10.0.0.{number}/24 dev eth0
printf '%s\\n' '127.0.0.1 localhost' {hosts} > {changes}/hosts
mount --bind {changes}/hosts /etc/hosts
"""


class Process:
    """A command that was typed."""

    def __init__(self, command: list[str], environment: dict[str, str], log: Path) -> None:
        self._log = log
        with log.open("wb") as file:
            self._process = subprocess.Popen(
                command,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )

    @property
    def output(self) -> str:
        return self._log.read_text(encoding="utf-8", errors="replace")

    @property
    def runs(self) -> bool:
        return self._process.poll() is None

    def wait(self) -> int:
        return self._process.wait(PATIENCE_S)

    def interrupt(self) -> None:
        """Ctrl-C."""
        os.killpg(self._process.pid, signal.SIGINT)
        wait_for(self._has_ended, PATIENCE_S, "the end of an interrupted command")

    def _has_ended(self) -> bool:
        """Also its children."""
        self._process.poll()
        try:
            os.killpg(self._process.pid, 0)
        except ProcessLookupError:
            return True
        return False


class Machine:
    """With one shell, which remembers its directory and what was exported."""

    def __init__(self, site: Site, number: int, enter: list[str]) -> None:
        self.number = number
        self.home = site.directory / NAMES[number]
        self._enter, self._site = enter, site
        self._numbers = count()

    def start(self, command: str) -> Process:
        """In a terminal of its own."""
        script = f"cd; [ ! -e .shell ] || . ./.shell\n{command}"
        process = Process(
            [*self._enter, "bash", "-ec", script],
            {**self._site.environment, "HOME": str(self.home)},
            self.home / f".output-{next(self._numbers)}",
        )
        self._site.processes.append(process)
        return process

    def type(self, command: str) -> Process:
        """In the shell."""
        remember = "{ export -p; printf 'cd %q\\n' \"$PWD\"; } > ~/.shell"
        return self.start(f"{command}\n{remember}")

    def run(self, command: str) -> str:
        """What it prints. It has to succeed."""
        process = self.type(command)
        assert process.wait() == 0, f"{command}\n{process.output}"
        return process.output

    def save(self, name: str, text: str) -> None:
        self.run(f"printf %s {shlex.quote(text)} > {name}")


class Site:
    """The machines of one test."""

    def __init__(self, directory: Path, stack: ExitStack, online: bool) -> None:
        """`online`: there is one machine, with this one's network."""
        self.directory, self._stack = directory, stack
        self.processes: list[Process] = []
        self.switch = None if online else stack.enter_context(namespaces.open_switch(len(NAMES)))
        (directory / "tmp").mkdir()
        self.environment = {
            **{name: value for name, value in os.environ.items() if not _is_ours(name)},
            "PATH": f"{STAND_INS}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONUNBUFFERED": "1",  # as on a terminal
            "CC": "none",  # compiling takes minutes, and earlier releases refuse QUORATE_COMPILED
            "SITE": str(directory),
            "TMPDIR": str(directory / "tmp"),
        }
        stack.callback(lambda: [process.wait() for process in self.processes])
        first, _ = self._hold(["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"], "")
        inside = f"/proc/{first}/ns"
        self._enter = ["nsenter", f"--mount={inside}/mnt", f"--pid={inside}/pid_for_children"]

    def machine(self, number: int) -> Machine:
        """Start it."""
        home = self.directory / NAMES[number]
        changes = home / ".changes"
        changes.mkdir(parents=True)
        script, network = MOUNT.format(changes=changes), []
        if self.switch:
            hosts = shlex.join(f"10.0.0.{each} {name}.example" for each, name in NAMES.items())
            script += CONNECT.format(number=number, hosts=hosts, changes=changes)
            network = self.switch.enter(number)
        _, pid = self._hold([*network, *self._enter, "unshare", "--mount"], script)
        (home / ".pid").write_text(pid)
        return Machine(self, number, [*self._enter, "nsenter", "-t", pid, "--mount", "--net"])

    def _hold(self, command: list[str], script: str) -> tuple[int, str]:
        """Namespaces that end with the test, even if it is killed. The pids outside and inside."""
        holder = self._stack.enter_context(
            subprocess.Popen(
                [*command, "bash", "-ec", f"{script}\necho $$; cat > /dev/null; exit"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                start_new_session=True,
            )
        )
        pid = holder.stdout.readline().strip()
        assert pid, "cannot create namespaces"
        return holder.pid, pid


def _is_ours(variable: str) -> bool:
    return variable.startswith(("QUORATE_", "PYTEST_", "MAKE", "MFLAGS", "GIT_DIR", "VIRTUAL_ENV"))


@contextmanager
def open_site(directory: Path, online: bool = False) -> Iterator[Site]:
    """Skips the test, with the reason, where there are no namespaces."""
    if reason := namespaces.missing():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield Site(directory, stack, online)
