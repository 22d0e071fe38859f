"""What `quorate security check` finds, from settings as brokers have them."""

from datetime import UTC, datetime, timedelta

import pytest

from metadata.cluster.scram_credentials import ITERATIONS_USUAL
from metadata.cluster.settings import load_settings
from partitions.clients.tools.security.facts import AllowingAcl, BrokerFacts, Facts
from partitions.clients.tools.security.rules import findings
from raftlog.engine.network.certificates import Certificate
from tests.partitions.clients.tools.security.settings import settings

NOW = datetime(2026, 12, 24, tzinfo=UTC)
LOCAL_PEERS = {"security__inter__broker__protocol": "PLAINTEXT", "peer__listener": "[::1]:9192"}
PLAIN_USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b";'


def problems(facts: Facts) -> list[str]:
    return [found.problem for found in findings(facts)]


def of_broker(**changes: str) -> list[str]:
    return problems(Facts(NOW, {1: BrokerFacts(settings(**changes))}, level=11))


def test_kafka_has_no_peer_port_to_report() -> None:
    broker = BrokerFacts(settings(**LOCAL_PEERS, unsafe__open__peers="true"))
    assert problems(Facts(NOW, {1: broker}, level=None)) == []


@pytest.mark.parametrize(
    ("level", "is_open", "count"), [(13, "false", 0), (13, "true", 2), (12, "false", 2)]
)
def test_a_store_with_tls_alone_is_open_by_choice_or_before_the_upgrade(level, is_open, count):
    given = settings(
        listener__security__protocol__map="SECURE:SASL_SSL,ETCD:SSL,STORE:SSL",
        store__listener="b1.example:2380",
        store__etcd__listener="b1.example:2379",
        unsafe__open__store=is_open,
    )
    assert len(problems(Facts(NOW, {1: BrokerFacts(given)}, level=level))) == count


def test_nothing_is_found_in_a_closed_cluster() -> None:
    certificate = Certificate("CN=b1", NOW + timedelta(days=31), self_signed=False)
    acls = (
        AllowingAcl("User:*", "describe", "topic", "*"),
        AllowingAcl("User:*", "read", "topic", "news"),
        AllowingAcl("User:ops", "all", "cluster", "kafka-cluster"),
    )
    broker = BrokerFacts(settings(), {"SECURE": certificate})
    assert findings(Facts(NOW, {1: broker}, acls, {"admin": 15_000})) == []


