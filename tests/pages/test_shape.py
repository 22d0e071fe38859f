"""The guides stay short, and only the pages on upgrades tell of earlier releases."""

import re
from pathlib import Path

import pytest

from raftlog import __version__
from tests.kits.pages.blocks import DOCS
from tests.releases import RELEASES

ROOT = DOCS.parent
OLD_RELEASES = DOCS / "operate/old-releases.md"
"""This page is no guide: it has tables for all earlier releases, in which a reader looks up one."""
GUIDES = sorted(
    page
    for part in ("start", "use", "operate", "embed", "jepsen")
    for page in DOCS.glob(f"{part}/*.md")
    if page != OLD_RELEASES
)
GUIDE_WORDS_MAX = 1_320
"""A guide has about 1,200 words at most. This allows a tenth more."""
ALL_GUIDES_WORDS_MAX = 50_000
ON_UPGRADES = {ROOT / "CHANGELOG.md", DOCS / "operate/upgrade.md", OLD_RELEASES}
EARLIER = {release.version for release in RELEASES} - {__version__}


def words(page: Path) -> int:
    """Count as `wc -w` does, but without the bars of tables."""
    return sum(word != "|" for word in page.read_text(encoding="utf-8").split())


def earlier_releases(text: str) -> list[str]:
    return sorted(EARLIER & set(re.findall(r"(?<![\d.])\d+(?:\.\d+)+", text)))


@pytest.mark.parametrize("page", GUIDES, ids=lambda x: str(x.relative_to(DOCS)))
def test_a_guide_is_short(page):
    assert words(page) <= GUIDE_WORDS_MAX, "split it, or move its corner cases to docs/reference"


def test_all_guides_together_are_short():
    assert 0 < sum(map(words, GUIDES)) <= ALL_GUIDES_WORDS_MAX


def test_only_the_pages_on_upgrades_name_an_earlier_release():
    pages = sorted({*ROOT.glob("*.md"), *DOCS.rglob("*.md")} - ON_UPGRADES)
    named = {
        str(x.relative_to(ROOT)): earlier_releases(x.read_text(encoding="utf-8")) for x in pages
    }
    assert {page: releases for page, releases in named.items() if releases} == {}


def test_a_release_is_told_from_other_numbers():
    assert earlier_releases("10.0.1.0, 0.1.0.7, kafka-go 0.4.51, and up to 0.12.0.") == ["0.12.0"]
