"""Connects to one machine over SSH, starts the suite's agent there, and calls the agent's
methods."""

import asyncio
import json
import os
import shlex
from collections.abc import Callable, Coroutine
from concurrent.futures import CancelledError
from contextlib import suppress
from importlib.resources import files
from itertools import count
from threading import Lock, Thread
from typing import Any, Final

import asyncssh

from jepsen.clients.client import Unsuitable
from jepsen.remote.logins import Ssh, SshLogin

MODULES: Final = (
    *(f"jepsen.hosts.{name}" for name in ("host", "process_reaper", "process_tree")),
    *(f"jepsen.remote.node.{name}" for name in ("agent", "firewall", "probes", "serving")),
)
"""The source of these modules is sent over SSH to each remote machine. There it runs as the agent,
a helper program that starts the node and injects faults."""
LOADER: Final = """
import json, os, pathlib, select, shutil, sys, tempfile
if sys.version_info < (3, 9):
    sys.exit("its python3 is older than 3.9")
line = b""
while not line.endswith(b"\\n"):
    data = select.select([0], [], [], float(sys.argv[1]))[0] and os.read(0, 65536)
    line += data or sys.exit(1)
sources, parent, keeps_data, settings = json.loads(line)
try:
    top = tempfile.mkdtemp(prefix="quorate-jepsen-", dir=os.path.abspath(parent))
except OSError as error:
    sys.exit("no directory can be made in %s: %s" % (parent, error.strerror))
try:
    os.chmod(top, 0o711)
    sys.path.insert(0, top + "/.agent")
    for name, source in sources.items():
        path = pathlib.Path(sys.path[0], name.replace(".", "/") + ".py")
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
        path.write_bytes(source.encode())
    from jepsen.remote.node.serving import main
    main(dict(settings, directory=top, ssh=sys.argv[2]))
finally:
    keeps_data or shutil.rmtree(top, ignore_errors=True)
"""
BEAT_S: Final = 1.0
CALL_S: Final = 300.0
"""A call to the agent (the test's helper program on a remote machine) may take this many seconds,
as long as it still answers heartbeats. The agent's own time limits are shorter."""
NOT_FOUND: Final = 127
SAID_MAX: Final = 1000
LINE_BYTES_MAX: Final = 16 << 20


class RemoteCallFailed(Unsuitable):
    """The test's helper program on a remote machine received a call, and reported an error. The SSH
    connection itself still works."""

    def __init__(self, machine: str, reason: str) -> None:
        super().__init__(f"{machine}: {reason}")
        self.reason = reason


