"""The CPU time of `quorate produce` and `consume`, beside kcat, jq, grep and a fastavro script.

It needs kcat and jq, and 3 GB of free disk. One broker runs without fsync, and is not counted.
Each command's time includes its start. The two sides take turns, and the best round counts.
"""

import json
import os
import resource
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

import click

from bench.cluster import READY_FILE, delete_topics, led_topic_on, running
from bench.goals.builds import COMPILED, PLAIN, build
from bench.records import with_fastavro
from bench.records.samples import SETS, RecordSet

COUNTS: Final = {"small": 1_000_000, "large": 33_000}
AVRO_SHARE: Final = 4
"""The rows for Avro take one record in so many."""
_QUORATE: Final = shlex.quote(str(Path(sys.executable).with_name("quorate")))
_FASTAVRO: Final = shlex.join([sys.executable, "-P", with_fastavro.__file__])


class ComparedCommands(NamedTuple):
    """One row: two command lines for the same job."""

    name: str
    ours: str
    peer: str
    peers: str


class BenchShell(NamedTuple):
    """Runs command lines in a directory."""

    directory: Path
    environment: dict[str, str]

    def run(self, command: str) -> tuple[float, int]:
        """Return the CPU seconds of all its processes, and the number of lines that it prints."""
        with (self.directory / "output").open("w+b") as output:
            before = _children_seconds()
            done = subprocess.run(
                ["bash", "-o", "pipefail", "-c", command],
                cwd=self.directory,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.PIPE,
                text=True,
                check=False,
            )
            seconds = _children_seconds() - before
            if done.returncode:
                raise SystemExit(f"{command} has failed: {done.stderr[-2000:]}")
            output.seek(0)
            return seconds, sum(1 for _ in output)


def _children_seconds() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _rows(size: str, records: RecordSet, count: int) -> Iterator[ComparedCommands]:
    produce, consume = f"{_QUORATE} produce sink", f"{_QUORATE} consume {size} --until-end"
    put = "kcat -P -b $QUORATE_BOOTSTRAP -t sink -X enable.idempotence=true"
    get = f"kcat -C -b $QUORATE_BOOTSTRAP -t {size} -e -q"
    keyed, form = r"-K '\t'", r"-f '%p %o %k %s\n'"
    word, condition = shlex.quote(records.word), records.condition
    yield ComparedCommands("consume", consume, "kcat", get)
    yield ComparedCommands("consume -f", f"{consume} {form}", "kcat", f"{get} {form}")
    yield ComparedCommands("consume -o json", f"{consume} -o json", "kcat", f"{get} -J")
    yield ComparedCommands(
        "consume --contains",
        f"{consume} --contains {word}",
        "kcat, grep",
        f"{get} | (grep -iF {word}; [ $? -le 1 ])",
    )
    yield ComparedCommands(
        "consume --field",
        f"{consume} --field '{condition}'",
        "kcat, jq",
        f"{get} | jq -c 'select(.{condition})'",
    )
    yield ComparedCommands(
        "consume --decode",
        f"{_QUORATE} consume {size}-avro --until-end --decode",
        "fastavro",
        f"{_FASTAVRO} read $QUORATE_BOOTSTRAP {size}-avro schema.avsc {count // AVRO_SHARE}",
    )
    yield ComparedCommands("produce", f"{produce} < values", "kcat", f"{put} < values")
    yield ComparedCommands(
        "produce -K", f"{produce} {keyed} < keyed", "kcat", f"{put} {keyed} < keyed"
    )
    yield ComparedCommands(
        "produce --input json",
        f"{produce} --input json < lines.json",
        "jq, kcat",
        rf"""jq -r '.key + "\t" + .value' lines.json | {put} {keyed}""",
    )
    yield ComparedCommands(
        "produce --value-schema",
        f"{produce} --value-schema {size}-avro-value < few",
        "fastavro",
        f"{_FASTAVRO} write $QUORATE_BOOTSTRAP sink schema.avsc 1 < few",
    )


