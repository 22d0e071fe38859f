"""Principals from certificates: the expected names were written by Kafka 4.4 and Java 17."""

import ssl
from datetime import UTC, datetime, timedelta

import pytest
import trustme

from partitions.broker.security.authorizer import ANONYMOUS, Principal
from partitions.broker.security.certificates import PrincipalRules
from raftlog.engine.network.certificates import _name, parse_certificate
from raftlog.errors import Misconfigured, PeerFault

AUTHORITY = trustme.CA()


def content(name: str) -> bytes:
    """The parts of an encoded name shorter than 128 bytes."""
    encoded = bytes.fromhex(name)
    assert encoded[1] == len(encoded) - 2 < 128
    return encoded[2:]


@pytest.mark.parametrize(
    ("encoded", "text"),
    [
        (
            "305d310b3009060355040613024348310b3009060355040813024245310d300b060355040713044265726e"
            "3111300f060355040a130845782c20496e632e310f300d060355040b13065465616d2041310e300c060355"
            "04031305616c696365",
            "CN=alice,OU=Team A,O=Ex\\, Inc.,L=Bern,ST=BE,C=CH",
        ),
        (
            "302c3114301206035504030c0b23783d793b7a3c3e22715c3114301206092a864886f70d01090116056140"
            "622e63",
            '1.2.840.113549.1.9.1=#16056140622e63,CN=\\#x\\=y\\;z\\<\\>\\"q\\\\',
        ),
        (
            "30563111300f060355040313084a6f6520446f652031133011060a0992268993f22c64010113036a6f6531"
            "173015060a0992268993f22c64011916076578616d706c6531133011060a0992268993f22c640119160363"
            "6f6d",
            "DC=com,DC=example,UID=joe,CN=Joe Doe\\ ",
        ),
        (
            "3043310a3008060355042a130167310e300c060355040c13057469746c65310d300b060355040913044d61"
            "696e310a30080603550403130178310a30080603550405130135",
            "2.5.4.5=#130135,CN=x,STREET=Main,2.5.4.12=#13057469746c65,2.5.4.42=#130167",
        ),
        (
            "30283110300e060355040a0c077ac3bc726963683114300806035504030c01613008060355040b0c0162",
            "CN=a+OU=b,O=zürich",
        ),
        ("3011310f300d06035504030c06206120622020", "CN=\\ a b\\ \\ "),
        ("300e310c300a06035504030c03610062", "CN=a\\00b"),
        ("300c310a30080603550403020100", "CN=#020100"),
        ("300e310c300a06035504031303202020", "CN=\\ \\ \\ "),
        ("300e310c300a06035504030c030d610d", "CN=\\\ra\\\r"),
        ("300f310d300b06035504031c0400000061", "CN=#1c0400000061"),
        ("300e310c300a06035504030c0361200a", "CN=a \n"),
        ("3000", ""),
    ],
)
def test_names_are_written_as_java_does(encoded: str, text: str) -> None:
    assert _name(content(encoded)) == text


def der(name: str) -> bytes:
    leaf = AUTHORITY.issue_cert("client.example", common_name=name, organization_name="Org")
    return ssl.PEM_cert_to_DER_cert(leaf.cert_chain_pems[0].bytes().decode())


def test_a_certificate_has_a_subject_and_an_end() -> None:
    expires = datetime(2049, 12, 31, 23, 59, 59, tzinfo=UTC)
    for end in (expires, expires + timedelta(seconds=1)):  # two encodings of time
        leaf = AUTHORITY.issue_cert("client.example", common_name="alice", not_after=end)
        pem = leaf.cert_chain_pems[0].bytes().decode()
        found = parse_certificate(ssl.PEM_cert_to_DER_cert(pem))
        assert found.subject.startswith("CN=alice,")
        assert found.expires == end


def test_what_is_cut_off_is_no_certificate() -> None:
    whole = der("alice")
    for size in range(0, len(whole), 7):
        with pytest.raises(ValueError):
            parse_certificate(whole[:size])


@pytest.mark.parametrize(
    ("rules", "subject", "name"),
    [
        ("DEFAULT", "CN=b", "CN=b"),
        ("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L,DEFAULT", "CN=Duke,OU=ServiceUsers,C=US", "duke"),
        ("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L,DEFAULT", "CN=Duke,C=US", "CN=Duke,C=US"),
        ("RULE:CN=(.*?),OU=.*/$1/U", "CN=Duke,OU=x", "DUKE"),
        ("RULE:b/x/,DEFAULT", "CN=b", "CN=b"),
        (r"RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1$2@x\/y/", "CN=Duke,C=US", "Duke$2@x/y"),
        ("RULE:^CN=(?<n>.*?),.*$/${n}/", "CN=Duke,C=US", "Duke"),
        (r" RULE:^CN=(.)$/\\$1/ , DEFAULT", "CN=b", "\\b"),
        ("RULE:^C(N)=b$/$11/", "CN=b", "N1"),
        ("RULE:^CN=b$/$0/", "CN=b", "CN=b"),
        ("RULE:^CN=b$//", "CN=b", ""),
        ("RULE:(C)N=b/a b/", "CN=b", "a b"),
        ("RULE:^CN=x$/y/,\n  DEFAULT,\n", "CN=b", "CN=b"),
        (",DEFAULT,,DEFAULT", "CN=b", "CN=b"),
        (r"RULE:^CN=(\p{Alnum}+)\Q.\E.*$/$1/", "CN=a1.b", "a1"),
        (r"RULE:^CN=(\w+)$/$1/,DEFAULT", "CN=zoë", "CN=zoë"),
        ("RULE:(?i)^cn=kafka$/admin/,DEFAULT", "CN=\u212aafka", "CN=\u212aafka"),
        ("RULE:(.)(.)(.)(.)(.)(.)(.)(.)(.)(.)/$10$1/", "CN=abcdefg", "gC"),
        ("RULE:(.*)/$1x/", "CN=b", "CN=bxx"),
    ],
)
def test_rules_give_kafkas_names(rules: str, subject: str, name: str) -> None:
    assert next(filter(None, (r.apply(subject) for r in PrincipalRules(rules)._rules)), "") == name


def test_the_principal_is_the_mapped_subject() -> None:
    rules = PrincipalRules("RULE:^CN=([^,]*),.*$/$1/")
    assert rules.principal(der("alice")) == Principal("User", "alice")
    assert rules.principal(None) == ANONYMOUS
    assert str(PrincipalRules("DEFAULT").principal(der("bob"))).startswith("User:CN=bob,")
    with pytest.raises(PeerFault, match="no rule"):
        PrincipalRules("RULE:^x$/y/").principal(der("alice"))


@pytest.mark.parametrize(
    "rules", ["default", "RULE:CN=b/$1", "RULE:(/x/", "DEFAULT/L", "RULE:a/b/X", "RULE:a/${n}/"]
)
def test_broken_rules_are_refused(rules: str) -> None:
    with pytest.raises(Misconfigured, match=r"mapping\.rules"):
        PrincipalRules(rules)


def test_a_pattern_that_takes_for_ever_is_stopped() -> None:
    rules = PrincipalRules("RULE:^CN=((a|aa)+(a|aa)+)+x$/$1/")
    with pytest.raises(PeerFault, match="takes too long"):
        rules.principal(der("a" * 60))