class MachineConnection:
    """The SSH connection to one remote machine, through which a test calls its helper program there
    to control a node.

    The methods are thread-safe, block for a limited time, and raise Unsuitable on failure.
    """

    def __init__(self, login: SshLogin, ssh: Ssh) -> None:
        self.name = str(login)
        self.facts: dict[str, Any] = {}
        """What the test's helper program on the remote machine reported at its start: its
        directory, the machine's address and its SSH port."""
        self.host = login.host
        """The machine's host name. After the login, it is the name that the SSH configuration
        resolves to."""
        self.lost = ""
        """The message that says why the connection is lost. It is empty while the connection
        works."""
        self._login, self._ssh = login, ssh
        self._connection: asyncssh.SSHClientConnection | None = None
        self._process: asyncssh.SSHClientProcess[bytes]
        self._numbers = count(1)
        self._waiting: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._is_closed = False
        self._closing = Lock()
        self._loop = asyncio.new_event_loop()
        self._thread = Thread(target=self._loop.run_forever, name=f"ssh {login}", daemon=True)
        self._thread.start()

    def open(self, settings: dict[str, Any]) -> None:
        """Log in to the machine over SSH, and start the agent (the suite's helper program) there
        with `settings` as its arguments."""
        self._wait(lambda: self._open(settings))

    def call(self, name: str, *arguments: Any) -> Any:
        """Call the method `name` of the test's helper program on the remote machine, and return its
        result."""
        return self._wait(lambda: self._call(name, arguments, CALL_S))

    def check(self) -> None:
        """Raise Unsuitable if the SSH connection to the machine has been lost. This does not
        block."""
        if self.lost:
            raise Unsuitable(self.lost)

    def close(self) -> None:
        """Close the SSH connection, after the test's helper program on the remote machine has
        cleaned up or has stopped responding."""
        with self._closing:
            self._is_closed = True
        asyncio.run_coroutine_threadsafe(self._close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _wait[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        with suppress(CancelledError):
            with self._closing:
                if self._is_closed:
                    raise CancelledError
                done = asyncio.run_coroutine_threadsafe(work(), self._loop)
            return done.result()
        raise Unsuitable(f"the connection to {self.name} has been closed")

    async def _open(self, settings: dict[str, Any]) -> None:
        try:
            async with asyncio.timeout(self._ssh.timeout_s):
                self._connection = await asyncssh.connect(
                    self._login.host, **_options(self._login, self._ssh)
                )
                self.host = self._connection.get_extra_info("host") or self.host
                self._process = await self._connection.create_process(
                    _command(self._ssh), encoding=None, request_pty=False
                )
                await self._start_agent(settings)
        except (OSError, ValueError, asyncssh.Error, asyncssh.ChannelOpenError) as error:
            self.lost = f"{self.name}: {_why(error, self._login, self._ssh)}"
            raise Unsuitable(self.lost) from error
        self._tasks = [asyncio.create_task(each) for each in (self._read(), self._beat())]

    async def _start_agent(self, settings: dict[str, Any]) -> None:
        sources = {name: _source(name) for name in MODULES}
        first = [sources, self._ssh.directory, self._ssh.keeps_data, settings]
        with suppress(BrokenPipeError):  # it has ended, and said why
            self._process.stdin.write(json.dumps(first).encode() + b"\n")
        while line := await self._process.stdout.readline():
            if line.startswith(b'{"id": 0,'):  # the user's shell may print something first
                self.facts = json.loads(line)["result"]
                return
        said = (await self._process.stderr.read(SAID_MAX)).decode(errors="replace").strip()
        await self._process.wait_closed()
        last = said.rpartition("\n")[2] or f"exit code {self._process.returncode}"
        if last.startswith("sudo:"):
            raise ValueError(f"--sudo needs python3, and sudo without a password ({last})")
        if self._process.returncode == NOT_FOUND:
            raise ValueError(f"a program that the suite needs is not installed ({last})")
        raise ValueError(last)

    async def _read(self) -> None:
        line = b""
        with suppress(OSError, ValueError, asyncssh.Error):
            while len(line) < LINE_BYTES_MAX and (part := await self._process.stdout.readline()):
                line += part
                if line.endswith(b"\n"):
                    self._answered(line)
                    line = b""
        self._lose("the connection was closed")

    def _answered(self, line: bytes) -> None:
        if line.startswith(b'{"id": '):
            answer = json.loads(line)
            waiting = self._waiting.get(answer["id"])
            if waiting is not None and not waiting.done():
                waiting.set_result(answer)

    async def _beat(self) -> None:
        while not self.lost:
            await asyncio.sleep(BEAT_S)
            try:
                await self._call("beat", (), self._ssh.timeout_s)
            except Unsuitable as error:
                self._lose(error.reason if isinstance(error, RemoteCallFailed) else str(error))

    async def _call(self, name: str, arguments: tuple[Any, ...], limit_s: float) -> Any:
        number = next(self._numbers)
        request = {"id": number, "call": name, "arguments": arguments}
        answer: dict[str, Any] = {}
        if not self.lost:
            waiting = self._waiting[number] = self._loop.create_future()
            try:
                self._process.stdin.write(json.dumps(request).encode() + b"\n")
                answer = await asyncio.wait_for(waiting, limit_s)
            except TimeoutError:
                self._lose(f"no answer for {limit_s:g} s")
            except OSError, asyncssh.Error:
                self._lose("the connection was closed")
            finally:
                del self._waiting[number]
        if "error" in answer:
            raise RemoteCallFailed(self.name, answer["error"])
        if not answer:
            raise Unsuitable(self.lost)
        return answer["result"]

    def _lose(self, reason: str) -> None:
        self.lost = self.lost or (
            f"{self.name} is lost: {reason}. It ends its faults and its node by itself, within "
            f"{self._ssh.timeout_s:g} s"
        )
        if self._connection is not None:
            self._connection.abort()
        for waiting in self._waiting.values():
            if not waiting.done():
                waiting.set_result({})

    async def _close(self) -> None:
        if self._tasks and not self.lost:
            reading, beating = self._tasks
            beating.cancel()
            with suppress(OSError, asyncssh.Error):
                self._process.stdin.write_eof()
                await asyncio.wait([reading], timeout=self._ssh.timeout_s)
        self._lose("the run has ended")
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        if others:
            await asyncio.wait(others, timeout=BEAT_S)
        await asyncio.sleep(0)  # the socket closes in the next pass


def _source(module: str) -> str:
    package, _, name = module.rpartition(".")
    return files(package).joinpath(f"{name}.py").read_text(encoding="utf-8")


def _command(ssh: Ssh) -> str:
    """Build the shell command that starts the test's helper program on a remote machine. It is the
    only text that the remote shell ever gets.

    The variable SSH_CONNECTION is passed as an argument, because sudo clears the environment.
    """
    words = ["python3", "-ISB", "-c", f"exec({LOADER!r})", str(ssh.timeout_s)]
    return f'{shlex.join(["sudo", "-n", *words] if ssh.sudo else words)} "$SSH_CONNECTION"'


def _options(login: SshLogin, ssh: Ssh) -> dict[str, Any]:
    """Build the arguments of `asyncssh.connect` from the user's SSH options. Settings that the user
    has not given come from ~/.ssh/config. Raise ValueError for an unusable private key."""
    given = {"username": login.user or ssh.user, "port": login.port or ssh.port}
    options: dict[str, Any] = {name: value for name, value in given.items() if value}
    options |= {"preferred_auth": "publickey", "agent_forwarding": False, "ignore_encrypted": True}
    if not ssh.checks_host_keys:
        options["known_hosts"] = None
    elif ssh.known_hosts is not None:
        options["known_hosts"] = str(ssh.known_hosts)
    if ssh.key is not None:
        try:
            options |= {"client_keys": asyncssh.load_keypairs(str(ssh.key)), "agent_path": None}
        except (asyncssh.KeyImportError, asyncssh.KeyEncryptionError) as error:
            raise ValueError(
                f"{ssh.key} is not a private key without a passphrase. For one with a passphrase, "
                "use ssh-add instead of --ssh-private-key"
            ) from error
    return options


def _why(error: Exception, login: SshLogin, ssh: Ssh) -> str:
    if isinstance(error, asyncssh.HostKeyNotVerifiable):
        return (
            f"its host key is not the one in {ssh.known_hosts or '~/.ssh/known_hosts'}, or none is "
            "there. Log in once with ssh, and check the fingerprint that it shows"
        )
    if isinstance(error, asyncssh.PermissionDenied):
        keys = f"the key {ssh.key}" if ssh.key else "the keys of the SSH agent and of ~/.ssh"
        return f"it refuses {keys} ({error.reason}): check --username and --ssh-private-key"
    if isinstance(error, TimeoutError):
        return f"no login within {ssh.timeout_s:g} s: is it up, and is sshd on this port?"
    if isinstance(error, OSError):
        number = error.errno or 0
        said = os.strerror(number) if number > 0 else error.strerror or error
        return f"cannot read {error.filename}: {said}" if error.filename else f"unreachable: {said}"
    return str(error)
