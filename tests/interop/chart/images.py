"""The images for the node, which cannot pull any."""

import shutil
from pathlib import Path

from tests.kits.programs.podman import Podman, open_podman
from tests.releases import RELEASES, last_release

REPOSITORY = "localhost/quorate-plain"
EARLIER, CURRENT = RELEASES[-1].commit, "checkout"
"""The tags of the last release and of this checkout."""
PAUSE = "localhost/quorate-pause:1"
PLAIN_BASE = "localhost/quorate-plain-base"


def archive(directory: Path) -> Path:
    return directory / "images.tar"


def earlier_source(directory: Path) -> Path:
    return directory / "earlier"


def build(directory: Path) -> None:
    """Write the archive. The brokers are plain Python: compiling takes minutes for each image."""
    context = directory / "context"
    context.mkdir()
    shutil.copy(shutil.which("catatonit"), context / "pause")
    earlier, current = f"{REPOSITORY}:{EARLIER}", f"{REPOSITORY}:{CURRENT}"
    with open_podman() as podman:
        _derive(podman, PAUSE, context, "scratch", "COPY pause /", 'ENTRYPOINT ["/pause", "-P"]')
        _derive(podman, PLAIN_BASE, context, podman.base(), "ENV CC=no-compiler")
        podman.build(earlier, PLAIN_BASE, last_release(earlier_source(directory)))
        podman.build(current, PLAIN_BASE)
        save = ("podman", "save", "--multi-image-archive", f"--output={archive(directory)}")
        podman.run(*save, PAUSE, earlier, current)


def _derive(podman: Podman, name: str, context: Path, base: str, *instructions: str) -> None:
    (context / "Containerfile").write_text("\n".join([f"FROM {base}", *instructions]))
    podman.run("podman", "build", "--format=docker", "--layers", f"--tag={name}", context)
