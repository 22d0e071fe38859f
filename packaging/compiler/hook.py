"""Hatchling's hook: adds the compiled modules to a wheel, where this machine can compile them."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

MYPY: Final = "mypy>=2.5,<2.6"
"""`translate` uses modules of mypyc that may change with each release."""


class CompilerHook(BuildHookInterface[Any]):
    """A wheel without them is plain Python, for any platform."""

    _folder: Path | None = None

    def _build(self, *options: str) -> int:
        # pip only checks the version after this hook, and the script needs the newer syntax.
        running = ".".join(map(str, sys.version_info[:3]))
        if running not in self.metadata.core.python_constraint:
            wanted = self.metadata.core.requires_python
            sys.exit(f"quorate needs Python {wanted}, and {sys.executable} is {running}")
        script = os.path.join(self.root, "packaging", "compiler", "build.py")
        return subprocess.run([sys.executable, "-B", script, *options], check=False).returncode

    def dependencies(self) -> list[str]:
        return [] if self._build("--probe") else [MYPY]

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version != "standard":  # an editable installation uses the checkout's build
            build_data["force_include_editable"] = {
                "packaging/site/editable.pth": "quorate.pth",
                "packaging/site/quorate.start": "quorate.start",
            }
            return
        self._folder = Path(tempfile.mkdtemp(prefix="quorate-compiled-"))
        if self._build("--if-possible", "--into", str(self._folder)):
            shutil.rmtree(self._folder)
            raise RuntimeError("the hot path is not compiled: see above")
        if any(self._folder.glob("index.*")):
            build_data.update(pure_python=False, infer_tag=True)
            build_data["force_include"][str(self._folder)] = "_quorate/build/compiled"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        if self._folder is not None:
            shutil.rmtree(self._folder)
