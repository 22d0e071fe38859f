"""Whatever a Markdown page names exists: links, anchors, files, modules and make targets."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.kits.pages.links import headings, links

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = "raftlog|metadata|partitions|cli|jepsen|bench|tests"
FOLDERS = ("bench", "docs", "packaging", "tests")
PAGES = sorted(
    [
        *ROOT.glob("*.md"),
        *(page for top in FOLDERS for page in (ROOT / top).rglob("*.md")),
    ]
)

FILE = re.compile(rf"(?<![\w./~$-])((?:{PACKAGES}|docs|packaging)/[\w./@-]*\w)((?:::\w+)*)")
MODULE = re.compile(rf"(?:`|-m |from |import )((?:{PACKAGES})(?:\.[a-zA-Z_]\w*)+)(?![\w.=-])")
TARGET = re.compile(r"(?:`|^    +(?:\$ )?)make ([a-z][a-z-]*)", re.MULTILINE)
PAGE_IN_CODE = re.compile(r"\bdocs/[\w/-]+\.md\b")
REMOVALS = re.compile(r"^\| Gone \| Use instead \|\n(?:\|.*\n)+", re.MULTILINE)


def without_first_column(table: re.Match[str]) -> str:
    return re.sub(r"^\|.*?\|", "", table[0], flags=re.MULTILINE)


def mentions(file: Path, names: list[str]) -> bool:
    text = file.read_text(encoding="utf-8")
    return all(re.search(rf"\b{name}\b", text) for name in names)


def is_module_or_name(dotted: str) -> bool:
    """A package or a module, or a name in one."""
    path, names = ROOT, dotted.split(".")
    while names and (path / names[0] / "__init__.py").is_file():
        path /= names.pop(0)
    if names and (path / f"{names[0]}.py").is_file():
        return mentions(path / f"{names[0]}.py", names[1:])
    return mentions(path / "__init__.py", names)


@cache
def kafka_names() -> set[str]:
    """Settings, features and fields of responses whose names look like our modules."""
    settings = (ROOT / "docs/reference/configuration.md").read_text(encoding="utf-8")
    listed = re.findall(r"^[|-] `([a-z.]+)`", settings, re.MULTILINE)
    differences = (ROOT / "docs/internals/responses.md").read_text(encoding="utf-8")
    listed += re.findall(r"`(partitions\.[a-z_.]+)`", differences.partition("field by field")[2])
    return {*listed, "metadata.version", "metadata.max.age.ms", "metadata.broker.list"}


def missing(page: Path) -> Iterator[str]:
    """What the page names, but the repository lacks."""
    text = REMOVALS.sub(without_first_column, page.read_text(encoding="utf-8"))
    for link, file, anchor in links(page):
        if not file.exists() or (anchor and anchor not in headings(file)):
            yield link
    for path, tests in FILE.findall(text):
        names = tests.split("::")[1:]
        if not (ROOT / path).exists() or (names and not mentions(ROOT / path, names)):
            yield path + tests
    for module in MODULE.findall(text):
        if module not in kafka_names() and not is_module_or_name(module):
            yield module
    makefile = (ROOT / "Makefile").read_text(encoding="utf-8")
    yield from (f"make {name}" for name in TARGET.findall(text) if f"\n{name}:" not in makefile)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_what_a_page_names_exists(page):
    assert list(missing(page)) == []


def test_broken_references_are_found(tmp_path):
    page = tmp_path / "page.md"
    page.write_text(
        "# A `title`\n[a](#a-title) [b](#other) [c](page.md) [d](other.md)\n"
        "`cli/main.py` `cli/gone.py` `cli/main.py::main` `cli/main.py::test_gone`\n"
        "`raftlog.core.Node` `raftlog.gone` `make test` `make gone`\n",
        encoding="utf-8",
    )
    assert list(missing(page)) == [
        *("#other", "other.md", "cli/gone.py", "cli/main.py::test_gone"),
        *("raftlog.gone", "make gone"),
    ]


def test_an_index_links_to_every_page():
    indexes = [ROOT / "docs/README.md", ROOT / "docs/internals/README.md"]
    linked = {indexes[0], *(file for index in indexes for _, file, _ in links(index))}
    assert sorted(set((ROOT / "docs").rglob("*.md")) - linked) == []


def test_pages_that_the_code_names_exist():
    files = [file for top in PACKAGES.split("|") for file in (ROOT / top).rglob("*.py")]
    files += [ROOT / "Makefile", *(ROOT / "docs/examples").glob("*.*")]
    assert [
        f"{file.relative_to(ROOT)}: {page}"
        for file in files
        for page in PAGE_IN_CODE.findall(file.read_text(encoding="utf-8"))
        if not (ROOT / page).exists()
    ] == []
