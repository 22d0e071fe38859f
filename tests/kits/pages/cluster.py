"""The cluster of the page on deployment, which other pages begin with."""

import secrets
import shutil
import sys
import sysconfig
from pathlib import Path

from tests.kits.live.cluster import ROOT
from tests.kits.pages.machines import Machine, Site
from tests.kits.pages.reader import block_of, follow, reading

PACKAGES = ("raftlog", "metadata", "partitions", "cli", "jepsen")
DESK = 6
OWN_SECRET = {"YOUR-SECRET": secrets.token_hex(16)}
"""The reader replaces the placeholder of `peer.secret`."""


def checkout(directory: Path) -> Path:
    """What an installation needs of the repository."""
    for folder in ("docs/examples", "packaging", *PACKAGES):
        ignored = shutil.ignore_patterns("__pycache__")
        shutil.copytree(ROOT / folder, directory / folder, ignore=ignored)
    for file in ("pyproject.toml", "README.md", "Makefile", "constraints.txt"):
        shutil.copy(ROOT / file, directory)
    return directory


def install(site: Site, machine: Machine, source: Path) -> None:
    """The machines reach no package index: pip finds the dependencies installed already."""
    dependencies = site.directory / "dependencies"
    if not dependencies.exists():
        dependencies.mkdir()
        for each in Path(sysconfig.get_path("purelib")).iterdir():
            if "quorate" not in each.name and each.name.partition("-")[0] != "pip":
                (dependencies / each.name).symlink_to(each)
    python = "python{}.{}".format(*sys.version_info)
    machine.save("dependencies.pth", f"{dependencies}\n")
    machine.run(
        f"install -D dependencies.pth -t /opt/quorate/lib/{python}/site-packages\n"
        f"export PIP_NO_INDEX=1 PIP_NO_BUILD_ISOLATION=0; cd {source}"
    )
    follow(block_of("start/install.md", "useradd"), machine)


def deploy(site: Site, source: Path) -> tuple[Machine, list[Machine]]:
    """The operator's machine, and those of three brokers."""
    desk, brokers = site.machine(DESK), [site.machine(number) for number in (1, 2, 3)]
    for machine in brokers:
        install(site, machine, source)
    with reading("operate/deploy.md", desk) as page:
        page.own = OWN_SECRET.copy()
        page.on_each("node.id = 1", brokers)
        page.on_each("storage format", brokers)
        for starting in page.start("systemctl enable", brokers):
            assert starting.wait() == 0, starting.output
        page.repeat("cluster status")
    return desk, brokers
