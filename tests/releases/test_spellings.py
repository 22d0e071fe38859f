"""A rename changes no name that is also data, and takes no code out of its protection."""

import re

import msgspec
import pytest

from tests.releases import protection, spellings
from tests.releases.spellings import lost, of_source, of_structs

ADVICE = """
Earlier releases, stored data or users' programs rely on these spellings. Rename the identifier, and
keep the spelling: with `msgspec.field(name="former")`, or as a string where it is written or read.
If a key has become the field of a class that is printed, add a line `fields CLASS: FIELD, ...`.
If one was never stored, sent or printed, put a `?` before it in tests/releases/spellings.txt."""

SENTENCES = ("before they were copied",)
"""Earlier releases look for it in a copy's stored state."""


def test_no_pinned_spelling_is_gone() -> None:
    record = spellings.read()
    assert {kind for kind, _ in record} == spellings.KINDS.keys()
    gone = lost(record, spellings.walk())
    assert not gone, "\n".join(["", *gone, ADVICE])


def test_the_sentences_that_a_release_parses_are_constants() -> None:
    source = "\n".join(text for _, text in spellings.sources())
    constants = re.findall(r'^\w+(?:: Final)? = " ?(.+)"$', source, re.MULTILINE)
    assert [each for each in SENTENCES if each not in constants] == []


def test_code_that_was_protected_still_is() -> None:
    names = protection.read()
    assert names
    left = protection.left(names)
    advice = "Give its module to `Boundary.protect`, or take it out of protected.txt."
    assert not left, "\n".join(["", *left, advice])


JOURNAL = """
FILE = "journal"
class Row(NamedTuple):
    topic: str
    partition: int
    room: str
class Kind(Enum):
    EMPTY = 1
    REFILL = 2
def start(reactor, rpc, directory):
    Duty(reactor, "waiting rooms", print)
    rpc.serve("list_wishes", None, print)
    log.info("lane closed", peer=2)
    return {"rules": directory / "old-copy"}
"""
ROUTES = 'KEYS = ("room", "rules")'


@pytest.mark.parametrize("module", ["a.journal", "b.journal", "a.diary", "b.diary"])
@pytest.mark.parametrize(
    ("old", "new", "gone"),
    [
        ("FILE", "NAME", []),
        ("Duty", "PeriodicTask", []),
        ("Row", "JournalRow", []),
        ("    room: str", '    delay: str\nPRINTED = {"room": "delay"}', []),
        ('"journal"', '"diary"', ["journal"]),
        ("room:", "delay:", ["room"]),
        ("REFILL", "COPY", ["REFILL"]),
        ("waiting rooms", "delay topics", ["waiting rooms"]),
        ("list_wishes", "list_operations", ["list_wishes"]),
        ("peer=", "node=", ["lane closed peer="]),
        ('"rules"', '"acls"', ["rules"]),
        ("old-copy", "stale", ["old-copy"]),
    ],
)
def test_a_spelling_is_followed_to_another_module_and_missed(module, old, new, gone) -> None:
    others = of_source("a.routes", ROUTES)
    now = of_source(module, JOURNAL.replace(old, new)) | others
    said = lost(of_source("a.journal", JOURNAL) | others, now)
    assert [each.split("'")[1] for each in said] == gone


def test_a_key_may_become_a_field_only_if_that_is_pinned() -> None:
    record = of_source("a", 'KEYS = {"node": 1, "lane": 2}')
    now = of_source("a", 'KEYS = {"node": 1}\nclass Hello(NamedTuple):\n    lane: int')
    assert len(lost(record, now)) == 1
    assert lost(record | {("fields", "a.Hello"): {"lane"}}, now) == []


def test_a_field_of_a_struct_may_be_renamed_if_it_keeps_its_encoded_name() -> None:
    def struct(name, field, **options):
        made = msgspec.defstruct(name, ["topics", field], module="a", **options)
        return of_structs("a", [made])

    record = struct("Survey", "rules")
    assert lost(record, struct("Description", "acls", rename={"acls": "rules"})) == []
    assert lost(record, struct("Description", "acls")) == [
        "'rules' is gone from a.Survey: it is an encoded field"
    ]


def test_a_class_that_leaves_a_protected_module_is_noticed() -> None:
    guard = ("a.guard", 'boundary.protect("a.log")')
    assert protection.left(["Log"], [guard, ("a.log.moved", "class Log: ...")]) == []
    assert protection.left(["Log"], [guard, ("a.logs", "class Log: ...")]) == [
        "Log was protected, and is now in a.logs"
    ]
