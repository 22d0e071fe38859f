"""click's types for paths. `metadata.input.files` reads the files."""

from pathlib import Path
from typing import Any

import click

from metadata.input.files import expanded


class UserPath(click.Path):
    """A `Path`, with `~` expanded: shells leave it in `--file=~/x` and in quoted variables."""

    def __init__(self, **checks: Any) -> None:
        """The keyword arguments in `checks`, such as `exists`, are passed to `click.Path`."""
        super().__init__(path_type=Path, **checks)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Expand `~` in the path, and then apply click's checks."""
        return super().convert(str(expanded(value)) if value else value, param, ctx)


class InputFile(UserPath):
    """The `Path` of a file or pipe that exists; with `stdin`, also `-` for standard input."""

    def __init__(self, *, stdin: bool = False) -> None:
        super().__init__(exists=True, dir_okay=False, allow_dash=stdin)
