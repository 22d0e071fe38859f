"""The headings and the links of a Markdown page."""

import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

FENCED = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
CODE = re.compile(r"`[^`]+`")
LINK = re.compile(r"\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)


@cache
def headings(page: Path) -> set[str]:
    """The anchors of a page's headings, by GitHub's rules."""
    seen: Counter[str] = Counter()
    found = set()
    for heading in HEADING.findall(FENCED.sub("", page.read_text(encoding="utf-8"))):
        name = re.sub(r"[^\w -]", "", LINK.sub("", heading).lower()).replace(" ", "-")
        found.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return found


def anchors(page: Path) -> set[str]:
    """Also the former anchors that a page keeps for released alerts. Pages must not use those."""
    return headings(page) | set(re.findall(r'<a id="([\w-]+)">', page.read_text(encoding="utf-8")))


def links(page: Path) -> Iterator[tuple[str, Path, str]]:
    """Links within the repository: as written, the file, the anchor."""
    for link in LINK.findall(CODE.sub("", FENCED.sub("", page.read_text(encoding="utf-8")))):
        if "://" not in link:
            file, _, anchor = link.partition("#")
            yield link, (page.parent / file).resolve() if file else page, anchor
