"""Run the calls, tests and programs against quorate and Apache Kafka, and print both columns.

Exit code 1 when something that used to pass on quorate does not, or when `comparison` fails.
"""

import argparse
import os
import re
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import chain
from pathlib import Path
from unittest.mock import patch

from bench import kafka as apache
from jepsen.systems import kafka_jars as jars
from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.kafka import KafkaSystem
from jepsen.systems.quorate import Quorate
from metadata.cluster.settings.loading import environment_name
from tests.interop import (
    administration,
    broker_batches,
    chart,
    franz,
    image,
    installation,
    monitoring,
    moving,
    moving_streams,
    pythons,
    reader,
    registry,
    spring,
    tables,
    tiered,
)
from tests.interop.comparison import __main__ as comparison
from tests.interop.etcd import apiserver
from tests.interop.etcd import parts as etcd_parts
from tests.interop.etcd import servers as etcd_servers
from tests.interop.keycloak import recipe as keycloak
from tests.interop.old_clients import rows as old_rows
from tests.interop.old_clients.clients import CURRENT, OLD, Client
from tests.interop.programs import PROGRAMS, survival
from tests.interop.programs.program import Program
from tests.interop.results import ERRORS, FAILED, PASSED, SKIPPED, Result, contained, result_of
from tests.interop.shapes import readers as shapes
from tests.interop.tools import BOOTSTRAP, CALLS, Call
from tests.kits.live.cluster import running

PASSING = Path(__file__).with_name("passing.txt")
FILE = "FILE"
WIDTH = 60
RULES = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
"""Settings of both clusters: ACLs apply, but not to the clients here."""


def is_installed(what: str, install: Callable[[], None]) -> bool:
    """Install it, or say why it is not run."""
    try:
        install()
    except jars.MissingTool as missing:
        print(f"not run: {what}: {missing}")
        return False
    except ERRORS:
        traceback.print_exc()  # Its rows are still tried, so that they fail and are not left out.
    return True


def installed(parts: Iterable[etcd_parts.Part], only: str) -> list[etcd_parts.Part]:
    """Those with `only` in their names that can be run."""
    return [each for each in parts if only in each.name and is_installed(each.name, each.install)]


def rows_of(client: Client) -> list[str]:
    """The rows that need a client library."""
    return [*old_rows.names(client), *broker_batches.names(client)]


def installed_clients(only: str) -> list[Client]:
    """Those with `only` in the name of a row that can be run."""
    wanted = [each for each in (*OLD, *CURRENT) if any(only in row for row in rows_of(each))]
    return [each for each in wanted if is_installed(each.name, each.install)]


def installed_readers(only: str) -> list[Client]:
    """Those with `only` in the name of their row of log shapes that can be run."""
    wanted = [each for each in shapes.CLIENTS if only in shapes.name_of(each)]
    return [each for each in wanted if is_installed(shapes.name_of(each), each.install)]


def installed_pythons(only: str) -> list[str]:
    """The rows with `only` in their names that can be run."""
    wanted = [each for each in pythons.VERSIONS if only in each]
    return [each for each in wanted if is_installed(each, partial(pythons.interpreter, each))]


def call_tools(
    only: str, clusters: list[str], directory: Path
) -> Iterator[tuple[str, list[Result]]]:
    """Each call of Kafka's tools, and what became of it on each cluster."""
    for call in CALLS:
        if only in call.name:
            yield call.name, [result_of(carry_out, call, each, directory) for each in clusters]


def run_tests(only: str, clusters: list[str]) -> Iterator[tuple[str, list[Result]]]:
    """Each test and subtest of franz-go, and what became of it on each cluster."""
    for tests in franz.TESTS:
        if only in tests:
            found = [franz.run(tests, each) for each in clusters]
            for name in sorted(set(chain(*found))):
                yield name, [each.get(name, Result(FAILED, "not begun")) for each in found]


def carry_out(call: Call, bootstrap: str, directory: Path) -> Result:
    """Make the call; its input is a file if it asks for one."""
    words = call.arguments.split()
    if BOOTSTRAP not in words:
        words = ["--bootstrap-server", bootstrap, *words]
    stdin = call.stdin
    if FILE in words:
        file = directory / "input.json"
        file.write_text(stdin)
        stdin = ""
        words = [str(file) if word == FILE else word for word in words]
    words = [bootstrap if word == BOOTSTRAP else word for word in words]
    ended = jars.run(call.tool, words, stdin=stdin)
    passed = ended.code >= 0 and re.search(call.prints, ended.output) is not None
    return Result(PASSED if passed else FAILED, ended.output)


