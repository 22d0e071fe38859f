"""The users of PLAIN in `sasl.jaas.config`."""

import pytest

from metadata.cluster.settings.authentication import PLAIN_MODULE, plain_passwords
from metadata.cluster.settings.table import BROKER_CONFIGS


def test_users_and_their_passwords() -> None:
    text = f"""{PLAIN_MODULE} required
        username="admin" password="x"
        user_admin="x" user_alice="a \\"quoted\\" ; one = \\\\"
        user_bob=bare;
    """
    users = {"admin": "x", "alice": 'a "quoted" ; one = \\', "bob": "bare"}
    assert plain_passwords(text) == users


@pytest.mark.parametrize(
    "text",
    [
        "",
        'user_a="sesame";',
        'org.example.Module required user_a="sesame";',
        f'{PLAIN_MODULE} user_a="sesame";',
        f'{PLAIN_MODULE} required user_a="sesame"',
        f'{PLAIN_MODULE} required user_a="sesame;',
        f'{PLAIN_MODULE} requiredx user_a="sesame";',
        f'{PLAIN_MODULE} required user_a="sesame", user_b="sesame";',
        f'{PLAIN_MODULE} required user_a="sesame" // ;',
        f'{PLAIN_MODULE} required user_a="sesame"; {PLAIN_MODULE} required;',
        f'{PLAIN_MODULE} required user_a="sesame"; more',
        f'{PLAIN_MODULE} required user_a "sesame";',
    ],
)
def test_anything_else_is_refused_without_showing_a_password(text: str) -> None:
    with pytest.raises(ValueError) as refused:
        plain_passwords(text)
    assert "sesame" not in str(refused.value)


@pytest.mark.parametrize(
    "rest, users",
    [
        ("required;", {}),
        ("required user_a='b';", {"a": "b"}),
        ('REQUIRED user_a="b";', {"a": "b"}),
        ('Optional user_a = "b" ;', {"a": "b"}),
        ("sufficient/* ; */user_a=b/**/;", {"a": "b"}),
        ('requisite // user_x="y"\n user_a="b"; // end', {"a": "b"}),
        ('required / one slash\n user_a="b";', {"a": "b"}),
        ("required user_a='\"' user_b=\"'\";", {"a": '"', "b": "'"}),
        ('required user_a="\\n\\t\\101\\400\\8\\q\\u0041";', {"a": "\n\tA 08qu0041"}),
        ('required "user_a@b.c"="/* // */";', {"a@b.c": "/* // */"}),
        ('required user_a="old" user_a="new";', {"a": "new"}),
        ('required user_é=$x-1.y user_b="";', {"b": "", "é": "$x-1.y"}),
    ],
)
def test_lines_mean_what_they_mean_in_kafka_4_4(rest: str, users: dict[str, str]) -> None:
    text = f"/* first */ {PLAIN_MODULE} {rest}"
    assert BROKER_CONFIGS["sasl.jaas.config"].parse(text) == text
    assert plain_passwords(text) == users


def test_some_quotes_that_kafka_needs_may_be_left_out() -> None:
    text = f"{PLAIN_MODULE} required user_a@b.c=1234 user_d=/x//y=;"
    assert plain_passwords(text) == {"a@b.c": "1234", "d": "/x//y="}
