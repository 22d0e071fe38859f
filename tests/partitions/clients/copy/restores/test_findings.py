"""The rules of a restore that need no cluster: what it compares and prints."""

import json
from functools import partial
from string import Formatter

import click
import msgspec
import pytest
from msgspec.structs import replace

from cli.commands.backup.restore import _show, restore
from cli.input.connection_options import same_cluster_options
from partitions.clients.copy.backup import changes
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.restore_result import RestoredTopic, RestoreResult
from partitions.clients.copy.findings import FindingKind, command, difference, notice, report_lines
from partitions.clients.copy.model import (
    AclBinding,
    ClusterDescription,
    CopiedGroup,
    CopiedOffset,
    CopiedUser,
    CopySubject,
    OffsetSpan,
    Quota,
    SourceTopic,
)

SPAN = OffsetSpan(0, 10)
TOPIC = SourceTopic(
    id="a" * 32,
    name="t",
    replication_factor=1,
    settings={"retention.ms": "5"},
    inherited={"segment.ms": "5"},
    partitions=[SPAN, SPAN],
)
OFFSET = CopiedOffset(TOPIC.id, 0, 5)
GROUP = CopiedGroup("g", offsets=[OFFSET])
ACL = AclBinding(2, "t", 3, "User:ann", "*", 3, 3)
USER = CopiedUser("ann", 1, 4096, b"salt", b"stored", b"server")
QUOTA = Quota((("user", "ann"),), "producer_byte_rate", 1.0)
BEFORE = ClusterDescription(
    cluster_id="c",
    taken_ms=0,
    topics=[TOPIC],
    groups=[GROUP],
    acls=[ACL],
    quotas=[QUOTA],
    users=[USER],
)


def compared(after, before=BEFORE):
    topics, groups = {TOPIC.id: TOPIC}, {each.name: each for each in before.groups}
    found = [
        *changes.of_topics(before, after, topics, (), ()),
        *changes.of_offsets(before, after, topics, groups),
        *changes.of_group_settings(before, after, groups),
        *changes.of_cluster(before, after),
    ]
    return changes.between(before, after, found)


# --- nothing escapes the comparison

CHANGED = {
    ClusterDescription: {"settings": {"log.retention.ms": "1"}}
    | dict.fromkeys(["topics", "groups", "acls", "quotas", "users"], ()),
    SourceTopic: {
        "id": "b" * 32,
        "name": "u",
        "replication_factor": 3,
        "settings": {},
        "inherited": {"segment.ms": "6"},
        "partitions": [SPAN] * 3,
    },
    CopiedGroup: {"name": "h", "is_share": True, "offsets": [], "settings": {"a": "b"}},
    CopiedOffset: {"topic_id": "b" * 32, "partition": 1, "offset": 4},
    AclBinding: dict.fromkeys(["resource_type", "pattern_type", "operation", "permission"], 4)
    | dict.fromkeys(["resource_name", "principal", "host"], "other"),
    Quota: {"entity": (("user", None),), "name": "other", "value": 2.0},
    CopiedUser: {"user": "bob", "mechanism": 2, "iterations": 5000}
    | dict.fromkeys(["salt", "stored_key", "server_key"], b"other"),
}
"""Another value for each field that is compared."""
BOOKKEEPING = "it describes the backup, and not the source"
NOT_COMPARED = {
    RecoveryPoint: {
        "description": "its fields are listed by themselves",
        "files": "the users are decrypted and compared as those of the description; the key-value "
        "store changes all the time, so a notice always says of which time its keys and users are",
        "copies": "`holdings` follows them through all points",
        "faults": "the plan reports those that cost records",
        "deleted": "it repeats what earlier points have; the plan names left-out topics from it",
        "setbacks": "they are losses before the newest point, which `Accidents` reports",
        "cut": "it advances with the records; the plan selects transactions by it",
        "has_transactions": "it only says whether the plan must look for them",
        "version": BOOKKEEPING,
        "audited": BOOKKEEPING,
        "lacks_store": BOOKKEEPING,
    },
    ClusterDescription: {
        "cluster_id": "a backup refuses a second cluster",
        "taken_ms": "every finding names both",
        "registry": "its topic is compared, and the schemas of both points are replayed",
        "left_out": "the plan reports those of both points, and compares the nearest other points",
        "unreadable": "the plan compares the next point that has read the topic, or says so",
        "unnamed": "it is stored empty",
        "omitted": "those of the restored point are reported, and the other's cost nothing",
        "denied": "it is a part of `omitted`",
        "missing_groups": "a message about them is a part of `denied`",
        "is_doubted": "a message about it is a part of `denied`",
        "has_authorizer": "a restore checks the target against both points",
        "has_logins": "a restore checks the target against both points",
        "unauthorized": "it repeats a part of `omitted`",
        "unseen": "it says what cannot be compared",
    },
    SourceTopic: {
        "watermarks": "they advance with the records",
        "held_back": "they advance with the records; the plan names what they leave missing",
        "delay_states": "they advance; a restore between two points warns of repeated deliveries",
        "is_bound": "the earlier one is restored; the deletion of the target is reported",
    },
    CopiedGroup: {
        "queue_topics": "the earlier ones are restored, and those of new topics",
        "starts": "the earlier ones are restored, and those of new or empty partitions",
    },
    CopiedOffset: {"metadata": "it belongs to the offset", "done": "it advances with the offset"},
    OffsetSpan: {"start": "it advances by retention", "end": "the time decides the restored end"},
}
PLACES = {
    SourceTopic: lambda **own: replace(BEFORE, topics=[replace(TOPIC, **own)]),
    CopiedGroup: lambda **own: replace(BEFORE, groups=[replace(GROUP, **own)]),
    CopiedOffset: lambda **own: PLACES[CopiedGroup](offsets=[replace(OFFSET, **own)]),
    AclBinding: lambda **own: replace(BEFORE, acls=[replace(ACL, **own)]),
    Quota: lambda **own: replace(BEFORE, quotas=[replace(QUOTA, **own)]),
    CopiedUser: lambda **own: replace(BEFORE, users=[replace(USER, **own)]),
    ClusterDescription: lambda **own: replace(BEFORE, **own),
}


