"""Decisions on ACLs, and the filters that select them."""

import pytest

from metadata.cluster.acls import MATCH, AclFilter, acl_text
from metadata.cluster.decisions import acls as decisions
from metadata.cluster.decisions import create_acls, delete_acls
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import Cluster, MetadataImage
from metadata.cluster.records import Acl, AclSet

TOPIC, GROUP, CLUSTER = 2, 3, 4
LITERAL, PREFIXED = 3, 4
DENY, ALLOW = 2, 3

READ_ORDERS = Acl(TOPIC, "orders", LITERAL, "User:alice", "*", 3, ALLOW)
WRITE_ORD = Acl(TOPIC, "ord", PREFIXED, "User:bob", "*", 4, ALLOW)
NO_DELETE = Acl(TOPIC, "*", LITERAL, "User:*", "10.0.0.1", 6, DENY)
BILLING = Acl(GROUP, "billing", LITERAL, "User:alice", "*", 3, ALLOW)
ACLS = (READ_ORDERS, WRITE_ORD, NO_DELETE, BILLING)


def image(*acls: Acl, level: int = 3) -> MetadataImage:
    return MetadataImage(cluster=Cluster("c", level), acls=dict.fromkeys(acls, True))


@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        (AclFilter(), ACLS),
        (AclFilter(TOPIC), (READ_ORDERS, WRITE_ORD, NO_DELETE)),
        (AclFilter(TOPIC, "orders"), (READ_ORDERS,)),
        (AclFilter(TOPIC, "orders", MATCH), (READ_ORDERS, WRITE_ORD, NO_DELETE)),
        (AclFilter(TOPIC, "ord", MATCH), (WRITE_ORD, NO_DELETE)),
        (AclFilter(TOPIC, "or", MATCH), (NO_DELETE,)),
        (AclFilter(TOPIC, "orders", PREFIXED), ()),
        (AclFilter(TOPIC, None, PREFIXED), (WRITE_ORD,)),
        (AclFilter(TOPIC, "*"), (NO_DELETE,)),
        (AclFilter(principal="User:alice"), (READ_ORDERS, BILLING)),
        (AclFilter(principal="User:*"), (NO_DELETE,)),
        (AclFilter(host="10.0.0.1"), (NO_DELETE,)),
        (AclFilter(operation=3), (READ_ORDERS, BILLING)),
        (AclFilter(permission=DENY), (NO_DELETE,)),
        (AclFilter(*BILLING), (BILLING,)),
        (AclFilter(*BILLING)._replace(host="10.0.0.1"), ()),
    ],
)
def test_filters(wanted: AclFilter, found: tuple[Acl, ...]) -> None:
    assert tuple(wanted.select(image(*ACLS).acls)) == found
    assert wanted.fault is None


@pytest.mark.parametrize("field", ["resource_type", "pattern_type", "operation", "permission"])
def test_unknown_numbers_in_filters(field: str) -> None:
    for number in (-1, 0, 99):
        fault = AclFilter(**{field: number}).fault  # type: ignore[arg-type]
        assert fault == f"{field} {number} is unknown"


def test_acls_are_added_and_removed_once() -> None:
    made = create_acls(image(BILLING), [READ_ORDERS, BILLING, READ_ORDERS])
    assert made.records == (AclSet(READ_ORDERS, exists=True),)
    assert made.result == [None, None, None]
    gone = delete_acls(image(*ACLS), [AclFilter(*BILLING), AclFilter(GROUP), AclFilter(TOPIC, "*")])
    assert gone.records == (AclSet(BILLING, exists=False), AclSet(NO_DELETE, exists=False))
    assert gone.result == [[BILLING], [], [NO_DELETE]]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"resource_type": 1}, "resource_type 1 is not possible"),
        ({"pattern_type": MATCH}, "pattern_type 2 is not possible"),
        ({"operation": 1}, "operation 1 is not possible"),
        ({"permission": 1}, "permission_type 1 is not possible"),
        ({"resource_name": ""}, "resource_name has 0 characters"),
        ({"principal": "User:" + "x" * 1000}, "principal has 1005 characters"),
        ({"principal": "alice"}, "did you mean User:NAME?"),
        ({"host": "example.org"}, "neither an IP address nor *"),
        *[({"host": host}, "never apply") for host in ("", "10/8", "10.0.0.0/33", "10.0.0.*")],
        *[({"host": host}, "never apply") for host in ("::/129", "10.0.0.0/255.0.0.0", "1" * 99)],
        ({"resource_type": CLUSTER}, "the only cluster is called kafka-cluster"),
    ],
)
def test_acls_that_could_never_apply(fields: dict[str, object], reason: str) -> None:
    wrong = READ_ORDERS._replace(**fields)  # type: ignore[arg-type]
    made = create_acls(image(), [wrong, BILLING])
    refused, accepted = made.result
    assert accepted is None
    assert refused is not None and reason in refused.message
    assert refused.code is ErrorCode.INVALID_REQUEST
    assert made.records == (AclSet(BILLING, exists=True),)


def test_the_number_of_acls_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(decisions, "ACLS_MAX", 2)
    refused = create_acls(image(BILLING), [READ_ORDERS, WRITE_ORD, BILLING, READ_ORDERS]).result
    assert [error is not None for error in refused] == [False, True, False, False]


def test_the_work_of_a_deletion_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(decisions, "COMPARISONS_MAX", 4)
    assert delete_acls(image(*ACLS), [AclFilter(GROUP), *[AclFilter(*each) for each in ACLS]])
    with pytest.raises(MetadataError, match="send several requests"):
        delete_acls(image(*ACLS), [AclFilter(GROUP), AclFilter(CLUSTER)])


def test_they_need_their_feature_level() -> None:
    for decide in (create_acls, delete_acls):
        with pytest.raises(MetadataError, match="ACLs need feature level 3"):
            decide(image(level=2), [])


def test_in_words() -> None:
    assert acl_text(WRITE_ORD) == "acl:allow User:bob WRITE topic:ord (prefix) from *"
    assert acl_text(AclFilter()) == "acl:any anybody ANY any:any from any"


@pytest.mark.parametrize("host", ["10.0.0.0/8", "2001:db8::/32", "[::1]"])
def test_hosts_that_earlier_releases_would_ignore_need_their_feature_level(host: str) -> None:
    acl = NO_DELETE._replace(host=host)
    refused, accepted = create_acls(image(level=4), [acl, NO_DELETE]).result
    assert refused is not None and refused.code is ErrorCode.UNSUPPORTED_VERSION
    assert accepted is None
    assert create_acls(image(level=5), [acl]).records == (AclSet(acl, exists=True),)
