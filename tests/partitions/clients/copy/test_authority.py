"""A mirror changes only what it made, and nothing that reaches a promoted topic."""

from unittest.mock import patch

import pytest

from metadata.cluster.acls import AclOperation
from partitions.clients.copy import entries
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.state import StateWriter
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.in_use import InUse
from partitions.clients.copy.mirror import groups, promoted
from partitions.clients.copy.mirror.following import Mirror, MirrorTarget, NothingToMirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import status
from partitions.clients.copy.mirror.topic_settings import TopicSettings
from partitions.clients.copy.model import (
    JOURNAL,
    AclBinding,
    CopiedUser,
    CopySubject,
    Quota,
    TopicSelection,
)
from partitions.clients.kafka import CONTROLLER, ClientError, configs, offsets, topics
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.groups import descriptions, progress, resets
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.clients.copies import committed, mutate, show
from tests.partitions.clients.copy.pair import PLACE, everything
from tests.partitions.clients.copy.standby import SECURE, Standby

TOPIC, GROUP, LITERAL, PREFIXED, DENY, ALLOW = 2, 3, 3, 4, 2, 3
DAY, WEEK, MONTH = (str(days * 86_400_000) for days in (1, 7, 30))
DEFAULT = "log.retention.ms"


class Move(Standby):
    """Besides `t`, the topic `u` is mirrored. `app` has a password, and an ACL for each topic."""

    def __init__(self, settings=SECURE):
        super().__init__(settings)
        self.run(self.topic("u"))
        self.add_user(self.old, "app", b"1")
        for name in ("t", "u"):
            self.allow(self.old, name)
        self.set_default(self.old, MONTH)
        self.cycle()

    def set_default(self, client, value):
        self.run(configs.alter(client, ConfigOwnerType.BROKER, {"": {DEFAULT: value}}))

    def default(self):
        return self.run(describing.cluster_settings(self.new)).get(DEFAULT)

    def set(self, client, value, key="retention.ms"):
        self.run(configs.alter(client, ConfigOwnerType.TOPIC, {"t": {key: value}}))

    def setting(self, name="t", key="retention.ms"):
        return self.run(configs.describe(self.new, ConfigOwnerType.TOPIC, [name]))[name][key].value

    def notices(self):
        return self.run(status(self.new, self.old, everything)).comparison.notices

    def clear_out(self):
        self.run(topics.delete(self.old, "t"))
        self.drop_user("app")
        self.run(show(self, self.old))
        self.set_default(self.old, DAY)

    def state(self):
        return self.passwords(), self.allowed(), self.default()


def acl(name, kind=TOPIC, pattern=LITERAL, principal="User:other", permission=ALLOW):
    return entries.of_acls(
        [AclBinding(kind, name, pattern, principal, "*", AclOperation.READ, permission)]
    )


def user(name, mechanism=1):
    return entries.of_users([CopiedUser(name, mechanism, 4096, b"", b"", b"")])


def quota(name, kind="user"):
    return entries.of_quotas([Quota(((kind, name),), "producer_byte_rate", 1.0)])


def group_setting(name):
    return entries.of_settings({name: {"share.delivery.count.limit": "3"}})


