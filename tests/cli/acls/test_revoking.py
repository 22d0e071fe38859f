"""Taking permissions away gives nobody access, and a new user inherits none by accident."""

import json
from functools import partial
from itertools import product
from random import Random

import pytest

from metadata.cluster.acls import AclPermission
from partitions.broker.security import Operation, topic_resource
from partitions.broker.security.acls import AclIndex
from partitions.broker.security.authorizer import ANONYMOUS
from partitions.clients.kafka import offsets
from partitions.clients.tools.security import revoking
from tests.cli.acls.kit import SimSite, acl
from tests.kits.mutants import caught

OPEN = {"allow.everyone.if.no.acl.found": "true"}
CREATE = "user create bob --generate --iterations 4096"


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    return partial(SimSite, quorate, monkeypatch)


def of_bob(site):
    rows = json.loads(site.command("acl list --principal bob -o json").out)
    return [f"{row['permission']} {row['name']}" for row in rows]


def users(site):
    return [row["user"] for row in json.loads(site.command("user list -o json").out)]


def test_denies_stay_unless_they_are_named(site):
    site = site()
    site.admin("acl create bob --deny --consume a --consume b", "acl create bob --produce t")
    dry, real = site.command("acl delete bob --dry-run"), site.command("acl delete bob")
    assert (dry.code, dry.out) == (real.code, real.out) and dry.err.endswith(real.err)
    assert real.code == 0 and "topic:a" in real.err and of_bob(site) == ["deny a", "deny b"]
    assert site.command("acl delete bob").code == 7
    site.admin("acl delete bob --deny --consume a")
    assert site.command("acl delete bob --all --deny --consume b").code == 2
    assert of_bob(site) == ["deny b"]
    site.admin("acl delete bob --all")
    assert of_bob(site) == []


@pytest.mark.parametrize("is_open", [False, True])
@pytest.mark.parametrize(
    ("given", "has_offsets", "refused"),
    [
        (["DESCRIBE_CONFIGS cluster"], False, []),
        (["READ group:*", "WRITE transactional-id:*"], True, []),
        ([], False, ["DESCRIBE group"]),
        (["READ topic:__*"], True, ["DESCRIBE group"]),
        (["READ group:*"], False, ["DESCRIBE transactional_id"]),
    ],
    ids=["settings", "offsets", "group", "offsets with an ACL", "id"],
)
def test_the_last_acl_of_a_resource_stays_if_that_would_be_open(
    site, is_open, given, has_offsets, refused
):
    site = site(settings=OPEN if is_open else {})
    if has_offsets:
        site.run(offsets.committed_of_all(site.client, ["g"]))
    site.allow("ALTER cluster", "READ topic:shared*", *given)
    site.admin("acl create bob --produce own --produce shared.x")
    result = site.user("acl delete bob")
    assert (result.code, of_bob(site)) == ((7, ["allow own"]) if is_open else (0, [])), result
    assert [each.partition(":")[0] for each in site.denials()] == ([] if is_open else refused)
    if is_open:
        assert "topic:own" in result.err
        site.admin("acl delete bob --produce own")


def test_the_last_acl_stays_if_the_setting_is_unknown(site):
    site = site()
    site.allow("ALTER cluster", "READ group:*", "WRITE transactional-id:*")
    site.admin("acl create bob --produce own")
    assert (site.user("acl delete bob").code, of_bob(site)) == (7, ["allow own"])


@pytest.mark.parametrize(("told", "left"), [({}, []), (dict.fromkeys(OPEN, ""), ["allow own"])])
def test_apache_kafka_omits_the_default_and_hides_another_value(site, monkeypatch, told, left):
    async def as_apache_kafka(*_):
        return told

    site = site(settings=OPEN if told else {})
    monkeypatch.setattr(revoking, "own_settings", as_apache_kafka)
    site.admin("acl create bob --produce own")
    site.command("acl delete bob")
    assert of_bob(site) == left


def test_a_name_with_allows_needs_a_choice(site):
    site = site()
    site.admin("acl create bob --deny --consume a", CREATE, "acl create bob --produce t")
    site.admin("user passwd bob --generate", "user delete bob")
    refused = site.command(CREATE)
    assert refused.code == 1 and "topic:t" in refused.err and "--delete-acls" in refused.err
    assert site.command(f"{CREATE} --keep-acls --delete-acls").code == 2
    assert "bob" not in users(site)
    site.admin(f"{CREATE} --keep-acls", "user delete bob")
    assert of_bob(site) == ["allow t", "deny a"]
    site.admin(f"{CREATE} --delete-acls")
    assert site.command("acl create bob --produce u").code == 0
    assert site.command(f"{CREATE} --delete-acls").code == 1, "the user exists"
    assert of_bob(site) == ["allow u", "deny a"]


def test_a_new_user_neither_opens_a_resource_nor_inherits_it(site):
    site = site(settings=OPEN)
    site.allow("READ topic:shared")
    site.admin("acl create bob --produce own --produce shared")
    refused = site.command(f"{CREATE} --delete-acls")
    assert refused.code == 1 and "topic:own" in refused.err
    assert "bob" not in users(site) and of_bob(site) == ["allow own", "allow shared"]
    site.allow("DESCRIBE topic:own")
    site.admin(f"{CREATE} --delete-acls")
    assert "bob" in users(site) and of_bob(site) == []


def test_just_those_patterns_stay_without_which_the_authorizer_finds_no_acl():
    names = ["".join(each) for size in (1, 2, 3) for each in product("abc", repeat=size)]
    patterns = ["*", "a", "a*", "aa", "ab", "ab*", "b", "b*", "ba*"]

    def protected(some):
        index = AclIndex(some)
        decide = partial(index.decide, index.client(ANONYMOUS, ""), Operation.READ)
        return {name for name in names if decide(topic_resource(name)) is not None}

    for seed in range(200):
        random = Random(seed)
        own = {acl(f"READ topic:{each}", user="bob") for each in random.sample(patterns, 3)}
        others = {
            acl(f"READ topic:{each}", random.choice(list(AclPermission)))
            for each in random.sample(patterns, random.randrange(3))
        }
        last = revoking.last_of_resources(own, own | others)
        assert protected(last | others) == protected(own | others), seed
        for each in last:
            assert protected((last - {each}) | others) != protected(own | others), seed


@pytest.mark.guard
@pytest.mark.parametrize(
    ("mutant", "check"),
    [
        (
            (revoking.revoke, ", permission=AclPermission.ALLOW", ""),
            test_denies_stay_unless_they_are_named,
        ),
        (
            (revoking.revoke_from_name, "if found.last", "if False"),
            test_a_new_user_neither_opens_a_resource_nor_inherits_it,
        ),
    ],
    ids=["denies", "last"],
)
def test_a_mutant_gives_access(site, mutant, check):
    with caught(*mutant):
        check(site)
