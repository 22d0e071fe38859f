"""All commands have one grammar."""

import re
from pathlib import Path

import click
import pytest

from cli.input.other_spellings import Spelling
from cli.main import COMMANDS, TASKS
from docs.generators.commands import reference
from tests.cli.commands import ALL

ROOT = Path(__file__).parents[2]
LISTED = {each.name: each for each in ALL if not each.definition.hidden}

VERBS = {"list", "describe", "create", "alter", "delete"}
OTHER_VERBS = {
    "the word of Kafka's tools or of rpk": """
        topic add-partitions, topic reassign, topic trim, group delete-offsets, group reset-offsets,
        txn abort, log dirs, log dump, storage format, broker decommission, cluster health,
        cluster quorum, cluster upgrade, debug bundle, profile use, config lint""",
    "the word of Confluent's registry": """
        schema get, schema register, schema register-tree, schema compatibility""",
    "it sets a value, new or not": """
        config set, config unset, quota set, user passwd, broker loggers""",
    "a member joins or leaves, and is neither created nor deleted": """
        broker remove, broker replace, cluster voters add, cluster voters remove""",
    "it runs until it is stopped": """
        broker start, container start, registry serve, queue work, mirror run""",
    "it judges, and the exit code is the result": """
        cluster status, broker can-stop, security check, schema check, schema check-topic,
        container ready, container can-stop, backup verify, mirror status""",
    "it is a step of a procedure, and not the change of one thing": """
        topic compact, topic restore, topic resume, broker drain, broker re-replicate,
        cluster balance, cluster recover, cluster take-over, cluster operations cancel,
        container bootstrap, container apply, backup prune, backup restore, mirror promote""",
    "it prints one value for a script": "container rack",
    "it handles messages, and not the queue": "queue send, queue dead-letters",
    "it handles records, and not the delay topic": "delay cancel, delay retry, delay drop",
    "it prints something to keep, and asks no server": """
        storage random-id, monitoring dashboard, monitoring rules""",
}
"""Why a command has none of the usual verbs. A new one needs a reason here."""
OWN_VERBS = ("meta", "jepsen")
"""Command groups with the verbs of etcdctl and of Jepsen."""

DELETES_OR_MOVES = re.compile(
    r"delete.*|del|remove|unset|revoke.*|trim|prune|purge|compact|abort|reset-.*|resume"
    r"|reassign|balance|decommission|drain|re-replicate|replace|update|move|recover|promote|dead-letters"
    r"|drop|cancel"
)
INSTEAD = {
    "--dry-run": ("--validate-only", "--preview", "--check-only", "--simulate", "--no-act"),
    "--data-dir": ("--data", "--directory", "--dir", "--log-dir", "--data-directory"),
}


def flags(command: click.Command) -> set[str]:
    """Those that the help shows."""
    options = [x for x in command.params if isinstance(x, click.Option) and not x.hidden]
    return {flag for each in options for flag in (*each.opts, *each.secondary_opts)}


def test_a_verb_is_one_of_five_or_has_a_reason():
    excused = {name.strip() for names in OTHER_VERBS.values() for name in names.split(",")}
    unusual = {
        name
        for name in LISTED
        if " " in name and name.split()[0] not in OWN_VERBS and name.split()[-1] not in VERBS
    }
    assert unusual == excused


def test_whatever_deletes_or_moves_has_a_dry_run():
    found = [name for name in LISTED if DELETES_OR_MOVES.fullmatch(name.split()[-1])]
    assert "topic delete" in found
    assert [name for name in found if "--dry-run" not in flags(LISTED[name].definition)] == []


@pytest.mark.parametrize("usual", INSTEAD)
def test_an_option_has_one_name(usual):
    assert [x for x in LISTED if flags(LISTED[x].definition) & set(INSTEAD[usual])] == []


def test_the_overview_has_each_command_under_one_task(quorate):
    shown = [name for names in TASKS.values() for name in names]
    assert sorted(shown) == sorted(COMMANDS)
    assert re.search(r"\nSecurity:\n  user .*\n  acl ", quorate("--help").out)


def test_another_spelling_gives_its_value_to_the_listed_option():
    page, seen = reference(full=True), 0
    for command in ALL:
        params = command.definition.params
        for other in (each for each in params if isinstance(each, Spelling)):
            (now,) = [x for x in params if x.name == other.name and x is not other]
            assert (other.is_flag, other.multiple) == (now.is_flag, now.multiple)
            assert not any(f"  {flag} " in page for flag in other.opts)
            seen += 1
    assert seen


@pytest.mark.parametrize("flag", ["--unsafe-no-authentication", "--read-only"])
def test_only_its_flag_allows_serving_without_authentication(flag):
    console = LISTED["console"].definition
    with console.make_context("console", [flag]) as context:
        assert context.params["unsafe_no_authentication"] == ("unsafe" in flag)