@pytest.mark.parametrize(
    "subject, thing, is_added, is_removed",
    [
        (CopySubject.ACL, acl("orders"), False, False),
        (CopySubject.ACL, acl("*"), False, False),
        (CopySubject.ACL, acl("ord", pattern=PREFIXED), False, False),
        (CopySubject.ACL, acl("ord"), True, True),
        (CopySubject.ACL, acl("orders-2", pattern=PREFIXED), True, True),
        (CopySubject.ACL, acl("clicks", principal="User:shop"), True, True),
        (CopySubject.ACL, acl("orders", GROUP), True, True),
        (CopySubject.ACL, acl("g", GROUP, principal="User:shop"), True, False),
        (CopySubject.ACL, acl("g", GROUP, principal="User:*", permission=DENY), False, False),
        (CopySubject.ACL, acl("g", GROUP, principal="Group:x", permission=DENY), False, False),
        (CopySubject.ACL, acl("g", GROUP, principal="Group:x"), True, False),
        (CopySubject.USER, user("other"), True, False),
        (CopySubject.USER, user("shop"), False, False),
        (CopySubject.QUOTA, quota("other"), True, False),
        (CopySubject.QUOTA, quota("shop"), False, False),
        (CopySubject.QUOTA, quota(None), False, False),
        (CopySubject.QUOTA, quota("till", "client-id"), False, False),
        (CopySubject.QUOTA, quota("192.0.2.1", "ip"), False, False),
        (CopySubject.SETTING, entries.of_settings({"": {DEFAULT: DAY}}), False, False),
        (CopySubject.GROUP_SETTING, group_setting("packers"), False, False),
        (CopySubject.GROUP_SETTING, group_setting("counters"), True, True),
        (CopySubject.GROUP_SETTING, group_setting("idle"), True, False),
    ],
    ids=lambda each: next(iter(each.values())).name if isinstance(each, dict) else "",
)
def test_what_may_change_beside_a_promoted_topic(subject, thing, is_added, is_removed):
    acls = [each.thing for each in acl("orders", principal="User:shop").values()]
    readers = {"packers": ["clicks", "orders"], "counters": ["clicks"]}
    made = {key: [each.value] for key, each in thing.items()}
    for names, expected in (["audit", "orders"], (is_added, is_removed)), ([], (True, True)):
        in_use = InUse(names, acls=acls, groups=readers)
        kept = in_use.kept(subject, thing, {}, {}), in_use.kept(subject, {}, thing, made)
        assert (not kept[0], not kept[1]) == expected


@pytest.mark.parametrize(
    "topic, permission, is_kept",
    [("orders", ALLOW, True), ("orders", DENY, False), ("clicks", ALLOW, False)],
)
@pytest.mark.parametrize("principal", ["User:*", "Group:shops"])
def test_no_user_is_added_whom_an_acl_for_everybody_admits(topic, permission, is_kept, principal):
    (entry,) = acl(topic, principal=principal, permission=permission).values()
    in_use = InUse(["orders"], acls=[entry.thing])
    for subject, thing in (CopySubject.USER, user("new")), (CopySubject.QUOTA, quota("new")):
        assert bool(in_use.kept(subject, thing, {}, {})) == is_kept


def test_no_user_is_denied_anything_who_may_be_in_the_group_of_a_promoted_topic():
    (entry,) = acl("orders", principal="Group:shops").values()
    denial = acl("g", GROUP, principal="User:new", permission=DENY)
    assert InUse(["orders"], acls=[entry.thing]).kept(CopySubject.ACL, denial, {}, {})


def test_a_user_beside_a_promoted_topic_gets_no_second_password_and_stays_deleted():
    in_use, ((key, entry),) = InUse(["orders"]), user("app").items()
    assert in_use.kept(CopySubject.USER, user("app") | user("app", 2), user("app"), {})
    assert in_use.kept(CopySubject.USER, user("app"), {}, {key: [entry.value]})
    assert not in_use.kept(CopySubject.USER, user("app"), {}, {key: [entry.value] * 2})


def test_clearing_out_the_source_spares_a_promoted_topic_until_that_is_deleted():
    move = Move()
    assert move.promote(wanted=TopicSelection(["t"])).is_open
    move.clear_out()
    move.add_user(move.old, "new", b"1")
    move.allow(move.old, "*")
    move.cycle()
    assert move.state() == ([("app", b"1"), ("new", b"1")], ["t"], MONTH)
    assert (move.setting("t"), move.setting("u"), move.offset()) == (MONTH, DAY, 2)
    assert move.differences() == []
    # The deleted user keeps its password for `t`, and could read `u` with it.
    done = move.run(Promotion(*move.clients(), everything, allows_unprotected=True).run(0))
    assert (done.is_open, done.obstacles) == (True, [])
    assert len([text for text in done.notices if text.endswith("topic t is promoted")]) == 4
    for name in ("t", "u"):
        move.run(topics.delete(move.new, name))
    move.cycle()
    assert move.state() == ([("new", b"1")], ["*"], DAY)


def test_a_promoted_topic_that_the_source_makes_anew_is_not_to_be_deleted():
    move = Move()
    assert move.promote(wanted=TopicSelection(["t"])).is_open
    move.run(topics.delete(move.old, "t"))
    move.run(move.topic("t"))
    assert move.cycle().faults == [] and move.differences() == []
    assert any("a new topic of this name" in text for text in move.notices())
    move.run(move.write("t", b"stray"))
    (text,) = move.differences()
    assert "save them, and delete it there" in text
    move.run(move.old.delete_records("t", 0, 1))
    assert move.promote().is_open


