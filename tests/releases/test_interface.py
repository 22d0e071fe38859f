"""What the manual of the last release shows still works, except the changelog's removals."""

import ast
import inspect
import json
import re
from copy import deepcopy
from importlib import import_module

import click
import pytest
from _pytest.fixtures import FixtureFunctionDefinition

import raftlog
from tests.releases import INTERFACE, RELEASES, ROOT, interface, json_fields, removals
from tests.releases.removals import JSON_FIELD, disagreements
from tests.releases.write_interface import shown

ADVICE = 'Keep it, or list it under "Removed" in CHANGELOG.md: see docs/internals/releases.md.'


def recorded():
    tree = json.loads(INTERFACE.read_text())
    assert tree.pop("release").keys() == {RELEASES[-1].version}, "run write_interface.py"
    return tree


def removed():
    return removals.listed((ROOT / "CHANGELOG.md").read_text(), raftlog.__version__)


def table(*cells, instead="Nothing"):
    rows = "".join(f"| {cell} | {instead} |\n" for cell in cells)
    return removals.listed(f"## 2.0, x\n\n### Removed\n\n| Gone | Use instead |\n{rows}", "2.0")


def test_only_what_the_changelog_lists_is_gone():
    former = recorded()
    del former[JSON_FIELD]
    assert disagreements(former, interface.describe(), removed()) == [], ADVICE


@pytest.mark.live
def test_only_the_json_fields_that_the_changelog_lists_are_gone(tmp_path):
    former = {JSON_FIELD: recorded()[JSON_FIELD]}
    now = {JSON_FIELD: json_fields.describe(tmp_path)}
    assert disagreements(former, now, removed()) == [], ADVICE


@pytest.mark.parametrize(
    ("path", "cell"),
    [
        (("python", "quorate.store.Store"), "`quorate.store.Store`"),
        (("python", "quorate.store.Store", "get"), "`Store.get`"),
        (("python", "quorate.store.Store", "get", "key"), "The parameter `key` of `Store.get`"),
        (("command", "topic list"), "`topic list`"),
        (("command", "topic list", "--internal"), "`--internal`"),
        (("command", "topic list", "--timeout"), "`--timeout` of `topic list`"),
        (("command", "produce", "--compression", "lz4"), "`lz4` of `--compression`"),
        (("command", "produce", "-b", "QUORATE_BOOTSTRAP"), "`QUORATE_BOOTSTRAP`"),
        (("exit code", "7"), "The exit code `7`"),
        (("error kind", "denied"), "`denied`"),
        ((JSON_FIELD, "topic list", "(list)", "name"), "The JSON field `name` of `topic`"),
        (("topic setting", "retention.ms"), "`retention.ms`"),
        (("metric", "quorate_wal_rounds_total"), "`quorate_wal_rounds_total`"),
        (("metric", "etcd_server_id", "server_id"), "The label `server_id` of `etcd_server_id`"),
        (("admin route", "/readyz"), "`/readyz`"),
        (("target", "make test"), "`make test`"),
    ],
    ids=lambda value: value if isinstance(value, str) else value[0],
)
def test_a_removal_passes_only_with_its_row_and_the_row_only_with_it(path, cell):
    former = {path[0]: {path[1]: recorded()[path[0]][path[1]]}}
    owner = now = deepcopy(former)
    for key in path[:-1]:
        owner = owner[key]
    del owner[path[-1]]
    assert disagreements(former, now, table()) == [f"not in the table: {' > '.join(path)}"]
    assert disagreements(former, now, table(cell)) == []
    assert disagreements(former, former, table(cell)) == [f"not gone: {table(cell).pop()}"]


@pytest.mark.parametrize(
    ("path", "cell"),
    [
        (("python", "m.A", "read"), "The parameter `now` of `A.read`"),
        (("python", "m.A", "read"), "`read`, `B.read`"),
        (("command", "a b", "--data"), "`--data` of `a c`"),
        (("command", "a b", "--data"), "`--data-dir`"),
        ((JSON_FIELD, "a b", "data"), "The parameter `data`"),
        ((JSON_FIELD, "a b", "data"), "The JSON field `data` of `c`"),
    ],
)
def test_a_row_about_something_else_accepts_nothing(path, cell):
    kind, owner, part = path
    found = disagreements({kind: {owner: {part: {}}}}, {kind: {owner: {}}}, table(cell))
    assert found == [f"not in the table: {' > '.join(path)}"]


