"""The seed that `test_mutants.py` tries first for a mutant, unless that is 1.

A change of the brokers may make another seed the first to show a mutant. The test then still
passes, only later. `python -m tests.partitions.sim.first_seeds` takes the new ones from the last
`make guards`.
"""

import json
from pathlib import Path

from tests import results

FILE = Path(__file__).with_suffix(".json")
FIRST_SEEDS = json.loads(FILE.read_text())
PROPERTY = "first_seeds"


def renew() -> None:
    seeds = dict(FIRST_SEEDS)
    for result in results.read(sorted(results.FOLDER.glob("guards-*.jsonl"))):
        seeds |= result.properties.get(PROPERTY, {})
    later = {name: seed for name, seed in sorted(seeds.items()) if seed != 1}
    FILE.write_text(json.dumps(later, indent=2) + "\n")


if __name__ == "__main__":
    renew()