def test_a_standby_that_has_kept_its_topic_after_failing_back_is_stopped():
    pair = Standby()
    assert pair.promote().is_open
    pair.run(topics.delete(pair.old, "t"))
    pair.run(Mirror(pair.new, pair.old).cycle())
    assert pair.run(Promotion(pair.new, pair.old, everything).run(0)).is_open
    assert "its own topic" in pair.status()[0].reason


def test_a_finished_mirror_does_not_begin_again_with_an_empty_source():
    move = Move()
    assert move.promote().is_open
    before = move.state()
    move.clear_out()
    move.run(topics.delete(move.old, "u"))
    with pytest.raises(NothingToMirror):
        move.cycle()
    assert move.state() == before and move.differences() == []


def test_a_promotion_during_a_cycle_counts():
    move = Move()
    process = move.process()
    move.run(move.write("u", b"slow"))

    async def take_over():
        await Promotion(None, move.new, TopicSelection(["t"])).run(0, force=True)
        await show(move, move.old)
        await move.old.network.sleep(6)

    process.before["IMPORT_BATCHES"] = take_over
    move.run(process.mirror().cycle())
    assert move.allowed() == ["t"]


def test_a_promotion_without_a_journal_counts():
    move = Move()
    move.run(topics.delete(move.new, JOURNAL))
    move.run(Promotion(None, move.new, TopicSelection(["t"])).run(0, force=True))
    move.run(topics.delete(move.old, "t"))
    move.cycle()
    move.drop_user("app")
    move.run(show(move, move.old))
    move.cycle()
    assert move.state() == ([("app", b"1")], ["t"], MONTH)


def test_a_hidden_promoted_topic_counts():
    move = Move()
    assert move.promote(wanted=TopicSelection(["t"])).is_open
    move.run(delete_acls(move.new, "u"))
    broker = move.target.brokers[11]
    move.run(broker.stop())
    broker.settings = broker.settings | {"super.users": "User:other"}
    broker.start()
    move.run(topics.delete(move.old, "t"))
    move.run(show(move, move.old))
    move.cycle()
    assert move.allowed() == ["t"]


async def delete_acls(client, name):
    """A topic with the ACL of `app` is hidden from a mirror that is no super user."""
    acls = wire.delete_acls.DeleteAclsFilter(
        resource_type_filter=TOPIC, resource_name_filter=name, pattern_type_filter=1,
        principal_filter=None, host_filter=None, operation=1, permission_type=1,
    )  # fmt: skip
    await client.request(CONTROLLER, wire.delete_acls.DeleteAclsRequest(filters=[acls]))


@pytest.mark.parametrize("name", ["own", "taken"])
def test_no_default_changes_beside_an_own_topic(name):
    move = Move()
    move.run(move.topic("taken"))
    move.run(move.topic(name, client=move.new))
    move.set_default(move.old, DAY)
    move.run(configs.alter(move.old, ConfigOwnerType.BROKER, {"": {"log.retention.bytes": "1"}}))
    move.drop_user("app")
    move.cycle()
    assert move.run(describing.cluster_settings(move.new)) == {DEFAULT: MONTH}
    assert (move.passwords(), move.setting()) == ([], DAY)
    assert move.promote(wanted=TopicSelection(["t"])).is_open


def test_a_topics_setting_follows_until_the_operator_changes_it():
    move = Move()
    for in_source, in_target, expected in (
        (WEEK, ..., WEEK),
        (None, ..., MONTH),
        (WEEK, ..., WEEK),
        (DAY, ..., DAY),
        (DAY, WEEK, WEEK),  # the value that the mirror had written before
        (None, ..., WEEK),
        (DAY, None, MONTH),
    ):
        move.set(move.old, in_source)
        if in_target is not ...:
            move.set(move.new, in_target)
        move.cycle()
        assert move.setting() == expected
    move.set(move.new, "5000", "max.message.bytes")
    move.set(move.old, DAY, "segment.ms")
    done = move.promote()
    assert (done.is_open, done.obstacles) == (True, [])
    assert [text.split()[2] for text in done.notices] == ["max.message.bytes", "retention.ms"]
    assert [move.setting(key=key) for key in ("max.message.bytes", "segment.ms")] == ["5000", DAY]


