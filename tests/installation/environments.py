"""Installs quorate into new environments outside of the checkout, and uses it there.

    python -m tests.installation.environments lowest quixstreams faststream

`lowest` has every library at its lower bound, and also runs the tests that lean most on libraries:
those of tables, the registry and single sign-on. The others have the newest release of a framework
for Kafka, and get quorate from a wheel and from a git URL. All of them need pip's index.
"""

import json
import re
import subprocess
import sys
import tarfile
import tempfile
import tomllib
import urllib.request
import venv
from pathlib import Path

from hatchling.builders.sdist import SdistBuilder

from tests.installation.wheels import PATIENCE_S, build, run
from tests.kits.live.cluster import ROOT

LONG_STEP_S = 1800
"""The time limit of pip and of a run of many tests, which is that of any one test."""
EXTRAS = ("console", "etcd", "oidc", "registry", "tables")
FRAMEWORKS = {"quixstreams": "quixstreams", "faststream": "faststream[cli,confluent,kafka]"}
LOWEST_TESTS = (
    *("tests/partitions/clients/tools/tables", "tests/partitions/clients/registry/formats"),
    *("tests/cli/servers/registry", "tests/cli/servers/console/test_sign_on.py"),
    # pandas and polars are no dependencies. The oracle of Avro needs today's fastavro: the oldest
    # one reads a union by its first promotable branch, even if another has the written type.
    *("-m", "not live and not soak", "-k", "not pandas and not test_avro_oracle"),
)
PROJECT = {
    "pytest.ini": "[pytest]\nkafka_apply = topics.toml\n",
    "order.proto": 'syntax = "proto3"; message Order { string item = 1; }',
    "order.json": '{"item": "tea"}\n',
    "topics.toml": """
[topics.orders]
replication_factor = 3
[queues.jobs]
[schemas.orders-value]
file = "order.proto"
""",
    "test_orders.py": """
import pytest
from confluent_kafka import Producer

def test_order(kafka):
    assert {"orders", "jobs"} <= kafka.topics()
    producer, errors = Producer({"bootstrap.servers": kafka.bootstrap}), []
    producer.produce("orders", "tea", on_delivery=lambda error, _: errors.append(error))
    assert (producer.flush(60), errors) == (0, [None])

@pytest.mark.bad_day(brokers=1)
def test_order_on_a_bad_day(kafka):
    kafka.fail_next("Produce", "NOT_ENOUGH_REPLICAS")
    test_order(kafka)
""",
}
LOAD_COMMANDS = """
import click
from cli.main import cli

def load(command):
    context = click.Context(command)
    assert command.get_help(context)
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        load(command.get_command(context, name))

load(cli)
"""


def lowest_versions():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    lists = [project["dependencies"], *(project["optional-dependencies"][x] for x in EXTRAS)]
    return sorted({re.sub(",.*", "", each).replace(">=", "==") for some in lists for each in some})


def pinned_tools():
    lines = (ROOT / "constraints.txt").read_text().splitlines()
    tools = re.compile("(hypothesis|pydantic|pytest(-timeout|-trio)?)==")
    return list(filter(tools.match, lines))


def git_url(folder):
    (sdist,) = SdistBuilder(str(ROOT)).build(directory=str(folder))
    with tarfile.open(sdist) as archive:
        archive.extractall(folder)
    repository = Path(sdist.removesuffix(".tar.gz"))
    (repository / "PKG-INFO").unlink()
    for words in (["init"], ["add", "."], ["commit", "-m", "test"]):
        run("git", "-c", "user.name=t", "-c", "user.email=t@t", *words, cwd=repository)
    return f"git+file://localhost{repository}"  # Older pips want a host after a name.


def use(programs, project):
    """Every command loads, three brokers serve clients and the console, and the fixture works."""
    run(programs / "python", "-c", LOAD_COMMANDS)
    dev = [programs / "quorate", "dev", "-p0", "--apply=topics.toml", "--stop-with-stdin", "-ojson"]
    with subprocess.Popen(dev, cwd=project, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as nodes:
        ready = json.loads(nodes.stdout.readline())
        variables = {
            "QUORATE_BOOTSTRAP": ready["bootstrap"],
            "QUORATE_SCHEMA_REGISTRY": ready["schema_registry"],
            "QUORATE_PROFILE": "none",
        }

        def quorate(line):
            return run(programs / "quorate", *line.split(), cwd=project, **variables)

        quorate("produce orders -f order.json --value-schema latest --timeout 60")
        read = quorate("consume orders --group billing --count 1 --decode --timeout 60")
        assert json.loads(read) == {"item": "tea"}
        assert quorate('sql select(item)from"orders" -o csv --timeout 60').split() == [
            "item",
            "tea",
        ]
        quorate("queue send jobs hello --timeout 60")
        assert "hello" in quorate("queue work jobs -e --timeout 60 -- cat")
        with urllib.request.urlopen(f"{ready['console']}/topics", timeout=PATIENCE_S) as page:
            assert b"orders" in page.read()
    assert nodes.returncode == 0
    assert "2 passed" in run(programs / "python", "-m", "pytest", cwd=project)


def check(name, folder, sources):
    programs, project = folder / "environment/bin", folder / "project"
    venv.create(programs.parent, symlinks=True)
    project.mkdir()
    for file, text in PROJECT.items():
        (project / file).write_text(text)

    def pip(*words):
        command = [sys.executable, "-m", "pip", "--python", programs / "python", *words]
        return run(*command, patience_s=LONG_STEP_S, QUORATE_COMPILED="0").splitlines()

    is_lowest = name == "lowest"
    present = [*lowest_versions(), *pinned_tools()] if is_lowest else [FRAMEWORKS[name]]
    pip("install", "--no-compile", "pytest", *present)
    before = set(pip("freeze"))
    for source in sources:
        pip("install", "--no-compile", f"quorate[{','.join(EXTRAS)}] @ {source}")
        replaced = before - set(pip("freeze"))
        assert not replaced, f"the installation has replaced {replaced}"
        use(programs, project)
        if is_lowest:
            tests = [programs / "python", "-m", "pytest", "-q", *LOWEST_TESTS]
            print(run(*tests, cwd=ROOT, patience_s=LONG_STEP_S), end="")
        pip("uninstall", "--yes", "quorate")
        shown = sorted(x for x in before if x.startswith((name, "confluent-kafka", "click")))
        print(f"ok: {name} ({', '.join(shown)}), from {source}")


def main(names):
    for name in names:
        with tempfile.TemporaryDirectory() as scratch:
            folder = Path(scratch)
            wheel = Path(build(folder, "standard")).as_uri()
            check(name, folder, [wheel] if name == "lowest" else [wheel, git_url(folder)])


if __name__ == "__main__":
    main(sys.argv[1:] or ["lowest", *FRAMEWORKS])
