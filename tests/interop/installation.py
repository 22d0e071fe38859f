"""quorate from a wheel, an sdist and a git URL, with pip, pipx and uv, as a user who is not root.

Each installation runs `quorate dev`, the fixture and a short suite, in a project whose modules have
our names. Run as root, the user is `nobody`.
"""

import json
import os
import pwd
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from itertools import product
from pathlib import Path

from hatchling.builders.sdist import SdistBuilder
from hatchling.builders.wheel import WheelBuilder

from jepsen.systems.kafka_jars import MissingTool
from tests.interop.results import ERRORS, PASSED, Result, failed
from tests.kits import project
from tests.kits.live.cluster import ROOT

PATIENCE_S = 600
ROWS = {
    f"install: {source} with {tool}": (source, tool)
    for source, tool in product(("wheel", "sdist", "git URL"), ("pip", "pipx", "uv"))
}
NOT_INHERITED = ("PYTHON", "PYTEST", "QUORATE_", "XDG_", "VIRTUAL_ENV", "GIT_", "PIPX_", "UV_TOOL")
OWN_PROJECT = """
[build-system]
requires = ["hatchling"]
build-backend = "hatchling.build"
[project]
name = "shop"
version = "1"
[tool.hatch.build.targets.wheel]
exclude = ["test_orders.py", "pyproject.toml"]
only-include = ["."]
"""
ARE_OWN = f"for name in {project.OURS}: __import__(name).OWN"


def identity() -> dict:
    """Arguments of Popen for a user who is not root."""
    if os.geteuid():
        return {}
    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


def python() -> str:
    """One that the user may run. Raises MissingTool."""
    suitable = "import ensurepip, sys; assert sys.version_info >= (3, 14)"
    for each in (os.path.realpath(sys.executable), "/usr/bin/python3"):
        command = ["env", each, "-c", suitable]
        if not subprocess.run(command, capture_output=True, check=False, **identity()).returncode:
            return each
    raise MissingTool("a user who is not root has no Python 3.14 with venv")


def install() -> None:
    """Raises MissingTool."""
    python()
    if shutil.which("git") is None:
        raise MissingTool("git is not installed")


class User:
    """With a new home, which has pipx, uv and the three sources."""

    def __init__(self, home: Path) -> None:
        self.home, self.python = home, python()
        (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(home), versions=["standard"])
        (sdist,) = SdistBuilder(str(ROOT)).build(directory=str(home))
        with tarfile.open(sdist) as archive:
            archive.extractall(home)
        repository = Path(sdist.removesuffix(".tar.gz"))
        (repository / "PKG-INFO").unlink()
        self.sources = {"wheel": wheel, "sdist": sdist, "git URL": f"git+file://{repository}"}
        self.project = project.write(home / "project")
        (project.write(home / "shop", project.OURS) / "pyproject.toml").write_text(OWN_PROJECT)
        if who := identity():
            for each in (home, *home.rglob("*")):
                os.chown(each, who["user"], who["group"])
        self._options = {"text": True, "stdout": subprocess.PIPE, **who}
        self._environment = {
            **{k: v for k, v in os.environ.items() if not k.startswith(NOT_INHERITED)},
            "HOME": str(home),
            "QUORATE_COMPILED": "0",  # only the wheel above is compiled: each build takes minutes
            "TMPDIR": str(home),
            "UV_PYTHON_DOWNLOADS": "never",
            "PATH": os.pathsep.join([f"{home}/.local/bin", os.defpath]),
        }
        git = [shutil.which("git"), "-C", repository, "-c", "user.name=t", "-c", "user.email=t@t"]
        for arguments in (["init"], ["add", "."], ["commit", "-m", "test"]):
            self.run(*git, *arguments)
        for tool in ("pipx", "uv"):  # apart, or pipx would leave the work to uv
            self.run(self.python, "-m", "venv", f"tools/{tool}")
            self.run(f"tools/{tool}/bin/pip", "install", tool)

    def where(self, in_project: bool) -> dict:
        """Arguments of Popen."""
        variables = self._environment | ({"PYTHONPATH": "."} if in_project else {})
        return {"cwd": self.project if in_project else self.home, "env": variables, **self._options}

    def run(self, *command: object, in_project: bool = False, stdin: str = "") -> str:
        """What it prints. It has to succeed."""
        options = {"stderr": subprocess.PIPE, "timeout": PATIENCE_S, **self.where(in_project)}
        done = subprocess.run(command, input=stdin, check=False, **options)
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
        return done.stdout


def with_pip(user: User, source: str) -> None:
    """In the environment of the user's own packages, installed before or after ours."""
    user.run(user.python, "-m", "venv", "--clear", "environment")
    programs = user.home / "environment/bin"
    order = ["./shop", source] if source.endswith(".whl") else [source, "./shop"]
    for each in order:
        user.run(programs / "pip", "install", each, "pytest")
    user.run(programs / "python", "-c", ARE_OWN)
    use(user, programs / "quorate", programs / "python")
    user.run(programs / "pip", "uninstall", "--yes", "quorate")
    user.run(programs / "python", "-c", ARE_OWN)


def with_pipx(user: User, source: str) -> None:
    pipx = user.home / "tools/pipx/bin/pipx"
    user.run(pipx, "install", "--preinstall", "pytest", source)
    try:
        use_tool(user)
    finally:
        user.run(pipx, "uninstall", "quorate")


def with_uv(user: User, source: str) -> None:
    uv = user.home / "tools/uv/bin/uv"
    user.run(uv, "tool", "install", "--python", user.python, "--with", "pytest", source)
    try:
        use_tool(user)
    finally:
        user.run(uv, "tool", "uninstall", "quorate")


def use_tool(user: User) -> None:
    quorate = user.home / ".local/bin/quorate"
    use(user, quorate, quorate.resolve().with_name("python"))


def use(user: User, quorate: Path, python: Path) -> None:
    """`quorate dev`, the fixture and a short suite."""
    dev = [quorate, "dev", "--port=0", "--stop-with-stdin", "--output=json"]
    with subprocess.Popen(dev, stdin=subprocess.PIPE, **user.where(True)) as cluster:
        line = cluster.stdout.readline()
        assert line, "quorate dev has ended"
        topic = ["greetings", "--bootstrap", json.loads(line)["bootstrap"]]
        user.run(quorate, "topic", "create", *topic, in_project=True)
        user.run(quorate, "produce", *topic, in_project=True, stdin="hello\n")
        assert user.run(quorate, "consume", *topic, "--until-end", in_project=True) == "hello\n"
    assert cluster.returncode == 0, f"quorate dev has ended with {cluster.returncode}"
    assert "2 passed" in user.run(python, "-m", "pytest", in_project=True)
    user.run(quorate, "jepsen", "run", "--nemesis=kill", "--time-limit=3", in_project=True)


def run(names: list[str]) -> Iterator[tuple[str, list[Result]]]:
    """Each of these rows, and its result."""
    if not names:
        return
    with tempfile.TemporaryDirectory(prefix="installation-") as home:
        user = None
        for name in names:
            source, tool = ROWS[name]
            try:
                user = user or User(Path(home))
                {"pip": with_pip, "pipx": with_pipx, "uv": with_uv}[tool](
                    user, user.sources[source]
                )
            except ERRORS:
                yield name, [failed()]
            else:
                yield name, [Result(PASSED, "")]