@pytest.mark.parametrize(
    ("changes", "part"),
    [
        (
            {"security__inter__broker__protocol": "PLAINTEXT", "unsafe__open__peers": "true"},
            "can join as a broker",
        ),
        (
            {**LOCAL_PEERS, "unsafe__open__peers": "true"},
            "can join as a broker (unsafe.open.peers)",
        ),
        (
            {**LOCAL_PEERS, "peer__secret": "x", "unsafe__peer__secret__optional": "true"},
            "can join as a broker, without peer.secret",
        ),
        (
            {
                "store__listener": "b1.example:2380",
                "store__secret": "x",
                "unsafe__store__secret__optional": "true",
            },
            "without store.secret",
        ),
        (
            {"security__inter__broker__protocol": "PLAINTEXT", "peer__secret": "x"},
            "connections between brokers are not encrypted",
        ),
        (
            {"listener__security__protocol__map": "SECURE:PLAINTEXT"},
            "neither encryption nor authentication",
        ),
        ({"listener__security__protocol__map": "SECURE:SASL_PLAINTEXT"}, "has no encryption"),
        (
            {
                "listener__security__protocol__map": "SECURE:SASL_PLAINTEXT",
                "sasl__enabled__mechanisms": "PLAIN",
                "listener__name__secure__plain__sasl__jaas__config": PLAIN_USERS,
            },
            "without encryption (PLAIN)",
        ),
        (
            {"listener__security__protocol__map": "SECURE:SSL"},
            "listener SECURE has no authentication",
        ),
        ({"unsafe__shared__user__names": "alice"}, "can log in as the SCRAM user alice"),
        ({"authorizer__class__name": ""}, "ACLs are off"),
        ({"super__users": "User:admin;User:ANONYMOUS"}, "without authentication may do everything"),
        ({"allow__everyone__if__no__acl__found": "true"}, "are open to everybody"),
        ({"admin__listener": "b1.example:9644", "unsafe__open__admin": "true"}, "reaches admin."),
        ({"admin__listener": "127.0.0.1:9645", "unsafe__open__admin": "true"}, "reaches admin."),
        ({"admin__listener": "b1.example:9644", "admin__token": "x" * 16}, "without encryption"),
        ({"store__listener": "b1.example:2380"}, "reaches store.listener"),
        ({"store__listener": "b1.example:2380", "store__secret": "x"}, "store.listener has no enc"),
        ({"store__etcd__listener": "b1.example:2379"}, "reaches store.etcd.listener"),
        (
            {
                "listener__security__protocol__map": "SECURE:SASL_SSL,ETCD:SSL",
                "store__etcd__listener": "b1.example:2379",
            },
            "reaches store.etcd.listener",
        ),
        (
            {"ssl__cipher__suites": "ECDHE-RSA-AES128-GCM-SHA256, AES128-GCM-SHA256"},
            "accepts weak ciphers: AES128-GCM-SHA256",
        ),
        (
            {"ssl__cipher__suites": "ECDHE-RSA-AES128-GCM-SHA256:AES128-SHA"},
            "accepts weak ciphers: AES128-SHA",
        ),
        (
            {"ssl__cipher__suites": "TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256"},
            "accepts weak ciphers: TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
        ),
    ],
)
def test_what_is_open_on_a_broker_is_found(changes: dict[str, str], part: str) -> None:
    (problem,) = of_broker(**changes)
    assert part in problem


@pytest.mark.parametrize(
    "changes",
    [
        {
            "listeners": "SECURE://127.0.0.1:9093",
            "listener__security__protocol__map": "SECURE:PLAINTEXT",
        },
        {"admin__listener": "b1.example:9644"},
        {"listener__security__protocol__map": "SECURE:SSL", "ssl__client__auth": "required"},
        {
            "listener__security__protocol__map": "SECURE:SSL",
            "listener__name__secure__ssl__client__auth": "required",
        },
        {
            "listener__security__protocol__map": "SECURE:SASL_SSL,ADMIN:SSL",
            "admin__listener": "b1.example:9644",
            "listener__name__admin__ssl__client__auth": "required",
        },
        {
            "listener__security__protocol__map": "SECURE:SASL_SSL,ETCD:SSL",
            "store__etcd__listener": "b1.example:2379",
            "listener__name__etcd__ssl__client__auth": "required",
        },
        {"admin__listener": "127.0.0.1:9644", "store__listener": "[::1]:2380"},
        {"ssl__cipher__suites": "AES128-GCM-SHA256", "ssl__enabled__protocols": "TLSv1.3"},
    ],
)
def test_what_is_closed_is_not_found(changes: dict[str, str]) -> None:
    assert of_broker(**changes) == []


@pytest.mark.parametrize(
    ("certificate", "part"),
    [
        (Certificate("CN=b", NOW - timedelta(days=1), self_signed=False), "has expired"),
        (Certificate("CN=b", NOW + timedelta(days=13), self_signed=False), "expires on 2027-01-06"),
        (Certificate("CN=b", NOW + timedelta(days=99), self_signed=True), "is self-signed"),
    ],
)
def test_certificates(certificate: Certificate, part: str) -> None:
    (problem,) = problems(Facts(NOW, {1: BrokerFacts(settings(), {"PEER": certificate})}))
    assert part in problem


@pytest.mark.parametrize(
    ("acl", "part"),
    [
        (AllowingAcl("User:*", "all", "topic", "a", prefix=True), "all on topic a..."),
        (AllowingAcl("User:ANONYMOUS", "write", "topic", "*"), "write on topic *"),
        (AllowingAcl("User:*", "alter", "cluster", "kafka-cluster"), "alter on the cluster"),
    ],
)
def test_acls_for_everybody(acl: AllowingAcl, part: str) -> None:
    (problem,) = problems(Facts(NOW, {1: BrokerFacts(settings())}, (acl,)))
    assert part in problem


