"""A copy is never more open than its source."""

import pytest
from msgspec.structs import replace

from partitions.clients.copy import exposure
from partitions.clients.copy.backup import changes
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.cluster import describing, protection
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.exposure import TargetAccess, TopicAcls
from partitions.clients.copy.mirror.following import Mirror, MirrorTarget
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import AclBinding, TopicSelection, Unprotected
from partitions.clients.kafka import imports, users
from partitions.testing.logs import quiet_logs
from tests.kits.clients.copies import SECOND_US, Site, mutate, secret, values
from tests.kits.clients.copy_stories import ACLS_ON
from tests.partitions.clients.copy.acls import create, delete
from tests.partitions.clients.copy.pair import everything
from tests.partitions.clients.copy.standby import SECURE, Standby

LITERAL, PREFIXED, DENY, ALLOW, ALL, READ, WRITE = 3, 4, 2, 3, 2, 3, 4
EVE = AclBinding(2, "t", LITERAL, "User:eve", "*", READ, ALLOW)
ANYBODY = replace(EVE, resource_name="*", principal="User:*")
NOT_EVE = replace(EVE, permission=DENY)
OPEN = TargetAccess(allows_everyone=True)
NO_EVE = TargetAccess(revoked_users=["eve"])


@pytest.fixture(autouse=True)
def quiet():
    with quiet_logs():
        yield


@pytest.mark.parametrize(
    ("there", "here", "target", "why"),
    [
        ([EVE], [], TargetAccess(), None),
        ([EVE], [], OPEN, "no ACL here"),
        (None, [], OPEN, "no ACL here"),
        ([], [], OPEN, None),
        ([EVE], [ANYBODY], OPEN, None),
        ([NOT_EVE], [ANYBODY], TargetAccess(), "lacks the ACL that denies"),
        ([NOT_EVE], [replace(EVE, principal="Group:x", operation=ALL)], TargetAccess(), "lacks"),
        ([NOT_EVE], [ANYBODY, replace(NOT_EVE, operation=ALL)], TargetAccess(), None),
        ([NOT_EVE], [ANYBODY, replace(NOT_EVE, host="192.0.2.1")], TargetAccess(), "lacks"),
        ([NOT_EVE], [replace(EVE, principal="User:ann")], TargetAccess(), None),
        ([NOT_EVE], [replace(EVE, operation=WRITE)], TargetAccess(), None),
        ([replace(NOT_EVE, host="app.example")], [ANYBODY], TargetAccess(), None),
        ([], [EVE], TargetAccess([EVE]), "is revoked"),
        ([ANYBODY], [EVE], TargetAccess([EVE]), None),
        ([EVE], [EVE], NO_EVE, "password"),
        ([], [ANYBODY], NO_EVE, "password"),
        ([], [], NO_EVE, None),
        ([], [], NO_EVE._replace(has_authorizer=False), "password"),
        ([], [], NO_EVE._replace(allows_everyone=True), "password"),
        ([], [], NO_EVE._replace(super_users={"User:eve"}), "password"),
    ],
)
def test_what_makes_a_copy_more_open(there, here, target, why):
    found = exposure.exposure(there, here, target)
    assert found is None if why is None else why in found and "--allow-unprotected" in found


def test_acls_match_a_topic_by_name_prefix_or_wildcard():
    prefix = replace(EVE, pattern_type=PREFIXED)
    acls = TopicAcls([EVE, ANYBODY, prefix, replace(EVE, resource_type=3)])
    found = [{*acls.of(name)} for name in ("t", "tv", "u")]
    assert found == [{EVE, ANYBODY, prefix}, {ANYBODY, prefix}, {ANYBODY}]


def site_with(source, target):
    """Return clusters with these settings. The source's topic `t` has a record."""
    site = Site()
    for cluster, settings in (site.source, source), (site.target, target):
        (broker,) = cluster.brokers.values()
        site.run(broker.stop())
        broker.settings = broker.settings | settings
        broker.start()
        site.run(cluster.all_alive())
    site.run(site.topic("t"))
    site.run(site.write("t", b"secret"))
    return site


def names_in(site):
    return [topic.name for topic in site.run(site.new.metadata()).topics if not topic.is_internal]


def test_a_cluster_without_an_authorizer_gets_protected_records_only_on_request():
    site = site_with(ACLS_ON, {})
    site.run(site.backup())
    for work in (Mirror(site.old, site.new).cycle, lambda: site.restore(topics={"t": None})):
        with pytest.raises(Unprotected, match=r"authorizer\.class\.name"):
            site.run(work())
    assert "t" not in names_in(site)
    site.run(Mirror(site.old, site.new, allows_unprotected=True).cycle())
    site.run(site.restore(topics={"t": "u"}, options=RestoreOptions(allows_unprotected=True)))
    assert [site.run(values(site.new, name)) for name in "tu"] == [[b"secret"]] * 2
    with pytest.raises(Unprotected):
        site.run(Promotion(site.old, site.new, everything).run(0, force=True))
    promotion = Promotion(site.old, site.new, everything, allows_unprotected=True)
    assert site.run(promotion.run(0)).is_open


def test_records_behind_a_login_are_only_copied_behind_a_login():
    site = site_with({}, {})
    site.old.logs_in = True
    process = site.process()
    process.client = lambda cluster: site.old if cluster is site.source else site.new
    site.run(process.backup().cycle())
    works = process.mirror().cycle, lambda: process.restore(topics={"t": "u"})
    for work in works:
        with pytest.raises(Unprotected, match="without a login"):
            site.run(work())
    assert not {"t", "u"} & {*names_in(site)}
    site.new.logs_in = True
    for work in works:
        site.run(work())
    assert [site.run(values(site.new, name)) for name in "tu"] == [[b"secret"]] * 2


