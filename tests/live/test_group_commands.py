"""`quorate group` and `txn`, and `produce` and `consume` beside them, against real brokers.

Most commands run in the test's process, which is what they cost least in; those that have to be
there at the same time, or are interrupted, are processes.
"""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException, Producer, ShareConsumer

from cli.exits import ExitCode
from tests.kits.live.cluster import RECENT_MS, ROOT
from tests.kits.live.waiting import wait_for
from tests.live.group_commands import EACH, PARTITIONS, Here, here, lines

__all__ = ["here"]

pytestmark = [pytest.mark.live, pytest.mark.soak]

PATIENCE_S = 30.0


@contextmanager
def consuming(here: Here, group: str, topic: str, sink: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A member as a process of its own, what it prints in `sink`."""
    arguments = ["consume", topic, "--group", group, "-b", here.bootstrap]
    # A member hears of others when it sends a heartbeat.
    arguments += ["-X", "heartbeat.interval.ms=100"]
    with sink.open("wb") as out:
        process = subprocess.Popen(
            [sys.executable, "-m", "cli.main", *arguments],
            cwd=ROOT,
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=subprocess.DEVNULL,
        )
    try:
        yield process
    finally:
        process.kill()
        process.wait()


# --- records


@pytest.mark.guard
def test_json_records_come_back_as_they_were_sent(here: Here) -> None:
    here.succeeds("topic", "create", "odd", "-p", "2", "-r", "3")
    rows: list[dict[str, Any]] = [
        {"key": "k", "value": "täxt", "headers": [["a", "1"], ["a", "2"], ["none", None]]},
        {"key": {"base64": "/wA="}, "value": {"base64": "gIE="}, "headers": []},
        {"key": None, "value": "", "headers": [["bytes", {"base64": "/w=="}]]},
        {"key": "tombstone", "value": None, "headers": []},
    ]
    for number, row in enumerate(rows):
        row |= {"partition": number % 2, "timestamp_ms": RECENT_MS + number}
    sent = json.loads(
        here.succeeds("produce", "odd", "--input", "json", "-o", "json", stdin=lines(rows))
    )
    assert (sent["sent"], sent["acknowledged"], sent["failed"]) == (4, 4, 0)
    found = here.succeeds("consume", "odd", "--until-end", "-o", "json")
    read = sorted(map(json.loads, found.splitlines()), key=lambda row: row["timestamp_ms"])
    assert [{key: row[key] for key in rows[0]} for row in read] == rows
    assert [(row["topic"], row["offset"]) for row in read] == [("odd", n // 2) for n in range(4)]

    here.succeeds("topic", "create", "copy", "-p", "2", "-r", "3")
    here.succeeds("produce", "copy", "--input", "json", stdin=found.encode())
    again = here.succeeds("consume", "copy", "--until-end", "-o", "json")
    assert sorted(again.replace('"copy"', '"odd"').splitlines()) == sorted(found.splitlines())


def test_headers_keys_and_encodings_of_text_records(here: Here) -> None:
    here.succeeds("topic", "create", "texts", "-p", "1", "-r", "3")
    common = ("-H", "source=test", "-H", "source=again", "-K", ":", "--null", "-")
    here.succeeds("produce", "texts", *common, stdin=b"a:1\nno key\nb:-\r\n")
    encoded = ("--key-encoding", "hex", "--value-encoding", "base64", "-K", ":")
    here.succeeds("produce", "texts", *encoded, stdin=b"00ff:aGk=\n")
    shown = here.succeeds("consume", "texts", "-e", "--format", "%p %o %k=%s(%S) %h\\n")
    headers = "source=test,source=again"
    assert shown.splitlines()[:3] == [f"0 0 a=1(1) {headers}", f"0 1 =no key(6) {headers}",
                                      f"0 2 b=(0) {headers}"]  # fmt: skip
    hexed = here.succeeds("consume", "texts", "--offset", "3", "-c", "1", "--key-encoding", "hex",
                          "--format", "%k=%s\\n")  # fmt: skip
    assert hexed == "00ff=hi\n"


def test_records_before_a_line_that_is_none_are_sent_and_counted(here: Here) -> None:
    here.succeeds("topic", "create", "torn", "-p", "1", "-r", "3")
    stdin = lines([{"value": "1"}, {"value": "2"}]) + b'{"valeu": "3"}\n{"value": "4"}\n'
    result = here("produce", "torn", "--input", "json", "-o", "json", stdin=stdin)
    assert result.code == ExitCode.USAGE
    assert "line 3" in result.err
    assert "valeu" in result.err
    assert json.loads(result.out)["acknowledged"] == 2
    assert here.succeeds("consume", "torn", "-e").split() == ["1", "2"]


# --- groups


def test_a_group_from_its_first_record_to_its_end(here: Here) -> None:
    written = here.fill("group-orders")
    consume = ("consume", "group-orders", "--group", "billing")
    here.succeeds(*consume, "--count", "3", "--no-commit")
    assert here.offsets("billing") == {}
    some = here.succeeds(*consume, "--count", "7").split()
    assert here.groups()["billing"] == "Empty"
    about = here.group("billing")
    assert (about["state"], about["members"], about["failures"]) == ("Empty", [], [])
    assert sum(row["offset"] or 0 for row in about["offsets"]) == 7
    rest = here.succeeds(*consume, "--until-end").split()
    assert len(some + rest) == len(written), "nothing twice"
    assert {*some, *rest} == written
    assert here.group("billing")["lag"] == 0
    assert here.succeeds(*consume, "--until-end") == ""
    listed = here.succeeds("group", "list", "--state", "empty").splitlines()
    assert any(line.split() == ["billing", "Empty", "Classic", "0", "0", "s"] for line in listed)

    here.succeeds("group", "delete-offsets", "billing", "--topic", "group-orders:0")
    assert here.offsets("billing") == {1: EACH, 2: EACH}
    begins = here.succeeds(*consume, "--until-end").split()
    assert begins == [str(number) for number in range(0, PARTITIONS * EACH, PARTITIONS)]
    here.succeeds("group", "delete-offsets", "billing", "--topic", "group-orders")
    assert here.offsets("billing") == {}
    here.succeeds(*consume, "--count", "1")
    here.succeeds("group", "delete", "billing")
    assert "billing" not in here.groups()
    gone = here("group", "describe", "billing")
    assert (gone.code, "no such group: billing" in gone.err) == (ExitCode.FAILED, True)
    assert here("group", "delete", "billing").code == ExitCode.FAILED
    here.succeeds("group", "delete", "billing", "--if-exists")
    nothing = here("group", "delete-offsets", "billing", "--topic", "group-orders")
    assert nothing.code == ExitCode.FAILED
    assert "committed nothing" in nothing.err


@pytest.fixture
def moved(here: Here) -> Here:
    """The topic `moved`, of which group `mover` has read everything."""
    if "mover" not in here.groups():
        here.fill("moved")
        here.succeeds("consume", "moved", "--group", "mover", "--until-end")
    here.succeeds("group", "reset-offsets", "mover", "--topic", "moved", "--to-latest", "--execute")
    return here


def test_consumers_go_on_where_a_group_was_moved_to(moved: Here) -> None:
    moved.succeeds("group", "reset-offsets", "mover", "--all-topics", "--shift-by", "-2",
                   "--execute")  # fmt: skip
    read = moved.succeeds("consume", "moved", "--group", "mover", "-e", "--format", "%p:%o ")
    assert sorted(read.split()) == ["0:8", "0:9", "1:8", "1:9", "2:8", "2:9"]


def test_members_are_shown_and_protect_their_group(here: Here, tmp_path: Path) -> None:
    written = here.fill("live")

    def is_stable(members: int, lag: int) -> bool:
        answer = here("group", "describe", "team", "-o", "json")
        if answer.code != ExitCode.OK:
            return False  # it does not exist yet, or its coordinator still loads
        (about,) = json.loads(answer.out)
        stable = (about["state"], len(about["members"])) == ("Stable", members)
        return stable and about["lag"] == lag

    with consuming(here, "team", "live", tmp_path / "one") as one:
        wait_for(lambda: is_stable(1, 0), PATIENCE_S, "a member that has committed everything")
        with consuming(here, "team", "live", tmp_path / "two") as two:
            wait_for(lambda: is_stable(2, 0), PATIENCE_S, "two members")
            members = here.group("team")["members"]
            shares = [member["assignment"]["live"] for member in members]
            assert sorted(number for share in shares for number in share) == [0, 1, 2]
            assert "live:" in here.succeeds("group", "describe", "team", "--members")
            _is_protected(here)
            one.send_signal(signal.SIGINT)
            assert one.wait(PATIENCE_S) == ExitCode.INTERRUPTED
            wait_for(lambda: is_stable(1, 0), PATIENCE_S, "the other to have all partitions")
            two.send_signal(signal.SIGTERM)
            assert two.wait(PATIENCE_S) == ExitCode.TERMINATED, "as timeout(1) and systemd do it"
    assert here.groups()["team"] == "Empty"
    printed = [line for name in ("one", "two") for line in (tmp_path / name).read_text().split()]
    assert sorted(printed) == sorted(written), "each record once: all moves were in order"
    here.succeeds("group", "delete", "team")


def _is_protected(here: Here) -> None:
    reset = here("group", "reset-offsets", "team", "--topic", "live", "--to-earliest", "--execute")
    assert reset.code == ExitCode.FAILED
    assert "2 members" in reset.err
    deleted = here("group", "delete", "team", "-o", "json")
    assert deleted.code == ExitCode.FAILED
    assert "NON_EMPTY_GROUP" in json.loads(deleted.out)[0]["error"]
    offsets = here("group", "delete-offsets", "team", "--topic", "live:0", "-o", "json")
    assert offsets.code == ExitCode.FAILED
    assert json.loads(offsets.out)[0]["error"] == "GROUP_SUBSCRIBED_TO_TOPIC"
    assert here.offsets("team") == {0: EACH, 1: EACH, 2: EACH}


def test_share_groups_have_the_same_commands(here: Here) -> None:
    here.succeeds("queue", "create", "crew", "--partitions", "1")
    here.succeeds("produce", "crew", stdin=b"1\n2\n3\n")
    member = ShareConsumer(
        {"bootstrap.servers": here.bootstrap, "group.id": "crew", "log_level": 0}
        | {"share.acknowledgement.mode": "explicit"}
    )
    member.subscribe(["crew"])
    wait_for(lambda: member.poll(1.0), PATIENCE_S, "records")
    about = here.group("crew")
    assert (about["type"], about["state"], about["lag"]) == ("Share", "Stable", 3)
    assert about["members"][0]["assignment"] == {"crew": [0]}
    (row,) = about["offsets"]
    assert (row["offset"], row["end"], row["locked"], row["redelivered"]) == (0, 3, 3, 0)
    reset = ("group", "reset-offsets", "crew", "--all-topics", "--to-offset", "2", "--execute")
    assert "while it has no members" in here(*reset).err
    assert "NON_EMPTY_GROUP" in here("group", "delete", "crew").err
    member.close()
    wait_for(lambda: here.groups()["crew"] == "Empty", PATIENCE_S, "the member to leave")
    here.succeeds(*reset)
    assert (here.offsets("crew"), here.group("crew")["lag"]) == ({0: 2}, 1)
    here.succeeds("group", "delete-offsets", "crew", "--topic", "crew")
    assert here.offsets("crew") == {}
    here.succeeds("group", "delete", "crew")
    assert "crew" not in here.groups()


# --- transactions


def test_consumers_wait_for_a_transaction_until_it_is_aborted(here: Here) -> None:
    here.succeeds("topic", "create", "paid", "-p", "1", "-r", "3")
    producer = Producer(
        {"bootstrap.servers": here.bootstrap, "transactional.id": "till", "log_level": 0}
    )
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce("paid", b"lost")
    assert producer.flush(PATIENCE_S) == 0
    here.succeeds("produce", "paid", stdin=b"kept\n")
    cut_short = here("consume", "paid", "--until-end", "--timeout=5")
    assert (cut_short.code, cut_short.out) == (7, ""), cut_short.err
    (row,) = here.json("txn", "list", "--state", "ongoing")
    assert row["transactional_id"] == "till"
    (found,) = here.json("txn", "describe", "till")
    assert found["partitions"] == [{"topic": "paid", "partition": 0, "start_offset": 0}]
    here.succeeds("txn", "abort", "--id", "till", "--yes")
    assert here.succeeds("consume", "paid", "--until-end") == "kept\n"
    with pytest.raises(KafkaException, match="fenced"):
        producer.commit_transaction(PATIENCE_S)
