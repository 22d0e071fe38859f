"""Show where the last run of each step has spent its time, or renew `slow.txt` from that."""

import argparse
from collections import defaultdict
from collections.abc import Iterable

from tests import levels, results

DIVIDED = ("test-unit", "guards-slow")
"""The steps among which `slow.txt` divides the tests."""
SMALL_SHARE = 0.0005
"""A module that takes less than this share of all time is not worth a line in the list."""


def by_module(found: Iterable[results.Result]) -> dict[str, list[float]]:
    """The seconds of each module's tests. Of a repeated test, the last run counts."""
    modules = defaultdict(list)
    for test, seconds in {each.test: each.seconds for each in found}.items():
        modules[levels.module_of(test)].append(seconds)
    return modules


def slow_modules(modules: dict[str, list[float]], share: float) -> list[str]:
    """Choose the modules with the slowest cases, until the others take `share` of the time."""
    total = left = sum(map(sum, modules.values()))
    slow = []
    for name in sorted(modules, key=lambda name: -sum(modules[name]) / len(modules[name])):
        seconds = sum(modules[name])
        if left > share * total and seconds >= SMALL_SHARE * total:
            slow.append(name)
            left -= seconds
    return sorted(slow)


def renew(share: float) -> None:
    paths = [results.FOLDER / f"{step}.jsonl" for step in DIVIDED]
    if not all(path.exists() for path in paths):
        raise SystemExit("some tests have no duration yet: run `make unit` first")
    found = results.read(paths)
    modules = by_module(x for x in found if not levels.names_of(x.test) & levels.ALWAYS_IN_TEST)
    slow = slow_modules(modules, share)
    comments = [line for line in levels.SLOW_LIST.read_text().splitlines() if line.startswith("#")]
    levels.SLOW_LIST.write_text("\n".join([*comments, *slow, ""]))
    for kind, names in (("fast", modules.keys() - slow), ("slow", slow)):
        cases = [seconds for name in names for seconds in modules[name]]
        print(f"{kind}: {len(names)} modules, {len(cases)} tests, {sum(cases):.0f} s")


def show(count: int) -> None:
    paths = sorted(results.FOLDER.glob("*.jsonl"))
    if not paths:
        raise SystemExit("no test has a duration yet: run `make test` first")
    for path in paths:
        modules = by_module(results.read([path]))
        print(f"{path.stem}: {sum(map(sum, modules.values())):.0f} s")
        for name in sorted(modules, key=lambda name: -sum(modules[name]))[:count]:
            print(f"  {sum(modules[name]):7.1f} s {len(modules[name]):5} tests  {name}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--modules", type=int, default=15, help="how many to show of each step")
    parser.add_argument("--renew", action="store_true", help="write slow.txt")
    parser.add_argument("--share", type=float, default=0.2, help="of the time, for `make test`")
    options = parser.parse_args()
    if options.renew:
        renew(options.share)
    else:
        show(options.modules)


if __name__ == "__main__":
    main()
