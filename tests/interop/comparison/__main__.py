"""Send the same requests to Apache Kafka and to quorate, and compare the responses.

Exit code 1 for a difference that the manual does not list, and if a full run leaves out a version.
"""

from __future__ import annotations

import argparse
import secrets
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.interop.comparison import systems
from tests.interop.comparison.differences import PAGE, listed
from tests.interop.comparison.families import FAMILIES
from tests.interop.comparison.run import Report, compare


def options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.interop.comparison", description=__doc__)
    names = [each.name for each in FAMILIES]
    parser.add_argument("--family", nargs="+", choices=names, default=names)
    parser.add_argument("--seeds", type=int, help="how many of each family, instead of its own")
    parser.add_argument("--seed", type=int, help="only this one or, with --seeds, the first")
    parser.add_argument("--verbose", action="store_true", help="the requests before a difference")
    parser.add_argument("--kafka", metavar="PORT", type=int, help="a local one of `systems.kafka`")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    given = options(arguments)
    families = [each for each in FAMILIES if each.name in given.family]
    report = Report(listed(PAGE.read_text(encoding="utf-8")))
    run, first = secrets.token_hex(2), given.seed or 0
    with tempfile.TemporaryDirectory(prefix="quorate-comparison-") as name, ExitStack() as stack:
        addresses = {
            "Kafka": ("127.0.0.1", given.kafka)
            if given.kafka
            else stack.enter_context(systems.kafka(Path(name, "kafka"))),
            "quorate": stack.enter_context(systems.quorate(Path(name, "quorate"))),
        }
        both = systems.prepare(addresses, run)
        for family in families:
            began = time.monotonic()
            count = given.seeds or (family.seeds if given.seed is None else 1)
            compare(family, range(first, first + count), both, run, report)
            print(f"{family.name}: {count} sequences, {time.monotonic() - began:.0f} s", flush=True)
    versions = both[0].versions
    missing = report.never_sent(versions, {api for each in families for api in each.apis})
    is_full = given.seeds is None and given.seed is None
    if is_full and missing:
        print("never sent, though a family has to:", ", ".join(missing))
    if is_full and len(families) == len(FAMILIES):
        print("never sent:", ", ".join(report.never_sent(versions, versions)) or "none")
        for entry in report.entries:
            if not report.occurred[entry]:
                print("listed, but never occurred:", *entry.apis, *entry.fields, f"({entry.when})")
    show(report, given.verbose)
    return int(bool(report.unlisted or (is_full and missing)))


def show(report: Report, verbose: bool) -> None:
    for kind, occurrences in sorted(report.unlisted.items()):
        shortest = min(occurrences, key=len)
        print(
            f"{len(occurrences)} x {kind}\n   ", shortest if verbose else shortest.splitlines()[0]
        )
    print(
        f"{report.sequences.total()} sequences, {report.sent.total()} responses in"
        f" {len(report.sent)} versions of APIs; kinds of differences: {len(report.occurred)}"
        f" listed, {len(report.unlisted)} not listed"
    )


if __name__ == "__main__":
    sys.exit(main())
