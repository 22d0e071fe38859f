"""Quix Streams and Faust: word counts in an environment with the libraries that they need."""

import subprocess
import venv
from pathlib import Path
from typing import ClassVar

from jepsen.systems.kafka_jars import MissingTool
from tests.interop.programs.outputs import Recounted
from tests.interop.programs.program import WordCount

HERE = Path(__file__).parent
REQUIREMENTS = HERE / "requirements.txt"
ENVIRONMENT = HERE.parents[2] / "build" / "interop-programs"
PYTHON = ENVIRONMENT / "bin" / "python"
INSTALL_S = 600.0


class PythonProgram(WordCount):
    """A script that is called with the brokers and the directory of its state."""

    script: ClassVar[str]

    @classmethod
    def install(cls) -> None:
        complete = ENVIRONMENT / REQUIREMENTS.name
        if complete.exists() and complete.read_text() == REQUIREMENTS.read_text():
            return
        venv.create(ENVIRONMENT, clear=True, with_pip=True)
        command = [str(PYTHON), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        done = subprocess.run(
            [*command, "--requirement", REQUIREMENTS],
            capture_output=True,
            text=True,
            timeout=INSTALL_S,
            check=False,
        )
        if done.returncode:
            raise MissingTool(f"pip could not install it: {done.stderr.strip()[-500:]}")
        complete.write_text(REQUIREMENTS.read_text())

    def command(self, node: int) -> list[str]:
        # -P: the path must not begin with this directory.
        script = HERE / self.script
        return [str(PYTHON), "-P", str(script), self.bootstraps[0], str(self.state(node))]


class Quix(PythonProgram):
    name = "Quix Streams, word count"
    script = "quix_words.py"
    input = "quix-lines"
    output = "quix-counts"


class Faust(PythonProgram):
    """Its `exactly_once` isn't: it commits the transactions of a word's output, count and offset
    one after the other."""

    name = "Faust, word count"
    script = "faust_words.py"
    input = "faust-lines"
    output = "faust-counts"
    counts = Recounted
