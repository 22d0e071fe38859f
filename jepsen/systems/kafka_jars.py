"""Fetches Kafka's jars with Maven, as `kafka_jars.xml` lists them, and runs Kafka's command-line
tools."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from metadata.input.files import expanded

CACHE = expanded(os.environ.get("XDG_CACHE_HOME") or "~/.cache")
"""It still begins with `~` if the user has no home directory."""
JARS = CACHE / "quorate" / "kafka"
POM = Path(__file__).with_suffix(".xml")
COMPLETE = ".complete"
PACKAGE = "org.apache.kafka.tools."
TOOL_S = 90.0
SHORT_LIVED = ("-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto")
"""JVM options with which short-lived tools start fast and use little memory."""
NATIVE_CODECS = "--enable-native-access=ALL-UNNAMED"
"""Without this option, Java adds a warning to a tool's output when it loads a codec."""


class MissingTool(Exception):
    """Java, Maven or Kafka's jars are not available. The message says which."""


class Ended(NamedTuple):
    """The result of running one of Kafka's tools. The exit code is negative after a timeout."""

    code: int
    output: str
    """The tool's standard output and standard error, interleaved."""


def install(pom: Path = POM, jars: Path = JARS) -> None:
    """Fetch the jars that `pom` names, unless they are there. Raises MissingTool."""
    for program in ("java", "mvn"):
        if shutil.which(program) is None:
            raise MissingTool(f"{program} is not installed")
    if str(jars).startswith("~"):
        raise MissingTool("there is no home directory for Kafka's jars: set XDG_CACHE_HOME")
    complete = jars / COMPLETE
    if complete.exists() and complete.read_text() == pom.read_text():
        return
    shutil.rmtree(jars, ignore_errors=True)
    jars.mkdir(parents=True)
    command = ["mvn", "-q", "-B", "-f", str(pom), "dependency:copy-dependencies"]
    options = ["-DincludeScope=runtime", f"-DoutputDirectory={jars}"]
    done = subprocess.run(command + options, capture_output=True, text=True, check=False)
    if done.returncode:
        raise MissingTool(f"Maven could not fetch Kafka's jars: {done.stdout.strip()[:500]}")
    complete.write_text(pom.read_text())


def run(tool: str, arguments: list[str], stdin: str = "") -> Ended:
    """Run a tool by its class name, in Kafka's package of tools unless it begins with `kafka.`."""
    name = tool if tool.startswith("kafka.") else PACKAGE + tool
    command = ["java", *SHORT_LIVED, NATIVE_CODECS, "-cp", f"{JARS}/*", name, *arguments]
    try:
        done = subprocess.run(
            command,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TOOL_S,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        return Ended(-1, (error.stdout or b"").decode(errors="replace"))
    return Ended(done.returncode, done.stdout)