def test_users_with_few_iterations_are_named_up_to_a_number() -> None:
    users = {f"user{n}": 4096 for n in range(7)} | {"strong": 16_384}
    (problem,) = problems(Facts(NOW, {1: BrokerFacts(settings())}, (), users))
    assert problem.endswith(": user0, user1, user2, user3, user4 and 2 more")


def test_the_most_dangerous_comes_first_and_names_its_brokers() -> None:
    plain = {"listener__security__protocol__map": "SECURE:PLAINTEXT", "super__users": ""}
    peers = {"security__inter__broker__protocol": "PLAINTEXT", "unsafe__open__peers": "true"}
    brokers = {
        1: BrokerFacts(settings(**plain)),
        2: BrokerFacts(settings(**plain, **peers)),
        3: BrokerFacts(settings(**plain)),
    }
    found = [
        (each.problem.split()[0], each.brokers) for each in findings(Facts(NOW, brokers, level=11))
    ]
    assert found == [("whoever", (2,)), ("listener", (1, 2, 3))]


def test_acls_for_groups_need_the_level_and_a_source_on_every_broker():
    reading = settings(
        sasl__enabled__mechanisms="PLAIN",
        sasl__plain__ldap__url="ldaps://ldap.example",
        sasl__plain__ldap__user__search__base="dc=example",
        sasl__plain__ldap__user__memberof__attribute="memberOf",
        sasl__plain__ldap__user__memberof__attribute__pattern="cn=([^,]*),.*",
    )
    below = {"sasl.plain.ldap.user.memberof.attribute.pattern": "cn=(.*),ou=groups"}
    good = BrokerFacts(load_settings(flags={**reading.static, **below}))
    facts = Facts(NOW, {1: good, 2: good}, principals=("Group:a", "User:b"), level=11)
    assert problems(facts) == []
    assert problems(facts._replace(level=10)) == [
        "ACLs for groups have no effect, because they need quorate's feature level 11: Group:a"
    ]
    (of_kafka,) = findings(facts._replace(level=None))
    assert "Apache Kafka" in str(of_kafka) and "upgrade" not in str(of_kafka)
    mixed = facts._replace(brokers={1: good, 2: BrokerFacts(settings())})
    assert [found.brokers for found in findings(mixed)] == [(2,)]
    assert problems(mixed._replace(principals=("User:b",), level=10)) == []
    (anywhere,) = findings(facts._replace(brokers={1: BrokerFacts(reading)}))
    assert "wherever they are" in anywhere.problem
    wildcard, mistaken = problems(facts._replace(principals=("Group:*", "User:Group:a")))
    assert "no wildcard" in wildcard and mistaken.endswith("meant: User:Group:a")


def test_an_existing_user_may_be_named_like_a_group():
    facts = Facts(NOW, {1: BrokerFacts(settings())}, principals=("User:Group:a", "User:Group:b"))
    (mistaken,) = problems(facts._replace(users={"Group:a": ITERATIONS_USUAL}))
    assert mistaken.endswith("meant: User:Group:b")


def test_a_listener_that_reads_no_groups_beside_one_that_does_is_a_finding():
    both = settings(
        listeners="A://127.0.0.1:1,B://127.0.0.1:2",
        listener__security__protocol__map="A:SASL_SSL,B:SASL_SSL",
        sasl__enabled__mechanisms="OAUTHBEARER",
        sasl__oauthbearer__jwks__endpoint__url="https://issuer.example/keys",
        sasl__oauthbearer__expected__audience="kafka",
        sasl__oauthbearer__expected__issuer="https://issuer.example",
        listener__name__a__sasl__oauthbearer__groups__claim__name="groups",
    )
    assert problems(Facts(NOW, {1: BrokerFacts(both)})) == [
        "clients of listener B have no groups, so they escape the denies for groups"
    ]