def verdict(passed: Iterable[str], expected: Iterable[str]) -> list[str]:
    """What is not as `passing.txt` says."""
    now, before = set(passed), set(expected)
    lost = [f"does not pass any more: {name}" for name in sorted(before - now)]
    return lost + [f"passes now, add it to {PASSING.name}: {name}" for name in sorted(now - before)]


def show(name: str, results: list[Result], verbose: bool) -> None:
    """A line with both states, and why a test skipped itself on quorate."""
    reason = results[0].output if results[0].state == SKIPPED else ""
    print(
        f"{name:<{WIDTH - 1}} " + "".join(f"{each.state:<10}" for each in results) + reason,
        flush=True,
    )
    for each in results:
        if verbose and each.state == FAILED:
            print(each.output[-1500:], flush=True)


def show_selection(rows: Iterable[tuple[str, list[Result]]], verbose: bool) -> int:
    """Show the rows of `--only`. The exit code is 1 if one has failed on quorate, or none ran."""
    states = set()
    for name, results in rows:
        show(name, results, verbose)
        states.add(results[0].state)
    if not states:
        print("no row has run: check the name in ONLY", file=sys.stderr)
    return int(FAILED in states or not states)


def table(
    systems: Sequence[type], rows: Iterable[tuple[str, list[Result]]]
) -> Iterator[tuple[str, list[Result]]]:
    """The rows, below a line with the names of the systems."""
    print(f"{'CALL':<{WIDTH}}" + "".join(f"{each.__name__:<10}" for each in systems), flush=True)
    yield from rows


def call_and_test(only: str, java: bool, go: bool) -> Iterator[tuple[str, list[Result]]]:
    """What calls and tests share: one cluster of each system."""
    if not go and not any(only in call.name for call in CALLS):
        return
    with tempfile.TemporaryDirectory(prefix="quorate-interop-") as name, ExitStack() as stack:
        directory = Path(name)
        variables = {environment_name(setting): value for setting, value in RULES.items()}
        stack.enter_context(patch.dict(os.environ, variables))
        clusters = [stack.enter_context(running(directory / "quorate")).bootstrap]
        if java and not only:
            (directory / "kafka").mkdir()
            kafka = stack.enter_context(apache.running(directory / "kafka", RULES))
            clusters.append(kafka.bootstrap)
        if java:
            yield from call_tools(only, clusters, directory)
        if go:
            yield from run_tests(only, clusters)


def run_programs(
    programs: Sequence[type[Program]], systems: Sequence[type[BrokerSystem]]
) -> Iterator[tuple[str, list[Result]]]:
    """Each program, and what became of it on new clusters of each system."""
    for program in programs:
        yield program.name, [survival.attempt(program, system) for system in systems]


def main() -> int:
    """Compare."""
    parser = argparse.ArgumentParser(prog="python -m tests.interop", description=__doc__)
    parser.add_argument("--only", default="", help="quorate alone, and what has this in its name")
    parser.add_argument("--verbose", action="store_true", help="what is printed by what fails")
    given = parser.parse_args()
    schemas = [r for r in registry.ROWS if given.only in r.name and is_installed(r.name, r.install)]
    if given.only.startswith(registry.PREFIX):  # these need neither Java nor a shared cluster
        return show_selection(
            table([Quorate], contained(registry.PREFIX, registry.run(schemas))), given.verbose
        )
    for part in (tiered, image, monitoring, keycloak, chart):
        if given.only.startswith(part.PREFIX.rstrip(":/ ")):
            if not is_installed(part.PREFIX.rstrip(": "), part.install):
                return 1
            return show_selection(
                table([Quorate], contained(part.PREFIX, part.run())), given.verbose
            )
    if not given.only:
        print(f"not run: {chart.PREFIX}{chart.OPTIONAL}")
    return compare(given, schemas)