def _prepare(shell: BenchShell, size: str, records: RecordSet, count: int) -> int:
    """Write the input files, and fill the topics. Return the mean size of a value."""
    random, encode = Random(1), json.JSONEncoder(ensure_ascii=False).encode
    with (shell.directory / "keyed").open("w", encoding="utf-8") as file:
        for number in range(count):
            file.write(f"k{number}\t{encode(records.draw(random, number, size == 'large'))}\n")
    (shell.directory / "schema.avsc").write_text(json.dumps(records.schema))
    for topic in (size, f"{size}-avro"):
        led_topic_on(shell.environment["QUORATE_BOOTSTRAP"], topic, with_fastavro.PARTITIONS, 1)
    for command in (
        f"cut -f2 keyed > values && head -{count // AVRO_SHARE} values > few",
        rf"{_QUORATE} produce {size} -K '\t' < keyed",
        f"{_QUORATE} consume {size} --until-end -o json > lines.json",
        f"{_QUORATE} schema register {size}-avro-value schema.avsc",
        f"{_QUORATE} produce {size}-avro --value-schema latest < few",
    ):
        shell.run(command)
    return (shell.directory / "values").stat().st_size // count - 1


def _measure(shell: BenchShell, row: ComparedCommands, rounds: int) -> str:
    """Return the cells of a row's figures."""
    bootstrap = shell.environment["QUORATE_BOOTSTRAP"]
    led_topic_on(bootstrap, "sink", with_fastavro.PARTITIONS, 1)
    trials = [(shell.run(row.ours), shell.run(row.peers)) for _ in range(rounds)]
    delete_topics(bootstrap, ["sink"])
    if len(lines := {count for trial in trials for _, count in trial}) > 1:
        raise SystemExit(f"{row.name}: the sides print different numbers of lines: {lines}")
    ours, peers = (min(side)[0] for side in zip(*trials, strict=True))
    return f"{ours:.2f} s | {row.peer} | {peers:.2f} s | {ours / peers:.2f}"


@click.command(help=__doc__)
@click.option("--set", "name", type=click.Choice(list(SETS)), default="orders", envvar="SET")
@click.option(
    "--build", "kind", type=click.Choice([COMPILED, PLAIN]), default=COMPILED, envvar="BUILD"
)
@click.option("--rounds", type=click.IntRange(1), default=3, envvar="ROUNDS")
@click.option(
    "--scale",
    type=click.FloatRange(0.001),
    default=1.0,
    envvar="SCALE",
    help="Multiplies the numbers of records.",
)
def main(name: str, kind: str, rounds: int, scale: float) -> None:
    """Print the rows as a table in Markdown."""
    if missing := [each for each in ("kcat", "jq") if not shutil.which(each)]:
        raise SystemExit(f"this benchmark needs {' and '.join(missing)}")
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        directory = Path(folder)
        environment = build(kind, directory).environment
        flags = "--nodes=1", "--unsafe-no-fsync", "--registry-port=0"
        with running(directory, *flags, environment=environment) as cluster:
            registry = json.loads((directory / READY_FILE).read_text())["schema_registry"]
            where = {"QUORATE_BOOTSTRAP": cluster.bootstrap, "QUORATE_SCHEMA_REGISTRY": registry}
            shell = BenchShell(directory, environment | where | {"PYTHONUNBUFFERED": ""})
            click.echo(f"The set {name}, {kind}, on {os.process_cpu_count()} cores:\n")
            click.echo("| Command | Records | CPU time | Peer | Its CPU time | Ratio |")
            click.echo("|---|---|---|---|---|---|")
            for size, most in COUNTS.items():
                count = int(most * scale)
                mean = _prepare(shell, size, SETS[name], count)
                for row in _rows(size, SETS[name], count):
                    own = count // AVRO_SHARE if row.peer == "fastavro" else count
                    figures = _measure(shell, row, rounds)
                    click.echo(f"| `{row.name}` | {own:,} of {mean:,} B | {figures} |")


def bench_records() -> None:
    """Measure with the options of the variables SET, BUILD, ROUNDS and SCALE."""
    main([], standalone_mode=False)
