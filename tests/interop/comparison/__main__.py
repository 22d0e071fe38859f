"""Send the same requests to Apache Kafka and to quorate, and compare the responses.

The first half has one broker of each. In the second, one of three is down, and requests are sloppy.
Exit code 1 for a difference that the manual does not list, and if a full run leaves out a version.
"""

import argparse
import secrets
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.interop.comparison import systems
from tests.interop.comparison.client import System
from tests.interop.comparison.differences import PAGE, listed
from tests.interop.comparison.families import FAMILIES, WITH_A_BROKER_DOWN
from tests.interop.comparison.run import Family, Report, compare

SECOND_HALF_SEEDS = 12
"""Of each family, unless it has more kinds of sequences."""


def options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.interop.comparison", description=__doc__)
    names = list(dict.fromkeys([each.name for each in (*FAMILIES, *WITH_A_BROKER_DOWN)]))
    parser.add_argument("--half", type=int, choices=(1, 2), help="only this one")
    parser.add_argument(
        "--sloppy", action="store_true", help="such requests in the first half, too"
    )
    parser.add_argument("--family", nargs="+", choices=names, default=names)
    parser.add_argument("--seeds", type=int, help="how many of each family, instead of its own")
    parser.add_argument("--seed", type=int, help="only this one or, with --seeds, the first")
    parser.add_argument("--verbose", action="store_true", help="the requests before a difference")
    parser.add_argument("--kafka", metavar="PORT", type=int, help="a local one of `systems.kafka`")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    given = options(arguments)
    halves = {1: first_half, 2: second_half}
    return max(run(given) for number, run in halves.items() if given.half in (None, number))


def first_half(given: argparse.Namespace) -> int:
    families = [each for each in FAMILIES if each.name in given.family]
    if not families:
        return 0
    report, both = run_families(given, families, (1,), given.sloppy)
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


def second_half(given: argparse.Namespace) -> int:
    families = [
        each._replace(seeds=max(len(each.sequences), SECOND_HALF_SEEDS))
        for each in WITH_A_BROKER_DOWN
        if each.name in given.family
    ]
    if not families or given.kafka:
        return 0
    print("With one of three brokers down, and sloppy requests (--half 2):", flush=True)
    report, _ = run_families(given, families, systems.THREE, is_sloppy=True)
    show(report, given.verbose)
    return int(bool(report.unlisted))


def run_families(
    given: argparse.Namespace, families: Sequence[Family], nodes: tuple[int, ...], is_sloppy: bool
) -> tuple[Report, list[System]]:
    report = Report(listed(PAGE.read_text(encoding="utf-8")))
    run, first = secrets.token_hex(2), given.seed or 0
    with tempfile.TemporaryDirectory(prefix="quorate-comparison-") as name, ExitStack() as stack:
        addresses = {
            "Kafka": ("127.0.0.1", given.kafka)
            if given.kafka
            else stack.enter_context(systems.kafka(Path(name, "kafka"), nodes)),
            "quorate": stack.enter_context(systems.quorate(Path(name, "quorate"), nodes)),
        }
        prepared = systems.prepare(addresses, run, nodes)
        both = [each._replace(is_sloppy=is_sloppy) for each in prepared]
        for family in families:
            began = time.monotonic()
            count = given.seeds or (family.seeds if given.seed is None else 1)
            compare(family, range(first, first + count), both, run, report)
            print(f"{family.name}: {count} sequences, {time.monotonic() - began:.0f} s", flush=True)
    return report, both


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