def structs_in(info):
    """Yield the structs that a type has, also in lists, mappings and unions."""
    if isinstance(info, msgspec.inspect.StructType):
        yield info.cls
    for name in ("item_type", "value_type"):
        yield from structs_in(getattr(info, name)) if hasattr(info, name) else ()
    for each in getattr(info, "types", ()):
        yield from structs_in(each)


def test_each_part_of_a_recovery_point_is_compared_or_has_a_reason():
    assert compared(BEFORE) == []
    waiting = [RecoveryPoint]
    while waiting:
        struct = waiting.pop()
        values, reasons = CHANGED.get(struct, {}), NOT_COMPARED.get(struct, {})
        fields = msgspec.inspect.type_info(struct).fields
        assert sorted([*values, *reasons]) == sorted(each.name for each in fields), struct
        for name, value in values.items():
            assert compared(PLACES[struct](**{name: value})), f"{struct.__name__}.{name} escapes"
        for each in fields:
            if each.name in values or each.name == "description":
                waiting += structs_in(each.type)


@pytest.mark.parametrize(
    ("later", "kind"),
    [
        ({"acls": []}, FindingKind.ACL_REVOKED),
        ({"acls": [ACL, replace(ACL, permission=2)]}, FindingKind.ACL_REVOKED),
        ({"acls": [ACL, replace(ACL, operation=4)]}, FindingKind.ENTRY_CHANGED),
        ({"users": []}, FindingKind.USER_REVOKED),
        ({"users": [replace(USER, salt=b"new")]}, FindingKind.USER_REVOKED),
        ({"acls": [], "users": [], "unseen": [CopySubject.ACL, CopySubject.USER]}, None),
    ],
)
def test_access_that_may_be_gone_is_a_notice(later, kind):
    found = compared(replace(BEFORE, **later))
    assert [(each.kind, each.is_difference) for each in found] == [(kind, False)] * bool(kind)
    assert all("ann" in each.subject for each in found)


RESET = "quorate group reset-offsets g --topic t:{} --to-earliest --execute"
EARLIEST = "quorate config set share.auto.offset.reset=earliest --group g"
BOTH = [OFFSET, replace(OFFSET, partition=1)]
FROM_END = replace(GROUP, is_share=True, settings={"share.auto.offset.reset": "latest"})


def test_a_new_share_group_skips_nothing_by_default():
    later = replace(BEFORE, groups=[replace(GROUP, is_share=True)])
    assert not compared(later, replace(BEFORE, groups=[]))


