"""The code blocks of a page.

A block is a file if the line that introduces it names one and ends with a colon; of several names,
the last counts. Otherwise it has commands: either each after `$ ` and followed by lines that it
prints, or a script without output.
"""

import re
from pathlib import Path
from typing import NamedTuple

from markdown_it import MarkdownIt

DOCS = Path(__file__).resolve().parents[3] / "docs"
FILE_NAME = re.compile(r".*`([\w/.]+\.(?:py|toml|properties|avsc|proto|sh))`.*:$")
LEFT_OUT = "[...]"


class Command(NamedTuple):
    text: str
    shown: str = ""
    """Lines that it prints."""

    def missing(self, output: str) -> list[str]:
        """The lines that are shown, but not in the output. Order and alignment do not matter."""
        printed = {" ".join(line.split()) for line in output.splitlines()}
        return [
            line
            for line in self.shown.splitlines()
            if line.replace(LEFT_OUT, "").strip() and not any(map(_pattern(line), printed))
        ]


def _pattern(line: str):
    parts = " ".join(line.split()).split(LEFT_OUT)
    return re.compile(".*".join(map(re.escape, parts))).fullmatch


class Block(NamedTuple):
    text: str
    file: str = ""

    def replaced(self, replacements: dict[str, str]) -> Block:
        """With the reader's own values."""
        text, file = self
        for printed, own in replacements.items():
            text, file = text.replace(printed, own), file.replace(printed, own)
        return Block(text, file)

    def commands(self) -> list[Command]:
        if not self.text.startswith("$ "):
            return [Command(self.text)]
        found = re.findall(r"^\$ ((?:.*\\\n)*.*\n)((?:(?!\$ ).*\n)*)", self.text, re.MULTILINE)
        return [Command(*each) for each in found]


def blocks(page: Path) -> list[Block]:
    """Indented and fenced ones, also those in lists."""
    found, introduction = [], ""
    for token in MarkdownIt().parse(page.read_text(encoding="utf-8")):
        if token.type == "inline":
            introduction = token.content.rpartition("\n")[2]
        elif token.type in ("code_block", "fence"):
            named = None if token.content.startswith("$ ") else FILE_NAME.search(introduction)
            found.append(Block(token.content, named[1] if named else ""))
    return found


def files(page: Path) -> dict[str, str]:
    """The files that a page shows."""
    return {block.file: block.text for block in blocks(page) if block.file}