def test_a_setting_of_a_killed_mirror_is_still_its_own():
    move = Move()
    move.set(move.old, WEEK)
    process = move.process()

    async def die_afterwards():
        process.before["LIST_OFFSETS"] = process.kill

    process.before["INCREMENTAL_ALTER_CONFIGS"] = die_afterwards
    move.source.spawn(process.mirror().cycle())
    move.wait(2)
    assert process.is_killed and move.setting() == WEEK
    move.set(move.old, DAY)
    move.cycle()
    assert move.setting() == DAY


@pytest.mark.parametrize("value", [MONTH, None])
def test_a_default_that_the_operator_has_set_back_or_removed_stays(value):
    move = Move()
    move.set_default(move.old, DAY)
    move.cycle()
    move.set_default(move.new, value)
    move.cycle()
    assert (move.default(), move.differences()) == (value, [])
    assert any(DEFAULT in text for text in move.notices())


def test_only_the_mirrors_offsets_go_with_a_deleted_group():
    pair, share = Standby(), descriptions.GroupProtocol.SHARE
    pair.run(offsets.commit(pair.old, "used here", {PLACE: 1}))
    pair.run(resets.set_offsets(pair.old, "q", share, {PLACE: 2}))
    pair.cycle()
    pair.run(offsets.commit(pair.new, "used here", {PLACE: 3}))
    assert pair.run(progress.positions(pair.new, "q", share))
    assert not any(pair.run(descriptions.delete(pair.old, ["g", "q", "used here"])).values())
    assert len(pair.differences()) == 2
    done = pair.promote()
    assert (done.is_open, pair.offset()) == (True, None)
    assert done.notices == ("group used here has offset 3 in t-0 only here, and keeps it",)
    assert not pair.run(progress.positions(pair.new, "q", share))


@pytest.mark.parametrize("is_loading", [False, True])
def test_a_partial_listing_deletes_no_offset_and_delays_the_promotion(is_loading):
    pair, list_groups, positions = Standby(), descriptions.list_all_groups, progress.positions

    async def is_source(client):
        return pair.source.brokers.keys() == (await client.brokers()).keys()

    async def partial_listing(client, metadata):
        return [] if await is_source(client) else await list_groups(client, metadata)

    async def loading(client, *given):
        if is_loading and await is_source(client):
            raise ClientError.of(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        return await positions(client, *given)

    with patch.object(descriptions, "list_all_groups", partial_listing):
        assert [group.name for group in pair.run(pair.mirror.cycle()).description.groups] == ["g"]
        pair.commit(3)
        with patch.object(progress, "positions", loading):
            assert not pair.promote().is_open and pair.offset() == 2
    pair.commit(1)
    assert pair.promote().is_open and pair.run(committed(pair.new, "g")) == {PLACE: 1}


MUTANTS = [
    (StateWriter._reconcile, "if key not in kept}", "}", "clearing_out", ()),
    (StateWriter._reconcile, "revoked if key not in kept", "revoked", "clearing_out", ()),
    (StateWriter._reconcile, "claims | settled", "claims", "a_default_that", (MONTH,)),
    (InUse.kept, "was_removed and subject", "False and subject", "a_default_that", (None,)),
    (InUse.kept, "self._has_open_topics", "False", "no_default", ("own",)),
    (ClusterTarget._is_other, "not copy_state or", "copy_state and", "no_default", ("taken",)),
    (MirrorTarget._has_ended, "any(map(self._wanted, names))", "False", "a_finished", ()),
    (promoted.open_topics, "copies |= others", "pass", "a_promotion_without", ()),
    (promoted.open_topics, "hidden(target, unlisted)", "hidden(target, [])", "a_hidden", ()),
    (TopicSettings.foreign, "if not any(", "if False and any(", "a_topics_setting", ()),
    (TopicSettings.follow, "before, after])", "before])", "a_setting_of_a_killed", ()),
    (groups._is_the_mirrors, "str(offset) in recorded[1:] and", "recorded and", "only_the", ()),
    (groups.GroupFollower._remove, "p not in in_source and", "", "a_partial", (False,)),
    (
        groups.GroupFollower._remove,
        "        return\n",
        "        in_source = {}\n",
        "a_partial",
        (True,),
    ),
    (groups.surplus, "CopyVerdict.DIFFERENT", "CopyVerdict.NOTICE", "a_partial", (False,)),
    (describing.group_positions, "seen |=", "seen =", "a_partial", (False,)),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, name, given", MUTANTS, ids=[each[0].__qualname__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, name, given, monkeypatch):
    (test,) = [each for key, each in globals().items() if key.startswith(f"test_{name}")]
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        test(*given)
