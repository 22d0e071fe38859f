"""The table of each command's least ACLs is true.

Each row runs as the administrator, then with exactly its ACLs, and then without each of them.
"""

import json
import re
import tempfile
from contextlib import ExitStack, chdir, closing
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

import pytest

from docs.generators.command_acls import TABLE, Row, each_of, reference
from tests.cli.acls.kit import LiveSite, SimSite, Site, live_broker
from tests.cli.acls.scenes import SCENES
from tests.cli.commands import OF_CLUSTERS, Command

ROWS = [row for rows in TABLE.values() for row in rows]
INCLUDED = dict.fromkeys(("READ", "WRITE", "DELETE", "ALTER"), "DESCRIBE")
INCLUDED["ALTER_CONFIGS"] = "DESCRIBE_CONFIGS"
"""The operation that an ACL allows besides its own."""


class Outcome(NamedTuple):
    code: int
    out: str
    state: list[object]
    """What the administrator sees afterwards."""
    err: str
    denials: set[str]
    """What the audit log has got."""

    @property
    def result(self):
        return self[:3]

    def names(self, acl: str) -> bool:
        """Whether a line has the operation and the type of resource."""
        operation, resource = acl.split()
        kind = re.split("[:-]", resource)[0]
        # A mirror also tells of the ACLs themselves.
        lines = [x for x in (self.out + self.err).splitlines() if "the ACL that" not in x]
        spellings = rf"\b({operation}|{operation.title().replace('_', '')})\b"
        return any(re.search(spellings, x) and kind in x.lower() for x in lines)


def command_of(row: Row) -> Command:
    fitting = [x for x in OF_CLUSTERS if re.match(f"{x.name}($|[ ,])", row.usage)]
    return max(fitting, key=lambda each: len(each.name))


def test_every_command_has_a_row_and_every_row_a_scene():
    assert {command_of(row).name for row in ROWS} == {each.name for each in OF_CLUSTERS}
    assert sorted(row.usage for row in ROWS) == sorted(SCENES)


def test_the_page_is_the_table():
    page = Path(__file__).parents[3] / "docs/reference/command-acls.md"
    assert page.read_text(encoding="utf-8") == reference(), "run: make generate"


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    """Real brokers by name, each started when it is first needed."""
    with ExitStack() as stack:
        yield cache(lambda name: stack.enter_context(live_broker(tmp_path_factory.mktemp(name))))


@pytest.fixture
def attempt(quorate, quiet, monkeypatch, brokers, tmp_path):
    """Runs a row's command in a fresh scene: as a user with these ACLs, or as the administrator."""
    monkeypatch.setenv("QUORATE_APPLY", "FILE")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    def live(stack: ExitStack, name: str) -> LiveSite:
        site = LiveSite(quorate, brokers(name), Path.cwd())
        stack.enter_context(closing(site.client))
        site.clear()
        return site

    def run(row: Row, acls: list[str], more: str = "", *, as_user: bool = True) -> Outcome:
        scene, (usage, _, remark) = SCENES[row.usage], row.usage.partition(",")
        line = scene.line.replace("+", usage, 1) + more
        with chdir(tempfile.mkdtemp()), ExitStack() as stack:
            if scene.nodes:
                site = of_user = SimSite(quorate, monkeypatch, scene.nodes, scene.settings)
            else:
                site = of_user = live(stack, "target")
            if usage.startswith("mirror"):
                site.source = live(stack, "source")
                of_user = site.source if "source" in remark else site
                is_users = as_user and of_user is not site
                line += " " + site.source.options(is_users, ("--from", "--from-config"))
            of_user.allow(*acls)
            site.prepare(scene.steps)
            of_user.allow(*acls)  # A step may have cleared the cluster.
            go = partial(site.serve, use=scene.serves) if scene.serves else site.command
            earlier = len(of_user.denials())
            result = go(line, as_user=as_user and of_user is site)
            out = without_ages(re.sub(scene.varies, "", result.out))
            state = state_of(site, scene.check)
            return Outcome(result.code, out, state, result.err, set(of_user.denials()[earlier:]))

    return run


