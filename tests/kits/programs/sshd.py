"""Machines with a real sshd, each in its own namespaces of the network, of mounts and of processes.

They have the users `root`, `admin`, who may use sudo, and `guest`. They do not see the controller's
files, and end with the test, even if it is killed.
"""

import shlex
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import asyncssh
import pytest

from jepsen.links import namespaces
from jepsen.remote.logins import Ssh, SshLogin

PATIENCE_S = 120.0
SSHD = shutil.which("sshd") or shutil.which("sshd", path="/usr/sbin")
START = """
umask 022
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs tmpfs /var/tmp
mkdir -p /run/sshd /run/etc/upper /run/etc/work /run/home
mount -t overlay overlay /etc -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work
printf '%s\\n' root:x:0:0::/run/home:/bin/sh admin:x:7001:7001::/run/home:/bin/bash \\
    guest:x:7002:7002::/run/home:/bin/sh sshd:x:7003:65534::/run/sshd:/bin/false \\
    nobody:x:65534:65534::/:/bin/false > /etc/passwd
printf '%s:*:20000::::::\\n' root admin guest > /etc/shadow
printf '%s\\n' 'Defaults !fqdn, !syslog' 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers
echo 'printf "a greeting without a line break"' > /run/home/.bashrc
printf %s {user_key} > /run/authorized
(umask 077; printf %s {host_key} > /run/host_key)
{sshd} -f /dev/null -h /run/host_key -p 22 -p 2222 -E /run/sshd.log -o UsePAM=no \\
    -o StrictModes=no -o AuthorizedKeysFile=/run/authorized -o PasswordAuthentication=no
until grep -q 'listening.* 2222' /run/sshd.log && grep -q 'listening.* 22\\.' /run/sshd.log; do
    sleep 0.02
done
"""


class Keys:
    """Those of the user and of all hosts, with the user's files in `home`."""

    def __init__(self, home: Path, hosts) -> None:
        self.user, self.host = (asyncssh.generate_private_key("ssh-ed25519") for _ in range(2))
        (home / ".ssh").mkdir(parents=True)
        self.file, self.known_hosts = home / ".ssh/id_ed25519", home / ".ssh/known_hosts"
        self.file.touch(0o600)
        self.user.write_private_key(self.file)
        public = self.host.export_public_key().decode()
        self.known_hosts.write_text("".join(f"{each},[{each}]:2222 {public}" for each in hosts))

    def script(self) -> str:
        """Starts sshd in a new namespace of mounts."""
        if SSHD is None:
            pytest.skip("there is no sshd (Debian: openssh-server)")
        return START.format(
            sshd=SSHD,
            user_key=shlex.quote(self.user.export_public_key().decode()),
            host_key=shlex.quote(self.host.export_private_key().decode()),
        )


class Cluster:
    """`home` is the controller's."""

    def __init__(self, home: Path, count: int, stack: ExitStack) -> None:
        self.home = home
        self.switch = stack.enter_context(namespaces.open_switch(count))
        self.addresses = {node: self.switch.address(node) for node in self.switch.hosts}
        self.keys = Keys(home, self.addresses.values())
        hide = f"mount -t tmpfs tmpfs {shlex.quote(str(home))}"
        script = f"{self.keys.script()}\n{hide}\necho ready; cat >/dev/null; exit"
        own = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-ec", script]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "start_new_session": True}
        self._holders = {
            node: stack.enter_context(subprocess.Popen([*self.switch.enter(node), *own], **pipes))
            for node in self.addresses
        }
        for holder in self._holders.values():
            assert holder.stdout.readline() == b"ready\n", "cannot start sshd"

    def ssh(self, *nodes: int, **options) -> Ssh:
        logins = [SshLogin(self.addresses[node]) for node in nodes or self.addresses]
        return Ssh(logins, **{"user": "root", "timeout_s": PATIENCE_S} | options)

    def run(self, node: int, script: str) -> str:
        """What it prints, as root on that machine, without SSH."""
        inside = f"/proc/{self._holders[node].pid}/ns"
        enter = [f"--mount={inside}/mnt", f"--net={inside}/net", f"--pid={inside}/pid_for_children"]
        done = subprocess.run(
            ["nsenter", *enter, "sh", "-ec", script],
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def processes(self, node: int) -> dict[int, tuple[str, str]]:
        """The state and the command of all but the machine's own."""
        rows = [
            line.split(None, 2)
            for line in self.run(node, "exec ps -wweo pid=,s=,args=").splitlines()
        ]
        own = ("bash -ec", "sshd", "ps -wweo")
        return {
            int(pid): (state, command)
            for pid, state, command in rows
            if command != "cat" and state != "Z" and not command.startswith(own)
        }

    def traces(self, node: int) -> list[str]:
        """Tables, directories and processes of a run."""
        found = self.run(node, "nft list tables; ls /var/tmp").splitlines()
        commands = [command for _, command in self.processes(node).values()]
        return [line for line in found if "quorate" in line] + commands


@contextmanager
def open_cluster(home: Path, count: int):
    """Skips the test, with the reason, where it is impossible."""
    if reason := namespaces.missing():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield Cluster(home, count, stack)
