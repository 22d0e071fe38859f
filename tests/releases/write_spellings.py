"""Pins the spellings that are new in this tree, and notes its protected code. For a release:

python -m tests.releases.write_spellings
"""

import re
import sys

from tests.releases import ROOT, protection, spellings
from tests.releases.printed_types import printed
from tests.releases.spellings import Spellings

RECORDS = re.compile(r"(metadata\.cluster|partitions\.broker\.coordinators)\.[\w.]*records\.")
"""`log dump` prints these as values of any type, so mypy cannot tell."""


def relied_on(now: Spellings, former: Spellings, classes: set[str]) -> Spellings:
    """Leave out the classes that are not printed, and the events that the manual does not quote.
    What was pinned stays so, and what was marked as no data too."""
    manual = " ".join(" ".join(page.read_text().split()) for page in ROOT.glob("docs/**/*.md"))
    manual = manual.replace(",", "")
    before = {home: former[key] for key, home in spellings.successors(former, now).items()}
    record: Spellings = {}
    for (kind, owner), found in now.items():
        had = before.get((kind, owner), set())
        if kind in ("fields", "members") and not (had or owner in classes or RECORDS.match(owner)):
            continue
        kept = {
            f"?{each}" if f"?{each}" in had else each
            for each in found
            if kind != "events" or each in had or _is_quoted(each, manual)
        }
        if kept:
            record[kind, owner] = kept
    return record


def _is_quoted(spelling: str, manual: str) -> bool:
    """Two words may be in the manual by chance, unless they are in quotes."""
    event = re.sub(r" \w+=$", "", spelling)
    forms = [event] if event.count(" ") > 1 else [f"`{event}`", f'"{event}"']
    return any(each in manual for each in forms)


def main() -> None:
    former, now = spellings.read(), spellings.walk()
    if problems := spellings.lost(former, now) + protection.left(protection.read()):
        sys.exit("\n".join(problems))
    spellings.write(relied_on(now, former, printed()))
    protection.write()


if __name__ == "__main__":
    main()