@pytest.mark.parametrize("is_mirror", [True, False])
def test_acls_precede_the_records_that_they_protect(is_mirror):
    site, seen = site_with(ACLS_ON, SECURE), []
    site.run(create(site.old, EVE))
    site.run(site.backup())
    process = site.process()

    async def look():
        seen.extend(await values(site.new, "t"))

    process.before["CREATE_ACLS"] = look
    done = site.run(process.mirror().cycle() if is_mirror else process.restore())
    assert (seen, done.faults, site.run(values(site.new, "t"))) == ([], [], [b"secret"])
    assert site.run(describing.list_acls(site.new)) == [EVE]


def test_a_single_topic_is_only_restored_where_acls_protect_it():
    site = site_with(ACLS_ON, SECURE)
    site.run(create(site.old, EVE))
    site.run(site.backup())
    with pytest.raises(Unprotected, match="topic u cannot be restored"):
        site.run(site.restore(topics={"t": "u"}))
    assert "u" not in names_in(site)
    site.run(create(site.new, replace(EVE, resource_name="u")))
    assert site.run(site.restore(topics={"t": "u"})).differences == []


def half_promoted():
    """One ACL lets eve read the promoted topic `t`, and the mirrored topic `tv`."""
    pair, shared = Standby(ACLS_ON), replace(EVE, pattern_type=PREFIXED)
    for name in ("tv", "other"):
        pair.run(pair.topic(name))
    pair.add_user(pair.old, "eve", b"1")
    pair.run(create(pair.old, shared))
    pair.cycle()
    assert pair.promote(wanted=TopicSelection(["t"])).is_open
    return pair, shared


@pytest.mark.parametrize("how", ["deleted ACL", "new DENY", "deleted user", "new password"])
def test_a_revocation_that_cannot_be_copied_holds_back_the_topics_that_it_concerns(how):
    pair, shared = half_promoted()

    def revoke(client, password):
        match how:
            case "deleted ACL":
                pair.run(delete(client, shared))
            case "new DENY":
                pair.run(create(client, replace(shared, permission=DENY)))
            case "deleted user":
                pair.drop_user("eve", client)
            case "new password":
                pair.add_user(client, "eve", password)

    before = pair.passwords(), pair.allowed()
    revoke(pair.old, b"2")
    assert any("--allow-unprotected" in each for each in pair.promote(dry_run=True).obstacles)
    for name in ("tv", "other"):
        pair.run(pair.write(name, b"later"))
    assert [fault.topic for fault in pair.cycle().faults] == ["tv"]
    assert any("--allow-unprotected" in each for each in pair.differences())
    for force in (False, True):
        with pytest.raises(Unprotected, match="topic tv"):
            pair.promote(force=force)
    assert [pair.run(values(pair.new, name)) for name in ("tv", "other")] == [[], [b"later"]]
    assert pair.run(imports.sources(pair.new, ["tv"]))
    assert (pair.passwords(), pair.allowed()) == before
    revoke(pair.new, b"3")
    assert pair.promote().is_open and pair.run(values(pair.new, "tv")) == [b"later"]


def test_a_restore_between_two_points_brings_back_no_revoked_access():
    site, kept = Site(settings=ACLS_ON), replace(EVE, principal="User:ann")

    def credential(name, salt):
        return users.Credential(name, 1, 4096, salt, bytes(32), bytes(32))

    async def story():
        await site.topic("t")
        await create(site.old, EVE, kept)
        await users.import_credentials(site.old, [credential("ann", b"old")])
        await site.backup(passphrase="p")
        await delete(site.old, EVE)
        await create(site.old, NOT_EVE, ANYBODY)
        await users.import_credentials(site.old, [credential(n, b"new") for n in ("ann", "bob")])
        await site.sleep(SECOND_US)
        time_ms = site.now_ms()
        await site.sleep(SECOND_US)
        await site.backup(passphrase="p")
        done = await site.restore(time_ms=time_ms, options=RestoreOptions(passphrase=secret("p")))
        assert done.differences == []
        assert {*await describing.list_acls(site.new)} == {kept, NOT_EVE}
        assert await users.export_credentials(site.new) == [credential("ann", b"new")]

    site.run(story())


MUTANTS = [
    (protection.has_authorizer, "source.has_authorizer or ", "", "a_cluster", ()),
    (protection.require_protection, "source.has_logins", "False", "records_behind", ()),
    (Promotion._run, " or isinstance(error, Unprotected)", "", "a_cluster", ()),
    (ClusterTarget.begin, " | await self._hold_back_exposed(source)", "", "acls_precede", (True,)),
    (BackupRestore._check_protection, "found.items()", "()", "a_single", ()),
    (protection.exposed, "written - {*source.acls}", "()", "a_revocation", ("deleted ACL",)),
    (protection._revoked_users, "if not revoked", "if True", "a_revocation", ("deleted user",)),
    (MirrorTarget.refuse_exposed, "self.exposed.items()", "()", "a_revocation", ("new DENY",)),
    (Promotion._exposed, "found.items()", "()", "a_revocation", ("new DENY",)),
    (changes.without_revoked, " & {*after.acls}", "", "a_restore", ()),
    (changes.without_revoked, "in after.users if", "in users if", "a_restore", ()),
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
