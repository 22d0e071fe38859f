"""Podman, with images, containers and a network that are apart from the machine's own.

The images are kept in the user's cache, so a second build only repeats the steps that have changed.
"""

import ast
import fcntl
import os
import re
import resource
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from jepsen.links import namespaces
from jepsen.systems.kafka_jars import CACHE, MissingTool
from tests.kits.programs.containers import CHECKOUT, PACKAGING

HOME = CACHE / "quorate" / "podman"
RUNTIME = Path("/run/quorate-podman")
PROGRAMS = ("podman", "podman-compose", "runc", "iptables")
PACKAGES = "podman podman-compose runc netavark aardvark-dns iptables"
CONTAINERFILE = PACKAGING / "Containerfile"
USUAL_BASE = re.findall(r"ARG BASE=(.*)", CONTAINERFILE.read_text())[0]
OWN_BASE = "localhost/quorate-base"
CERTIFICATES = Path("/usr/local/share/ca-certificates")
PIP_SETTINGS = ("index-url", "extra-index-url", "trusted-host", "proxy")
COMMAND_S = 300
BUILD_S = 3600
# crun refuses hybrid cgroups, and podman's own limits may be above the machine's hard ones.
SETTINGS = """
[containers]
default_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "{runtime}/libpod"
[network]
network_backend = "netavark"
network_config_dir = "{home}/networks"
"""
STORAGE = """
[storage]
driver = "overlay"
graphroot = "{home}/storage"
runroot = "{runtime}/storage"
"""


def require() -> None:
    """Raises MissingTool."""
    if absent := [name for name in PROGRAMS if shutil.which(name) is None]:
        raise MissingTool(f"there is no {absent[0]} (Debian: {PACKAGES})")
    if os.geteuid() != 0:
        raise MissingTool("podman is run as root")
    if reason := namespaces.missing():
        raise MissingTool(reason)


class Podman:
    """Runs the commands of podman and podman-compose."""

    def __init__(self, environment: dict[str, str], network_of: int) -> None:
        self.environment = environment
        self._enter = ["nsenter", f"--net=/proc/{network_of}/ns/net"]

    def attempt(self, *command, stdin="", online=False, timeout_s=COMMAND_S):
        """Only with `online` does it run in the machine's network."""
        return subprocess.run(
            [*([] if online else self._enter), *map(str, command)],
            env=self.environment,
            cwd=CHECKOUT,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )

    def run(self, *command, **options) -> str:
        """What it prints. It has to succeed."""
        done = self.attempt(*command, **options)
        assert done.returncode == 0, f"{shlex.join(done.args)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def clear(self) -> None:
        """Remove all but the images."""
        self.run("podman", "rm", "--all", "--force", "--time=0")
        self.run("podman", "volume", "prune", "--force")
        self.run("podman", "network", "prune", "--force")

    def base(self) -> str:
        """$IMAGE_BASE; else the Containerfile's, if it can be pulled; else one that is made."""
        if chosen := os.environ.get("IMAGE_BASE"):
            return chosen
        for image in (USUAL_BASE, OWN_BASE):
            if self.attempt("podman", "image", "exists", image).returncode == 0:
                return image
        if self.attempt("podman", "pull", USUAL_BASE, online=True).returncode == 0:
            return USUAL_BASE
        self.make_base()
        return OWN_BASE

    def make_base(self) -> None:
        """From Debian's packages and this Python, with this machine's mirrors and authorities."""
        assert shutil.which("mmdebstrap"), f"{USUAL_BASE} cannot be pulled: install mmdebstrap"
        suite = USUAL_BASE.rpartition("-")[2]
        sources = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
        mirrors = self.run(*sources).split()[:1]
        options = self.run("apt-config", "dump", "--no-empty", "Acquire").splitlines()
        with tempfile.TemporaryDirectory(prefix="quorate-base-") as name:
            archive, pip = Path(name, "root.tar"), Path(name, "pip.conf")
            pip.write_text(_pip_settings())
            hooks = [f"upload {shlex.quote(str(pip))} /etc/pip.conf"]
            hooks += [f"sync-in {shlex.quote(os.path.realpath(sys.base_prefix))} /usr/local"]
            if CERTIFICATES.is_dir():
                hooks += [f"sync-in {CERTIFICATES} {CERTIFICATES}"]
                hooks += ['chroot "$1" update-ca-certificates']
            self.run(
                *("mmdebstrap", "--variant=minbase", "--include=ca-certificates"),
                *(f"--aptopt={o}" for o in options if "::Check-" in o or "::proxy" in o.lower()),
                *(f"--customize-hook={hook}" for hook in hooks),
                *(suite, archive, *mirrors),
                online=True,
                timeout_s=BUILD_S,
            )
            self.run("podman", "import", archive, OWN_BASE)

    def build(self, name: str, base: str, source: Path = CHECKOUT) -> None:
        """Build the source's Containerfile, and remove the layers of builds that are a week old."""
        file = source / CONTAINERFILE.relative_to(CHECKOUT)
        self.run(
            *("podman", "build", "--format=docker", "--isolation=chroot", "--layers"),
            *(f"--build-arg=BASE={base}", f"--tag={name}", f"--file={file}"),
            *(f"--ignorefile={file}.dockerignore", source),
            online=True,
            timeout_s=BUILD_S,
        )
        self.run("podman", "image", "prune", "--force", "--filter=until=168h")


def _pip_settings() -> str:
    """Where this machine's pip takes packages from. Its variables win over its files."""
    listed = subprocess.check_output([sys.executable, "-m", "pip", "config", "list"], text=True)
    found = {"cert": "/etc/ssl/certs/ca-certificates.crt"}
    for line in sorted(listed.splitlines(), key=lambda each: each.startswith(":env:")):
        key, _, value = line.partition("=")
        if (name := key.rpartition(".")[2]) in PIP_SETTINGS:
            found[name] = " ".join(ast.literal_eval(value).split())
    return "".join(["[global]\n", *(f"{name} = {value}\n" for name, value in found.items())])


@contextmanager
def open_podman() -> Iterator[Podman]:
    """One run at a time has it. Its bridge, name server and published ports are in a namespace."""
    HOME.mkdir(parents=True, exist_ok=True)
    holder = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec cat"]
    with (
        (HOME / "lock").open("w") as lock,
        subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as network,
    ):
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert network.stdout.readline() == b"up\n"
        files = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 1 << 20)
        environment = dict(os.environ)
        for variable, text in (("CONTAINERS_CONF", SETTINGS), ("CONTAINERS_STORAGE_CONF", STORAGE)):
            path = HOME / variable.lower().replace("_conf", ".conf")
            path.write_text(text.format(home=HOME, runtime=RUNTIME, files=files))
            environment[variable] = str(path)
        podman = Podman(environment, network.pid)
        podman.clear()  # a run that was killed may have left containers
        try:
            yield podman
        finally:
            podman.clear()
