"""A Spring Boot application sends and receives with the settings that the manual prints."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from jepsen.systems import kafka_jars
from partitions.testbroker import kafka_broker
from tests.interop.results import PASSED, Result, result_of
from tests.kits.pages.blocks import DOCS, files

NAME = "Spring Boot, with a password"
HERE = Path(__file__).parent
JARS = kafka_jars.CACHE / "quorate" / "spring"
PATIENCE_S = 180.0


def install() -> None:
    """Raises `kafka_jars.MissingTool`."""
    if shutil.which("javac") is None:
        raise kafka_jars.MissingTool("javac is not installed")
    kafka_jars.install(HERE / "pom.xml", JARS)


def run() -> Iterator[tuple[str, list[Result]]]:
    """The row, and its result."""
    with TemporaryDirectory(prefix="quorate-interop-") as directory:
        result = result_of(attempt, Path(directory))
    yield NAME, [result]


def attempt(directory: Path) -> Result:
    """The fixture's secure mode is that of `quorate dev --secure`."""
    compiler = [
        "javac",
        "--release",
        "25",
        "-proc:none",
        "-cp",
        f"{JARS}/*",
        "-d",
        directory,
        HERE / "Shop.java",
    ]
    subprocess.run(compiler, check=True, timeout=PATIENCE_S)
    with kafka_broker(secure=True) as kafka:
        kafka.create_user("alice", produce=["alice-*"], consume=["alice-*"], groups=["alice-*"])
        alice = kafka.client_settings(user="alice")
        shown = files(DOCS / "use/connecting.md")["application.properties"]
        settings = shown.replace("127.0.0.1:9092", kafka.bootstrap)
        assert settings != shown, "the page has another address"
        (directory / "application.properties").write_text(settings)
        shutil.copy(alice["ssl.ca.location"], directory / "ca.pem")
        printed = run_shop(directory, alice["sasl.password"])
        assert "received 42 apples" in printed, printed
        printed = run_shop(directory, "wrong")
        assert "SaslAuthenticationException" in printed and "received 42" not in printed, printed
    return Result(PASSED, "")


def run_shop(directory: Path, password: str) -> str:
    """What the application prints."""
    return subprocess.run(
        ["java", *kafka_jars.SHORT_LIVED, "-cp", f".:{JARS}/*", "shop.Shop"],
        cwd=directory,
        env=os.environ | {"KAFKA_PASSWORD": password},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    ).stdout
