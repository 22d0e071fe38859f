"""Records what the manual of the last release in `RELEASES` shows, after `write_directories`.

python -m tests.releases.write_interface
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.releases import INTERFACE, RELEASES, check_out, interface, json_fields
from tests.releases.interface import HIDDEN, Tree
from tests.releases.removals import JSON_FIELD


def shown(tree: Tree, manual: str) -> Tree:
    """Leave out what is hidden from the reference pages, unless the manual mentions it."""
    return {
        key: shown(parts, manual)
        for key, parts in tree.items()
        if key != HIDDEN
        and (HIDDEN not in parts or re.search(rf"[ `]{re.escape(key)}(?![\w-])", manual))
    }


def _manual(code: Path) -> str:
    pages = [page for page in code.glob("docs/**/*.md") if "internals" not in page.parts]
    return " ".join(
        word for page in (code / "README.md", *pages) for word in page.read_text().split()
    )


def _as_text(tree: Tree) -> str:
    """JSON with a line for each name, so that its changes can be read."""
    kinds = []
    for kind, names in sorted(tree.items()):
        lines = [json.dumps({name: names[name]}, sort_keys=True)[1:-1] for name in sorted(names)]
        kinds.append(f'"{kind}": {{\n  ' + ",\n  ".join(lines) + "\n}")
    return "{\n" + ",\n".join(kinds) + "\n}\n"


def main() -> None:
    release = RELEASES[-1]
    with tempfile.TemporaryDirectory() as scratch:
        code = check_out(release.commit, Path(scratch, "code"), "README.md", "docs", "packaging")
        environment = {**os.environ, "PYTHONPATH": f"{code}{os.pathsep}{code}/packaging/site"}
        described = subprocess.check_output(
            [sys.executable, "-P", interface.__file__], env=environment
        )
        tree = shown(json.loads(described), _manual(code))
        tree[JSON_FIELD] = json_fields.describe(Path(scratch), code)
    INTERFACE.write_text(_as_text(tree | {"release": interface.leaves(release.version)}))


if __name__ == "__main__":
    main()
