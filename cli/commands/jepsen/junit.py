"""The option `--junit FILE` of `run`, `test-all` and `analyze` writes results as JUnit XML."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.input.paths import UserPath

if TYPE_CHECKING:
    from jepsen.reports.junit import JunitResult

junit_option = click.option(
    "--junit",
    type=UserPath(dir_okay=False),
    help="Also write the result to this file as JUnit XML, for CI.",
)


class JUnitFile:
    """Rewrites the JUnit file after each result, so that it is valid even if a later run is cut
    short."""

    def __init__(self, path: Path | None) -> None:
        """Replace any earlier file at `path` with an empty report. With None, nothing is
        written."""
        self._path = path
        self._results: list[JunitResult] = []
        try:
            self._write()
        except OSError as error:
            cause = f"cannot write {path}: {error.strerror}"
            raise click.BadParameter(cause, param_hint="'--junit'") from error

    @contextmanager
    def case(
        self, system: str, workload: str, properties: Mapping[str, Any]
    ) -> Iterator[JunitResult]:
        """Yield a test case, and add it to the file when the block ends.

        The block sets the case's `outcome`. If the block raises, the exception becomes the outcome.
        """
        from jepsen.reports.junit import JunitResult

        result, began = (
            JunitResult(system, workload, properties, 0, "interrupted"),
            time.monotonic(),
        )
        try:
            yield result
        except Exception as error:
            result.outcome = str(error) or type(error).__name__
            raise
        finally:
            result.seconds = time.monotonic() - began
            self._results.append(result)
            self._write()

    def _write(self) -> None:
        from jepsen.reports.junit import document

        if self._path is not None:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            self._path.write_bytes(document(self._results))