def test_only_this_releases_table_counts():
    section = "## {}, x\n\n### Removed\n\n| `{}` | `new` |\n\n### Fixed\n\n| `fix` | it |\n\n"
    changelog = section.format("2.0", "a") + section.format("1.0", "b")
    assert removals.listed(changelog, "2.0") == {"a", "(required) new"}
    assert removals.listed("## 3.0, x\n\n" + changelog, "3.0") == set()


@pytest.mark.parametrize(
    ("new", "cells", "fits"),
    [
        (lambda a, b=0, c=0, *, k, more=0: 0, [], True),
        (lambda a=0, b=0, *, k=0: 0, [], True),
        (lambda a, b, *, k: 0, [], False),
        (lambda a, new=0, b=0, *, k: 0, [], False),
        (lambda a, *, b=0, k: 0, [], False),
        (lambda a, /, b=0, *, k: 0, [], False),
        (lambda a, b=0, *, k, more: 0, [], False),
        (lambda b=0, *, k: 0, ["`a` of `f`"], True),
        (lambda b=0: 0, ["`a` of `f`"], False),
    ],
)
def test_a_function_must_accept_the_former_calls(new, cells, fits):
    former, now = (
        {"python": {"m.f": interface.python_object(each)}} for each in (lambda a, b=0, *, k: 0, new)
    )
    assert (disagreements(former, now, table(*cells)) == []) == fits


def command(**form):
    option = click.Option(["--all"], **form)
    return {"command": interface.commands(click.Command("x", params=[option]), "x")}


def test_a_command_may_require_less_but_not_more():
    assert disagreements(command(required=True), command(), set()) == []
    assert disagreements(command(), command(required=True), set()) == [
        "not in the table: command > x > --all > (required)"
    ]
    assert disagreements(command(), command(required=True), table("`-a`", instead="`--all`")) == []


def test_a_hidden_flag_is_recorded_only_if_the_manual_mentions_it():
    assert shown(command(hidden=True), "Use `--all`.") == command()
    assert shown(command(hidden=True), "Use `--all-topics`.") == {"command": {"x": {}}}


def test_the_manual_lists_what_is_public() -> None:
    page = (ROOT / "docs/reference/compatibility.md").read_text()
    section = page.partition("\n## Public Python API\n")[2].partition("\n## ")[0]
    listed = re.findall(r"`((?:raftlog|metadata|partitions|jepsen)[\w.]*)`", section)
    assert sorted(listed) == sorted(interface.PUBLIC)


def test_guides_and_examples_import_only_public_names() -> None:
    public = {*interface.PUBLIC, *(name for name, _ in interface.public_names())}
    statement = re.compile(r"^ *(from (?:raftlog|metadata|partitions|jepsen)\b.* import .*)", re.M)
    pages = [path for path in (ROOT / "docs").rglob("*") if path.suffix in (".md", ".py")]
    pages = [page for page in pages if page.parent != ROOT / "docs/generators"]
    imported = {
        f"{node.module}.{alias.name}"
        for page in pages
        for line in statement.findall(page.read_text())
        for node in ast.parse(line).body
        for alias in node.names
    }
    assert imported
    assert sorted(imported - public) == []


@pytest.mark.parametrize("plugin", ["partitions.pytest_plugin.fixtures", "jepsen.pytest_plugin"])
def test_older_releases_of_pytest_can_read_the_signatures_of_fixtures(plugin):
    members = vars(import_module(plugin)).values()
    fixtures = [each for each in members if isinstance(each, FixtureFunctionDefinition)]
    assert fixtures
    for fixture in fixtures:
        assert inspect.signature(fixture).return_annotation.startswith("Iterator[")
