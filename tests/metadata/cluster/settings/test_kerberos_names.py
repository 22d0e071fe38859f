"""User names from Kerberos principals."""

import pytest

from metadata.cluster.settings.authentication import NameRules


@pytest.mark.parametrize(
    ("rules", "principal", "user"),
    [
        ("DEFAULT", "alice@R", "alice"),
        ("DEFAULT", "kafka/host@R", "kafka"),
        ("DEFAULT", "alice@OTHER", None),
        ("DEFAULT", "alice", None),
        ("DEFAULT", "a/b/c@R", None),
        ("RULE:[1:$1]", "alice@OTHER", "alice"),
        ("RULE:[1:$1]", "kafka/host@R", None),
        ("RULE:[1:$1@$0]", "alice@R", None),
        ("RULE:[2:$1.$2@$0](.*@R)s/@.*//", "host/a@R", "host.a"),
        ("RULE:[2:$1.$2@$0](.*@R)s/@.*//", "host/a@OTHER", None),
        ("RULE:[1:$1](a.*)s/(.)l/$1L/g,DEFAULT", "alal@OTHER", "aLaL"),
        ("RULE:[1:$1](a.*)s/l/L/,DEFAULT", "alal@R", "aLal"),
        ("RULE:[1:$1](a.*)s/l/L/,DEFAULT", "Bob@R", "Bob"),
        ("RULE:[1:$1]/L", "Alice@R", "alice"),
        ("RULE:[1:$1]s/x/y//U", "Alice@R", "ALICE"),
        ("RULE:[1:$1]s/.*//", "alice@R", None),
        ("RULE:[3:$1],DEFAULT", "alice@R", "alice"),
        (r"RULE:[1:$1](\p{Lower}+)s/\p{Alpha}/$0\./", "alice@X", "a.lice"),
        ("RULE:[1:$1]s/(?<n>a)(x)?/${n}$2$11/", "alice@R", "aa1lice"),
        (r"RULE:[1:$1@$0](.*@\QA.B\E)s/@.*//", "alice@A.B", "alice"),
        (r"RULE:[1:$1](\w+)", "zoë@R", None),
    ],
)
def test_the_first_rule_that_fits(rules: str, principal: str, user: str | None) -> None:
    assert NameRules(rules.split(",")).user(principal, "R") == user


@pytest.mark.parametrize(
    "rule",
    ["", "default", "RULE:", "RULE:[1:$2]", "RULE:[1:$1](()", "RULE:[1:$1]s/a/$1/"],
)
def test_rules_that_are_not_understood(rule: str) -> None:
    with pytest.raises(ValueError):
        NameRules([rule])
