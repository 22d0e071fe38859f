"""A refusal names a next step, and that step works."""

import click
import pytest

from cli.exits import ExitCode
from cli.input import pointers
from cli.main import cli
from metadata.cluster.decisions import stops
from tests.cli.pending_operations import level, scene, slow_down_copies
from tests.kits.broker.storage import batch

__all__ = ["level", "scene"]


def resolved(words):
    """The command that these words begin with, and the other words."""
    command, words = cli, list(words)
    while isinstance(command, click.Group) and words and not words[0].startswith("-"):
        command = command.get_command(click.Context(command), words.pop(0))
    return command, words


def flags_of(command):
    return {"--help"} | {flag for each in command.params for flag in each.opts}


def test_pointers_lead_from_what_we_lack_to_what_we_have():
    for theirs, ours in pointers.HABITS.items():
        *name, last = theirs.split()
        if last.startswith("-"):
            flags = flags_of(resolved(name or ["topic", "list"])[0])
            assert last not in flags, theirs
        else:
            assert resolved(theirs.split())[0] is None, theirs
        if isinstance(ours, pointers.Accepted):
            continue
        if ours.strip("`").startswith("quorate "):
            command, rest = resolved(ours.strip("`").split()[1:])
            flags = flags_of(command)
        else:
            rest = ours.split("`")[0].split()
        assert {word.rstrip(",") for word in rest if word.startswith("-")} <= flags, theirs


def test_a_habit_with_one_meaning_works(quorate, simulated):
    assert quorate("topic", "create", "ls", "help").code == 0
    for theirs, ours in {
        "version": "--version",
        "help": "--help",
        "topic help create": "topic create --help",
        "help topic consume": "consume --help",
        "help topic delete -- ls": "topic delete --help",
        "help meta lock name false": "meta lock --help",
        "cluster operations ls": "cluster operations list",
        "topic ls ls -o json": "topic list l? -o json",
    }.items():
        result = quorate(*theirs.split())
        assert result.code == 0 and result == quorate(*ours.split()), theirs
    assert '"ls"' in result.out
    assert " -n" not in quorate("consume", "--help").out


@pytest.mark.guard
def test_records_are_sent_and_read_with_the_options_of_rpk_and_kcat(quorate, mock):
    mock.create("habits")
    to = "-b", mock.bootstrap, "-t", "habits"
    sent = quorate("topic", "produce", *to, "-zgzip", "-k", "-t", stdin=b"a\nb\n")
    assert sent.code == 0, sent.err
    read = quorate("topic", "consume", *to, "--from-beginning", "-n", "1", "-f", "%k %s")
    assert read.out.strip() == "-t a"


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("topic purge orders", "`quorate topic trim TOPIC --everything`"),
        ("topic --bootstrap-server a:1 --create --topic t", "`quorate topic create TOPIC`"),
        ("topic alter orders --partitions 3", "topic add-partitions TOPIC --total N"),
        ("config get retention.ms", "Use `quorate config describe SETTING`.\n"),
        ("profile set prod", "Use `quorate profile alter NAME`.\n"),
        ("help topik", "Did you mean 'topic'?"),
        ("topic list --brokers a:1", "Use --bootstrap.\n"),
        ("--brokers a:1 topic list", "Put --bootstrap after the whole command."),
        ("topic list --bootstrap-serverz a:1", "'--bootstrap-server'"),
        ("consume orders -J", "Use --output json."),
        ("consume orders -o start", "use --offset"),
        ("consume orders --format %v", "the value is %s"),
        ("consume orders --group billing --format json", "use --output json"),
        ("consume orders --group billing -f jsonl", "use --output json"),
        ("consume orders --group billing -f NDJSON", "use --output json"),
        ("topic list -X brokers=a:1", "Did you mean bootstrap.servers?"),
        ("topic list -X user=alice", "sasl.username"),
    ],
)
def test_the_words_of_rpk_get_a_pointer(quorate, simulated, words, advice):
    result = quorate(*words.split())
    assert (result.code, result.out) == (ExitCode.USAGE, "") and advice in result.err
    assert "--broker-list" not in result.err and "--bootstrap-servers" not in result.err


def test_a_mistaken_name_gets_the_topic_that_was_meant(quorate, simulated):
    assert quorate("topic", "create", "greetings").code == 0
    for words in ("topic describe", "topic delete", "queue send"):
        assert "did you mean greetings?" in quorate(*words.split(), "greetngs").err
        assert "`quorate topic list 'greet*'`" in quorate(*words.split(), "greet*").err
    assert "did you mean" not in quorate("topic", "describe", "orders").err


def test_cancelling_passes_over_the_partitions_that_do_not_move(scene):
    scene.ask("topic add-partitions t --total 2")
    slow_down_copies(scene)
    scene.cluster.run(scene.client.reassign("t", 0, [1, 2, 4]))
    scene.ask("topic reassign t --cancel")
    assert scene.nodes() == {1, 2, 3}
    assert "none of these partitions is moving" in scene.ask("topic reassign t --cancel").err


@pytest.mark.parametrize("was_reassigned", [False, True])
def test_a_lost_machine_with_an_only_replica_can_be_removed(scene, was_reassigned):
    scene.create("single", "4")
    scene.lose(4)
    if was_reassigned:
        scene.ask("topic reassign single --brokers 5 --wait 1", 4)
    for words, code in [
        ("broker decommission 4 --wait 1", 4),
        ("broker remove 4", 1),
        ("broker re-replicate 4 --recreate-lost", 1),
    ]:
        last = scene.ask(words, code).err.splitlines()[-1]
        assert "only replica of single-0" in last and "node.id=4 on a new directory" in last
        assert last.index("quorate topic restore") < last.index("quorate topic delete")
    cancel = "topic reassign single --partition 0 --cancel --wait 0"
    assert (cancel in last) is was_reassigned
    if was_reassigned:
        scene.ask(cancel, 4)
    broker = scene.brokers[4]
    broker.lose_disk()
    broker.format([scene.brokers[node] for node in (1, 2, 3)])
    broker.start()
    scene.cluster.run(scene.cluster.all_alive())
    scene.ask("broker re-replicate 4 --recreate-lost --wait 30")
    scene.ask("broker decommission 4 --wait 30")
    scene.lose(4)
    scene.ask("broker remove 4")
    assert scene.cluster.run(scene.client.produce("single", 0, batch(-1, -1))) == 0


def test_a_reservation_for_stopping_is_listed(scene):
    controller = scene.cluster.controller().broker.control.reconciler._controller
    controller.pending_operations.decide(
        lambda image: stops.reserve_stop(image, [2], 0), print, print
    )
    scene.wait(1)
    assert [(row["kind"], row["broker"]) for row in scene.listed()] == [("stop", 2)]
    assert "ends when it has restarted" in scene.ask("cluster operations cancel 2", 1).err
