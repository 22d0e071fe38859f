"""Java programs, by default from the jars of `jars.xml`."""

from abc import abstractmethod
from collections.abc import Mapping
from pathlib import Path
from typing import ClassVar

from jepsen.systems import kafka_jars
from jepsen.systems.kafka import LOGGING
from tests.interop.programs.program import Program

JARS = kafka_jars.CACHE / "quorate" / "kafka-programs"
POM = Path(__file__).with_name("jars.xml")
OPTIONS = ("-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto")


class JavaProgram(Program):
    """A class with a `main` that takes the name of a file with its settings."""

    main: ClassVar[str]
    pom: ClassVar[Path] = POM
    jars: ClassVar[Path] = JARS

    @classmethod
    def install(cls) -> None:
        kafka_jars.install(cls.pom, cls.jars)

    @abstractmethod
    def settings(self, node: int) -> Mapping[str, object]:
        """The content of that file."""

    def command(self, node: int) -> list[str]:
        file = self.directory / f"{node}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in self.settings(node).items()))
        logging = self.directory / "log4j2.properties"
        logging.write_text(LOGGING)
        options = (*OPTIONS, f"-Dlog4j2.configurationFile={logging}", "-cp", f"{self.jars}/*")
        return ["java", *options, self.main, str(file)]