@pytest.mark.parametrize(
    ("earlier", "later", "is_difference", "cures"),
    [
        ({"groups": []}, GROUP, False, [RESET.format(0)]),
        ({"groups": [], "left_out": ["t"]}, GROUP, True, [RESET.format(0)]),
        ({"groups": [], "denied": ["groups"]}, GROUP, True, [RESET.format(0)]),
        ({"groups": [replace(FROM_END, offsets=[])]}, FROM_END, True, [EARLIEST]),
        ({}, replace(GROUP, offsets=BOTH), True, [RESET.format(1)]),
        ({}, replace(GROUP, is_share=True), True, ["quorate group delete g", EARLIEST]),
        (
            {"groups": [replace(GROUP, offsets=BOTH)]},
            replace(GROUP, offsets=[OFFSET, CopiedOffset(TOPIC.id, 1, 2)]),
            True,
            [RESET.format(1)],
        ),
    ],
)
def test_only_a_new_consumer_group_is_a_notice(earlier, later, is_difference, cures):
    (found,) = compared(replace(BEFORE, groups=[later]), replace(BEFORE, **earlier))
    assert found.is_difference == is_difference
    assert str(found).split("`")[1::2] == cures


# --- text

TIMES = {"earlier": "EARLIER", "later": "LATER"}


def started(report, name):
    cure = command("group reset-offsets", name, "--execute")
    return report(FindingKind.GROUP_STARTED, name, cure, topics="t", **TIMES)


def test_the_most_serious_difference_comes_last_and_only_equal_findings_share_a_line():
    lost = difference(FindingKind.GAP, "t", partition=0, offsets="offset 3")
    found = [started(notice, "n"), started(difference, "d"), lost]
    assert report_lines([*reversed(found), *found]) == [
        f"quorate: {found[0]}",
        f"quorate: differs: {found[1]}",
        "quorate: differs: t-0: the backup does not have offset 3",
    ]


def test_an_advised_command_can_be_pasted():
    text = " ".join(report_lines([started(difference, name) for name in ("a b", "-c", "{d}")]))
    assert text.split("`")[1::2] == [
        "quorate group reset-offsets 'a b' --execute",
        "quorate group reset-offsets --execute -- -c",
        "quorate group reset-offsets '{d}' --execute",
    ]


def test_an_advised_command_goes_to_the_cluster_of_the_restore():
    cures = (command("group delete", "g"), command("group delete", "-g"), ("--all-records",))
    finding = notice(FindingKind.GONE, "t", *cures).for_cluster(("--profile", "drill"))
    assert [" ".join(each) for each in finding.cures] == [
        "quorate group delete g --profile drill",
        "quorate group delete --profile drill -- -g",
        "--all-records",
    ]


def test_an_advised_command_has_what_the_environment_chose(monkeypatch):
    monkeypatch.setenv("QUORATE_PROFILE", "drill")
    monkeypatch.setenv("QUORATE_CLIENT_CONFIG", "admin.properties")
    options = same_cluster_options(click.Context(restore), "new:9092")
    assert " ".join(options) == (
        "--bootstrap new:9092 --profile drill --client-config admin.properties"
    )


def test_every_finding_is_printed_with_its_whole_commands():
    findings = []
    for kind in FindingKind:
        names = {name for _, name, _, _ in Formatter().parse(kind.value) if name}
        for number in range(20):
            facts = dict.fromkeys(names - {"subject", "cures", "0", "1"}, f"value {number}")
            cures = ("--topic", f"{number:0500}"), ("--time", "2")
            findings += [each(kind, f"s{number}", *cures, **facts) for each in (notice, difference)]
    assert json.loads(json.dumps(findings[0].to_json()))["kind"] == "fault"
    assert {*report_lines(findings)} == {
        f"quorate: differs: {each}" if each.is_difference else f"quorate: {each}"
        for each in findings
    }


def test_every_topic_and_group_is_printed(capsys):
    groups = [f"g{number:02}" for number in range(99)]
    counts = dict.fromkeys(["partitions", "replication_factor", "offsets", "bytes"], 1)
    topic = partial(RestoredTopic, source="old", source_id="", ranges=[], groups=groups, **counts)
    topics = [topic(topic=f"new{number}") for number in range(50)]
    others = dict.fromkeys(RestoreResult.__struct_fields__, 1)
    _show(RestoreResult(**others | {"topics": topics, "groups": groups}))
    printed = capsys.readouterr().out
    assert all(each.topic in printed for each in topics) and ", ".join(groups) in printed


def test_a_change_is_named_with_all_its_values():
    settings = {f"key{number}": "1" for number in range(20)}
    after = replace(BEFORE, settings=settings, quotas=[replace(QUOTA, value=2.0)])
    of_settings, of_quota = map(str, compared(after))
    assert all(f"{key} from the default to 1" in of_settings for key in settings)
    assert "was changed (1.0 to 2.0) between" in of_quota
