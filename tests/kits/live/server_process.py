"""A server in another process, whose start and end are waited for with a time-out."""

import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile

from tests.kits.live.waiting import wait_for


@contextmanager
def server_process(
    words: Sequence[str], ready: str, timeout_s: float
) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """The process, and the first text of its output that matches the pattern `ready`.

    A server that outlasts SIGTERM by `timeout_s` is killed, and TimeoutExpired is raised.
    """
    with NamedTemporaryFile() as output:
        process = subprocess.Popen(words, stdout=output)

        def announcement() -> re.Match[str] | None:
            assert process.poll() is None, f"{words} has exited with {process.returncode}"
            return re.search(ready, Path(output.name).read_text(errors="replace"))

        try:
            yield process, wait_for(announcement, timeout_s, f"{ready!r} from {words}")[0]
        finally:
            stop(process, timeout_s)


def stop(process: subprocess.Popen[bytes], timeout_s: float) -> None:
    """Send SIGTERM. If the process outlasts it by `timeout_s`, kill it and raise TimeoutExpired."""
    process.terminate()
    try:
        process.wait(timeout_s)
    finally:
        process.kill()
        process.wait(timeout_s)
