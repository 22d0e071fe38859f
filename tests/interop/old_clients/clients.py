"""The libraries: how each is installed and started."""

import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from jepsen.systems import kafka_jars as jars
from tests.kits.programs import conda

OLD_JAVA = "21"
OLD_PYTHON = "3.11"
HERE = Path(__file__).parent
CACHE = jars.CACHE / "quorate" / "old-clients"
INSTALL_S = 600.0
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate</groupId>
  <artifactId>old-client</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-clients</artifactId>
      <version>{version}</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>1.7.36</version>
    </dependency>
  </dependencies>
</project>
"""


@dataclass(frozen=True)
class Client:
    """A release of a library, with the program that drives it."""

    name: str
    version: str
    codecs: Sequence[str] = CODECS
    shows_markers: bool = False
    """It knows no transactions, and returns their markers as records."""

    def install(self) -> None:
        """Raises `jars.MissingTool`."""
        raise NotImplementedError

    def command(self) -> list[str]:
        """The program, before its arguments."""
        raise NotImplementedError


class Java(Client):
    release = "25"
    """The release of Java that the driver is compiled for."""

    def install(self) -> None:
        CACHE.mkdir(parents=True, exist_ok=True)
        pom = CACHE / f"java-{self.version}.xml"
        pom.write_text(POM.format(version=self.version))
        jars.install(pom, self._folder)
        _run(
            "javac",
            "--release",
            self.release,
            "-cp",
            f"{self._folder}/*",
            "-d",
            self._folder,
            HERE / "Driver.java",
        )

    @property
    def _folder(self) -> Path:
        return CACHE / f"java-{self.version}"

    @property
    def _java(self) -> str:
        return "java"

    def command(self) -> list[str]:
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        path = f"{self._folder}:{self._folder}/*"
        return [self._java, *jars.SHORT_LIVED, quiet, "-cp", path, "Driver"]


class OldJava(Java):
    """It runs on an older Java: its SASL calls `Subject.getSubject`, which throws on Java 25."""

    release = OLD_JAVA

    def install(self) -> None:
        super().install()
        _run(self._java, "-version")

    @property
    def _java(self) -> str:
        return str(conda.program(f"openjdk={OLD_JAVA}", "java"))


class Sarama(Client):
    """The release is in `sarama/go.mod`; `version` is that of Kafka in its configuration."""

    def install(self) -> None:
        _run("go", "build", "-C", HERE / "sarama", "-buildvcs=false", "-o", CACHE / "sarama")

    def command(self) -> list[str]:
        return [str(CACHE / "sarama"), self.version]


@dataclass(frozen=True)
class Python(Client):
    """`version` has the requirements, the library first. It runs on a Python of its time."""

    module: str = ""

    def install(self) -> None:
        complete = self._folder / jars.COMPLETE
        if not complete.exists() or complete.read_text() != self.version:
            shutil.rmtree(self._folder, ignore_errors=True)
            pip = (self._interpreter, "-m", "pip", "install", "--quiet", "--only-binary=:all:")
            _run(*pip, "--target", self._folder, *self.version.split())
            complete.write_text(self.version)
        _run(*self._python, "-c", f"import {self.module}")

    @property
    def _folder(self) -> Path:
        return CACHE / f"{self.version.split()[0]}-{OLD_PYTHON}"

    @property
    def _interpreter(self) -> str:
        return str(conda.program(f"python={OLD_PYTHON}", "python"))

    @property
    def _python(self) -> list[str]:
        # -S and -P: neither the project's packages nor this folder are on the path.
        return ["env", f"PYTHONPATH={self._folder}", self._interpreter, "-S", "-P"]

    def command(self) -> list[str]:
        return [*self._python, str(HERE / "driver.py"), self.module]


class InstalledConfluent(Client):
    """The release that the project depends on."""

    def install(self) -> None:
        pass

    def command(self) -> list[str]:
        return [sys.executable, "-P", str(HERE / "driver.py"), "confluent_kafka"]


def _run(*command: str | Path) -> None:
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=INSTALL_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise jars.MissingTool(str(error)) from None
    if done.returncode:
        raise jars.MissingTool(done.stderr.strip()[-500:])


OLD = (
    OldJava("Java 2.1.1", "2.1.1"),
    OldJava("Java 2.8.2", "2.8.2"),
    OldJava("Java 3.3.2", "3.3.2"),
    Sarama("Sarama 1.38.1 by default", "default", CODECS[:-1]),
    Sarama("Sarama 1.38.1 for 3.3", "3.3.1"),
    Python(
        "kafka-python 2.0.2",
        "kafka-python==2.0.2 lz4==4.3.2 python-snappy==0.7.3 zstandard==0.23.0 crc32c==2.7.1",
        shows_markers=True,
        module="kafka",
    ),
    # The oldest one with a wheel for Python 3.11.
    Python("confluent-kafka 2.0.2", "confluent-kafka==2.0.2", module="confluent_kafka"),
)
CURRENT = (Java("Java 4.4.0", "4.4.0"), InstalledConfluent("confluent-kafka", ""))
