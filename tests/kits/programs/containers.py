"""Stands in for a container engine: runs the Containerfile's entry point in namespaces.

A container has its own network, processes and host name, a read-only root, and the image's user.
Its root has this machine's programs and this checkout, or the files in $IMAGE_ROOT, such as an
exported image.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from typing import NamedTuple

import pytest

from jepsen.links import namespaces
from tests.kits.live.waiting import wait_for

CHECKOUT = Path(__file__).resolve().parents[3]
PACKAGING = CHECKOUT / "packaging"
IMAGE_ROOT = os.environ.get("IMAGE_ROOT", "")
PATIENCE_S = 240.0


def instruction(name: str) -> str:
    """The arguments of the Containerfile's last instruction of this name."""
    return re.findall(rf"^{name} (.*)", (PACKAGING / "Containerfile").read_text(), re.MULTILINE)[-1]


ENTRYPOINT, CMD = (json.loads(instruction(name)) for name in ("ENTRYPOINT", "CMD"))
AS_USER = [
    *("setpriv", f"--reuid={instruction('USER')}", "--regid=0", "--clear-groups"),
    *("--no-new-privs", "--pdeathsig=keep"),
]


class Spec(NamedTuple):
    """What an engine is told."""

    name: str
    """The host name."""
    environment: Mapping[str, str]
    volumes: Mapping[str, str] = {}
    """Names by mount point."""
    files: Mapping[str, str] = {}
    """Texts by path."""
    command: Sequence[str] = ()
    """In place of the entry point."""


class Container:
    """One run of a container."""

    def __init__(self, spec: Spec, command: list[str], log: Path) -> None:
        self.spec, self._log = spec, log
        path = instruction("ENV").removeprefix("PATH=")
        path = path if IMAGE_ROOT else f"{Path(sys.executable).parent}:{path}"
        self._environment = {"PATH": f"{path}:/usr/sbin:/sbin", **spec.environment}
        with log.open("wb") as out:
            self._process = subprocess.Popen(
                command, env=self._environment, stdin=subprocess.DEVNULL, stdout=out, stderr=out
            )
        self.wait_for_log("mounted\n")

    @property
    def log(self) -> str:
        return self._log.read_text()

    def wait_for_log(self, text: str) -> None:
        wait_for(lambda: self._process.poll() is not None or text in self.log, PATIENCE_S, text)
        assert text in self.log, self.log

    def exec(self, command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        assert self._process.poll() is None, self.log
        enter = ["nsenter", f"--target={self._first()}", "-m", "-n", "-p", "-u", "-r", "-w"]
        return subprocess.run(
            [*enter, *AS_USER, *shlex.split(command)],
            env=self._environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE_S,
            check=False,
        )

    def run(self, command: str, stdin: str = "") -> str:
        """What it prints. It has to succeed."""
        done = self.exec(command, stdin)
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}\n{self.log}"
        return done.stdout

    def wait(self) -> int:
        return self._process.wait(PATIENCE_S)

    def stop(self, number: int = signal.SIGTERM) -> int:
        if self._process.poll() is None:
            os.kill(self._first(), number)
        return self.wait()

    def _first(self) -> int:
        pid = self._process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())


class Engine:
    """Containers on one network."""

    def __init__(self, directory: Path, hosts: Sequence[Sequence[str]], stack: ExitStack) -> None:
        """`hosts`: the names of each container; the first is its host name."""
        self._directory, self._stack, self._runs = directory, stack, count()
        self._switch = stack.enter_context(namespaces.open_switch(len(hosts)))
        self._numbers = {names[0]: number for number, names in enumerate(hosts, 1)}
        lines = [f"{self.address(names[0])} {' '.join(names)}\n" for names in hosts]
        self._network = {
            "/etc/hosts": "".join(["127.0.0.1 localhost\n", *lines]),
            "/etc/host.conf": "multi on\n",
            "/etc/nsswitch.conf": "hosts: files\n",
        }

    def address(self, name: str) -> str:
        return self._switch.address(self._numbers[name])

    def volume(self, name: str) -> Path:
        """Created if it is new, with what a new file system has."""
        path = self._directory / "volumes" / name
        (path / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
        os.chown(path, int(instruction("USER")), 0)
        return path

    def wipe(self, name: str) -> None:
        shutil.rmtree(self.volume(name))

    def start(self, spec: Spec) -> Container:
        root = self._directory / f"{spec.name}-{next(self._runs)}"
        root.mkdir()
        command = list(spec.command or [*ENTRYPOINT, *CMD])
        if not IMAGE_ROOT:  # this machine has no init for containers
            command = command[command.index("--") + 1 :]
        script = [*self._mounts(spec, root), f"hostname {spec.name}"]
        # `Container.exec` takes over this process's root, so it has to wait until after the chroot.
        announce = ["sh", "-c", 'echo mounted; exec "$@"', "sh"]
        script.append(shlex.join(["exec", "chroot", str(root), *announce, *AS_USER, *command]))
        inside = ["unshare", "--mount", "--uts", "--pid", "--kill-child", "sh", "-ec"]
        enter = self._switch.enter(self._numbers[spec.name])
        command = ["setpriv", "--pdeathsig=KILL", *enter, *inside, "\n".join(script)]
        container = Container(spec, command, root.with_suffix(".log"))
        self._stack.callback(container.stop, signal.SIGKILL)
        return container

    def _mounts(self, spec: Spec, root: Path) -> Iterator[str]:
        def mount(options: str, source: object, at: object) -> str:
            target = shlex.quote(f"{root}{at}")
            return f"mkdir -p {target}; mount {options} {shlex.quote(str(source))} {target}"

        yield "umask 022"
        yield mount("-t tmpfs -o mode=755", "tmpfs", "")
        yield mount("-t tmpfs", "tmpfs", "/tmp")
        yield mount("-t proc", "proc", "/proc")
        yield mount("--rbind", "/dev", "/dev")
        shared = ("/opt",) if IMAGE_ROOT else sorted({str(CHECKOUT), sys.prefix, sys.base_prefix})
        for each in ("/usr", "/bin", "/sbin", "/lib", "/lib64", *shared):
            if Path(IMAGE_ROOT + each).exists():
                yield mount("--bind -o ro", IMAGE_ROOT + each, each)
        yield f"mkdir {root}/etc; cp {IMAGE_ROOT}/etc/ld.so.cache {root}/etc"
        for at, name in spec.volumes.items():
            yield mount("--bind", self.volume(name), at)
        for path, text in {**self._network, **spec.files}.items():
            target = Path(f"{root}{path}")
            yield f"mkdir -p {target.parent}; printf %s {shlex.quote(text)} > {target}"
        yield f"mount -o remount,bind,ro {root}"


@contextmanager
def open_engine(directory: Path, hosts: Sequence[Sequence[str]]) -> Iterator[Engine]:
    """Skips the test, with the reason, where there are no namespaces."""
    if reason := namespaces.missing():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield Engine(directory, hosts, stack)


def wait_until_healthy(container: Container) -> dict:
    """Every broker responds, and every partition has all its replicas."""
    command = "quorate cluster status -o json"
    done = wait_for(
        lambda: (found := container.exec(command)).returncode == 0 and found, PATIENCE_S, "health"
    )
    return json.loads(done.stdout)
