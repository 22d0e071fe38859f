"""Calls of etcdctl, in `etcdctl.txt` with what they print when they turn to etcd."""

import os
import re
import shutil
import signal
import subprocess
from contextlib import suppress
from difflib import unified_diff
from pathlib import Path
from typing import Final

from jepsen.systems.kafka_jars import MissingTool
from tests.interop.etcd.servers import Servers, tools
from tests.interop.results import ERRORS, FAILED, PASSED, Result, failed

TRANSCRIPT = Path(__file__).with_suffix(".txt")
PROMPT = "$ "
CALL_S = 90.0
END_S = 15.0

VARIES: Final = (
    (r'^\{"level":"(info|warn)".*\n', ""),  # etcdctl's own log
    (r"127\.0\.0\.1:\d+", "HOST:PORT"),
    (r"\b[0-9a-f]{12,16}\b", "ID"),
    (r'"((?:cluster_?|member_?)?id|leader)"( ?: ?)\d+', r'"\1"\2ID'),
    (r'"name":"[^"]+"', '"name":NAME'),
    (r"(ID, started), [^,]+", r"\1, NAME"),
    (r'"(lease)"( ?: ?)[1-9]\d*', r'"\1"\2ID'),
    (r'"(raft_?\w+|dbSize\w*|total\w+|hash)"( ?: ?)\d+', r'"\1"\2N'),
    (r"\b3\.5\.\d+\b", "3.5.N"),
    (r"\b\d+(\.\d+)? [kM]?B\b", "SIZE"),
    (r"\b\d+(\.\d+)?[mµ]?s\b", "TIME"),
)
"""What differs from run to run."""


def install() -> None:
    """Raises MissingTool if there is no bash; etcdctl comes with etcd."""
    if shutil.which("bash") is None:
        raise MissingTool("there is no bash on this machine")


def read(transcript: str) -> dict[str, str]:
    """The output of each call, by its command."""
    calls = (each.partition("\n") for each in re.split(r"^\$ ", transcript, flags=re.MULTILINE)[1:])
    return {command: output.strip() for command, _, output in calls}


def run(servers: Servers) -> dict[str, Result]:
    """Whether each call prints what it should."""
    results = {}
    for command, expected in read(TRANSCRIPT.read_text()).items():
        try:
            got = call(command, servers)
        except ERRORS:
            results[command] = failed()
            continue
        difference = "\n".join(
            unified_diff(expected.split("\n"), got.split("\n"), "expected", "got", lineterm="")
        )
        results[command] = Result(FAILED if difference else PASSED, difference)
    return results


def record(servers: Servers) -> None:
    """Write down what these print."""
    introduction = TRANSCRIPT.read_text().partition(f"\n{PROMPT}")[0]
    outputs = (
        f"{PROMPT}{command}\n{call(command, servers)}".strip()
        for command in read(TRANSCRIPT.read_text())
    )
    TRANSCRIPT.write_text("\n\n".join([introduction.strip(), *outputs]) + "\n")


def call(command: str, servers: Servers) -> str:
    """What the command prints, without what varies. Programs that it leaves running are ended."""
    environment = {
        **os.environ,
        "PATH": f"{tools()}:{os.environ['PATH']}",
        "ETCDCTL_ENDPOINTS": servers.endpoints[0],
        "ALL": ",".join(servers.endpoints),
    }
    shell = subprocess.Popen(
        ["bash", "-c", command],
        cwd=servers.directory,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    with suppress(subprocess.TimeoutExpired):
        shell.wait(CALL_S)
    return normalize(end(shell).decode(errors="replace"))


def end(shell: subprocess.Popen[bytes]) -> bytes:
    """End the shell and what it started, which gives back locks. Return what they printed."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, number)
        with suppress(subprocess.TimeoutExpired):
            return shell.communicate(timeout=END_S)[0]
    raise AssertionError("killed processes still write")


def normalize(output: str) -> str:
    """The output with words for what varies."""
    for pattern, word in VARIES:
        output = re.sub(pattern, word, output, flags=re.MULTILINE | re.IGNORECASE)
    return output.strip()
