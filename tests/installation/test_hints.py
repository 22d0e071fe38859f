"""The package `quorate` on PyPI belongs to somebody else, so nothing may lead to it."""

import re
import tomllib

import pytest

from tests.kits.live.cluster import ROOT
from tests.kits.project import OURS

FROM_PYPI = re.compile(
    r"""(?:(?:pip[x3]?|uv\s+tool)\s+(?:install|run)|uv\s+add|uvx)\s+(?:-\S+\s+)*\\?['"]?"""
    r"quorate(?:-store)?(?![\w./-])|\bquorate(?:-store)?\[(?:\.\.\.|[a-z]{3})"
)
NEXT_LITERAL = re.compile(r'"\n\s+f?"')


def texts(*folders):
    """With the literals of long messages joined."""
    for folder in folders:
        for file in (ROOT / folder).rglob("*"):
            if file.is_file() and file.suffix != ".pyc":
                yield file, NEXT_LITERAL.sub("", file.read_text("utf-8", "replace"))


@pytest.mark.parametrize(
    "text",
    [
        "pip install quorate",
        "pipx install 'quorate[etcd]'",
        "uv add quorate-store",
        "quorate[ldap]",
    ],
)
def test_such_hints_are_recognized(text):
    assert FROM_PYPI.search(text)


def test_no_message_or_page_installs_quorate_from_pypi():
    files = [*ROOT.glob("*.md"), ROOT / "Makefile"]
    found = [*texts(*OURS, "docs", "packaging", "bench", ".ci")]
    found += [(file, file.read_text("utf-8")) for file in files]
    assert [file for file, text in found if "quorate" in text and FROM_PYPI.search(text)] == []


def test_hints_name_all_packages_of_their_extra():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    page = (ROOT / "docs/start/install.md").read_text("utf-8")
    hint = re.compile(r"the extra `(\w+)`[^\n]*pip install([^\n]*)")
    hints = [each for _, text in texts(*OURS) for each in hint.findall(text)]
    rows = re.findall(r"^\| `(\w+)` \| (`.*)", page, re.MULTILINE)
    assert {extra for extra, _ in hints} >= {"etcd", "kerberos", "ldap", "oauth"}
    assert {extra for extra, _ in rows} == set(project["optional-dependencies"]) - {"dev", "secure"}
    for extra, text in hints + rows:
        for requirement in project["optional-dependencies"][extra]:
            assert re.match(r"[\w-]+", requirement)[0] in text, extra