def compare(given: argparse.Namespace, schemas: list[registry.Row]) -> int:
    """Run what is wanted; the exit code."""
    java = is_installed("Kafka's tools and brokers", jars.install)
    wants_go = any(given.only in tests for tests in franz.TESTS)
    go = wants_go and is_installed("the tests of franz-go", franz.install)
    wanted = [each for each in PROGRAMS if given.only in each.name]
    programs = [each for each in wanted if is_installed(each.name, each.install)]
    all_guides = moving, moving_streams, spring
    guides = [g for g in all_guides if given.only in g.NAME and is_installed(g.NAME, g.install)]
    for_etcd = installed(etcd_parts.PARTS, given.only)
    kube = given.only in apiserver.NAME and is_installed(apiserver.NAME, apiserver.install)
    tiers = not given.only and is_installed(tiered.PREFIX, tiered.install)
    builds = not given.only and is_installed("the image", image.install)
    watches = not given.only and is_installed("Prometheus", monitoring.install)
    signs_on = not given.only and is_installed("Keycloak", keycloak.install)
    clients = installed_clients(given.only)
    readers = installed_readers(given.only)
    installs = [row for row in installation.ROWS if given.only in row]
    installs = installs if installs and is_installed("install", installation.install) else []
    versions = installed_pythons(given.only)
    systems = (Quorate, KafkaSystem) if java and not given.only else (Quorate,)
    stores = etcd_servers.SYSTEMS[: 1 if given.only else None]
    parts = {
        "tools and franz-go": table(systems, call_and_test(given.only, java, go)),
        "programs": run_programs(programs, systems),
        **{each.NAME: each.run() for each in guides},
        administration.NAME: administration.run(RULES)
        if java and given.only in administration.NAME
        else (),
        tables.NAME: tables.run() if java and given.only in tables.NAME else (),
        reader.NAME: reader.run(systems) if given.only in reader.NAME else (),
        "old clients": old_rows.run(given.only, clients, systems),
        "codecs": broker_batches.run(given.only, clients),
        "shapes": shapes.run(readers),
        registry.PREFIX: registry.run(schemas),
        tiered.PREFIX: tiered.run() if tiers else (),
        monitoring.PREFIX: monitoring.run() if watches else (),
        keycloak.PREFIX: keycloak.run() if signs_on else (),
        "install": installation.run(installs),
        image.PREFIX: image.run() if builds else (),
        "Pythons": pythons.run(versions),
        "etcd": table(stores, etcd_parts.run(for_etcd, stores)),
        apiserver.NAME: apiserver.run() if kube else (),
    }
    rows = chain.from_iterable(map(contained, parts, parts.values(), strict=False))
    if given.only:
        return show_selection(rows, given.verbose)
    passed, has_broken_off = [], False
    for called, results in rows:
        show(called, results, given.verbose)
        if results[0].state == PASSED:
            passed.append(called)
        has_broken_off |= called in parts and results[0].state == FAILED
    not_run = {each.name for each in PROGRAMS if each not in programs}
    not_run.update(installation.ROWS.keys() - installs, pythons.VERSIONS.keys() - versions)
    not_run.update(each.name for each in registry.ROWS if each not in schemas)
    not_run.update(each.NAME for each in all_guides if each not in guides)
    not_run.update(*[rows_of(each) for each in (*OLD, *CURRENT) if each not in clients])
    not_run.update(shapes.name_of(each) for each in shapes.CLIENTS if each not in readers)
    if not java:
        not_run.update([call.name for call in CALLS], [administration.NAME, tables.NAME])
    listed = set(PASSING.read_text().splitlines()) - not_run
    left_out = [f"{each.name}:" for each in etcd_parts.PARTS if each not in for_etcd]
    left_out += [] if kube else [f"{apiserver.NAME}:"]
    left_out += [] if tiers else [tiered.PREFIX]
    left_out += [] if builds else [image.PREFIX]
    left_out += [] if watches else [monitoring.PREFIX]
    left_out += [] if signs_on else [keycloak.PREFIX]
    if not go:
        left_out.append("Test")  # only Go's tests have names that begin so
    before = [each for each in listed if not each.startswith(tuple(left_out))]
    complaints = verdict(passed, before)
    print("\n".join(complaints) or "as before")
    differs = java and comparison.main([])
    return int(differs or has_broken_off or any(line.startswith("does not") for line in complaints))


if __name__ == "__main__":
    sys.exit(main())
