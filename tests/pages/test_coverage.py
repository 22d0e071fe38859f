"""What is checked without running a page."""

import re
from pathlib import Path

import pytest

from tests.kits.pages.blocks import DOCS, Command, blocks
from tests.kits.pages.cluster import PACKAGES

RUN = sorted([*DOCS.glob("start/*.md"), *DOCS.glob("embed/*.md"), DOCS / "operate/upgrade.md"])


@pytest.mark.parametrize("page", [page for page in RUN if blocks(page)], ids=lambda page: page.stem)
def test_a_test_reads_the_page(page):
    tests = "".join(each.read_text() for each in Path(__file__).parent.glob("test_*.py"))
    assert f'reading("{page.relative_to(DOCS)}"' in tests


def test_blocks_are_files_commands_or_scripts(tmp_path):
    page = tmp_path / "page.md"
    page.write_text(
        "Next to `b.py`, save `a.py`:\n\n    pass\n\n"
        "Run `a.py`:\n\n    $ one \\\n      two\n    1\n    $ three\n\n"
        "- In a list:\n\n  ```\n  four\n  five\n  ```\n"
    )
    file, commands, script = blocks(page)
    assert file == ("pass\n", "a.py")
    assert commands.commands() == [("one \\\n  two\n", "1\n"), ("three\n", "")]
    assert script.commands() == [("four\nfive\n", "")]


def test_only_what_is_left_out_may_differ():
    command = Command("", "a   1\n[...]\nb [...] s\n")
    assert command.missing("b 0.5 s\nc\na 1\n") == []
    assert command.missing("a 12\nb 0.5\n") == ["a   1", "b [...] s"]


def test_messages_to_look_for_are_those_of_the_code():
    sources = (path for package in PACKAGES[:-1] for path in (DOCS.parent / package).rglob("*.py"))
    joined = re.compile(r'"\n\s+f?"')
    code = "".join(joined.sub("", path.read_text(encoding="utf-8")) for path in sources)
    code += "".join(
        f"duty {name}\n" for name in re.findall(r'(?:PeriodicTask|Sweep)\(\w+, "(.+?)"', code)
    )
    text = (DOCS / "reference/troubleshooting.md").read_text(encoding="utf-8")
    messages = re.findall(r"(?:^\| |(?:log has|logs|line)\s)`([^\s`]+ [^`]+)`", text, re.MULTILINE)
    assert len(messages) > 15
    assert [each for each in messages if each not in code] == []