def state_of(site: Site, check: str) -> list[object]:
    fields = ("topic", "replicas", "settings", "first_offset", "next_offset")
    rows = json.loads(site.command("topic describe --offsets -o json").out)
    topics = [[row[key] for key in fields] for row in rows if not row["topic"].startswith("__")]
    lines = ["group list", *filter(None, check.split(";"))]
    return [
        re.sub("[0-9a-f]{32}", "ID", str(topics)),
        *(without_ages(site.command(line).out) for line in lines),
    ]


def without_ages(table: str) -> str:
    """The age of a lag, and so the width of its column, depends on how long a run takes."""
    return re.sub(" +", " ", re.sub(r"\b\d+ s\b", "AGE", table))


def lesser(row: Row, acl: str):
    """Yield the row's ACLs without one, and the ACLs of which the command may then name one."""
    operation, resource = acl.split()
    rest = [each for each in row.acls if each != acl]
    if operation not in INCLUDED:
        yield rest, [acl]
        return
    included = f"{INCLUDED[operation]} {resource}"
    yield rest, [acl, included]
    yield [*rest, included], [acl]


def least(row: Row):
    """Yield sets without several optional ACLs at once, and whether the command works with them."""
    needs = each_of(row.needs)
    if len(row.acls) > len(needs) + 1:
        yield needs, not row.either
    for acl in each_of(row.either):
        yield [*needs, acl], True


def avoidable_denials(row: Row, outcome: Outcome) -> list[str]:
    """The refusals on resources that the user may describe, and so can ask about."""
    pairs = [each.split() for each in row.acls]
    described = [
        name for operation, name in pairs if "DESCRIBE" in (operation, INCLUDED.get(operation))
    ]
    return sorted(
        denial
        for denial in outcome.denials
        for name in described
        if fnmatchcase(denial.split()[1].removesuffix(":kafka-cluster"), name)
    )


def marks(row: Row):
    scene = SCENES[row.usage]
    return [pytest.mark.soak] * (not scene.destroys) + [pytest.mark.live] * (not scene.nodes)


@pytest.mark.parametrize("row", [pytest.param(x, id=x.usage, marks=marks(x)) for x in ROWS])
def test_a_command_needs_exactly_its_acls(row, attempt):
    admin, exact = attempt(row, row.acls, as_user=False), attempt(row, row.acls)
    faults = []
    if admin.code != SCENES[row.usage].code:
        faults.append(f"the administrator fails: {admin}")
    if exact.result != admin.result or any(exact.names(x) > admin.names(x) for x in row.acls):
        faults.append(f"these ACLs are not enough: {exact}\nthe administrator has: {admin}")
    if avoidable := avoidable_denials(row, exact):
        faults.append(f"the audit log gets refusals: {avoidable}")
    for given, works in least(row):
        if ((found := attempt(row, given)).code == admin.code) != works:
            faults.append(f"with only {given}, the exit code is unexpected: {found}")
    for acl in row.acls:
        for given, named in lesser(row, acl):
            found = attempt(row, given)
            is_named = any(map(found.names, named))
            if found.result == admin.result and not is_named:
                fault = "nothing changes"
            elif acl in each_of(row.lists):
                fault = None if is_named or found.code == admin.code else "it fails"
            elif not is_named:
                fault = "it is not named"
            elif SCENES[row.usage].serves:
                fault = None  # It waits for the permission.
            elif acl in each_of(row.needs):
                fault = None if found.code else "it succeeds"
            else:
                # With a lesser ACL, it may see something on which it then fails.
                is_same = found.code == admin.code or len(given) == len(row.acls)
                fault = None if is_same else "the exit code changes"
            if fault:
                instead = "".join(f" but with {x}" for x in given if x not in row.acls)
                faults.append(f"without {acl}{instead}, {fault}: {found}")
    assert not faults, "\n".join(faults)


def has_dry_run(row: Row) -> bool:
    """Whether the command has a dry run, and that has no row of its own."""
    has_row = row.usage.removesuffix(" --dry-run") + " --dry-run" in SCENES
    return command_of(row).has("--dry-run") and not has_row


@pytest.mark.soak
@pytest.mark.parametrize(
    "row", [pytest.param(x, id=x.usage, marks=marks(x)) for x in ROWS if has_dry_run(x)]
)
def test_a_dry_run_needs_no_more(row, attempt):
    admin = attempt(row, row.acls, " --dry-run", as_user=False)
    assert attempt(row, row.acls, " --dry-run").result == admin.result
