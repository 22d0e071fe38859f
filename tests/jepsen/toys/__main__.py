"""Counts in how many seeds the suite finds each toy's bug. Exits with 1 if a twin is INVALID."""

import argparse
import sys
from collections import Counter
from functools import cache
from statistics import mean

from jepsen.reports.outcomes import WORDS
from tests.jepsen.toys import virtual
from tests.jepsen.toys.catalog import TOYS


@cache
def measure(toy, plan_of, seeds):
    """Return how often each verdict came, and the mean length of the runs in virtual seconds."""
    verdicts, lengths_s = Counter(), []
    for seed in seeds:
        verdict, history = virtual.run(toy, plan_of(toy, seed))
        verdicts[WORDS[verdict.valid]] += 1
        lengths_s.append(history[-1].time / 1e9)
    return verdicts, mean(lengths_s)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first-seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--all-faults", action="store_true", help="as `test-all` does")
    parser.add_argument("words", nargs="*", help="only the bugs whose name has one of these")
    arguments = parser.parse_args()
    seeds = range(arguments.first_seed, arguments.first_seed + arguments.seeds)
    plan_of = virtual.with_all_faults if arguments.all_faults else virtual.with_its_fault

    is_twin_invalid = False
    print("| Bug | Workload | Fault | Found | Twin | Twin's run (s) |\n|---|---|---|---|---|---|")
    for name, listed in TOYS.items():
        if arguments.words and not any(word in name for word in arguments.words):
            continue
        toy = (
            listed._replace(fault="all")
            if arguments.all_faults and listed.fault != "power"
            else listed
        )
        verdicts, _ = measure(toy, plan_of, seeds)
        of_twin, length_s = measure(toy.twin(), plan_of, seeds)
        is_twin_invalid |= "INVALID" in of_twin
        twin = ", ".join(f"{count} {word}" for word, count in of_twin.items())
        cells = name, toy.workload, toy.fault, verdicts["INVALID"], twin, f"{length_s:.1f}"
        print("|", " | ".join(map(str, cells)), "|", flush=True)
    return int(is_twin_invalid)


if __name__ == "__main__":
    sys.exit(main())
