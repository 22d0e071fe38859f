"""Regular expressions of subscriptions. The expected values are those of RE2/J in Kafka 4.4."""

import random
import re
from itertools import product

import pytest

from partitions.broker.api.framework.topic_patterns import PATTERN_CHARACTERS_MAX, matching
from partitions.protocol.errors import ErrorCode, KafkaError

NAMES = ["a", "ab", "a.b", "b-1", "B", "k_"]


@pytest.mark.parametrize(
    "pattern, found",
    [
        ("a", "a"),
        ("^a.*", "a ab a.b"),
        (r"a\.b|b-\d", "a.b b-1"),
        ("(?i)b", "B"),
        (r"(?P<first>[[:alpha:]])\z", "a B"),
        ("(?<n>a)b?", "a ab"),
        ("[^a]{1,3}", "b-1 B k_"),
        (r"\Aa(?:b)?$", "a ab"),
        ("", ""),
        (r"a\x2eb", "a.b"),
        (r"a\x{2E}b", "a.b"),
        (r"a\056b", "a.b"),
        (r"\Qa.b", "a.b"),
        (r"\Qa.\E?b", "ab a.b"),
        ("(?U)a.*?", "a ab a.b"),
        ("a{b}|a{,2}|a{01}|B", "B"),
        (r"a\ b|k\_", "k_"),
        (r"\é?a", "a"),
        (r"a\b.b", "a.b"),
        (r"a\B.", "ab"),
        ("(?i:A)b", "ab"),
        ("(?i)A(?-i)B|B", "B"),
        ("(a(?i)|b)", "a B"),
        (r"(?i)\x{212a}_", "k_"),
        ("(?i)[^b]", "a"),
        (r"(?i)\p{Lu}", "a B"),
        (r"\P{^Lu}", "B"),
        (r"[\pL\pN]{1,249}", "a ab B"),
        (r"\p{Latin}\p{Common}+", "b-1 k_"),
        (r"\p{Greek}*a", "a"),
        ("[]a]", "a"),
        (r"[\d-b]+", "b-1"),
        ("[a-b-c]+1?", "a ab b-1"),
        ("[[:^lower:]]", "B"),
        ("^*a", "a"),
        ("(a*)*(|b)+", "a ab"),
        (r"([a-z]{1,64}\.?){1,20}", "a ab a.b"),
        ("(a{1000}){1000}|B", "B"),
    ],
)
def test_names_match_as_a_whole(pattern: str, found: str) -> None:
    assert matching(pattern, NAMES) == found.split()


@pytest.mark.parametrize(
    "pattern",
    [
        "(",
        ")",
        "[a",
        "a**",
        "a*+",
        "a{2}{3}",
        "*",
        "a|+",
        "a{1001}",
        "a{2,1}",
        "(?=a)a",
        "(?<!a)b",
        r"(a)\1",
        "(?>a)",
        "(?x)a",
        "(?-)a",
        "(?R)",
        "(?#c)a",
        "(?P<n>a)(?P<n>b)",
        r"\Z",
        r"\C",
        r"\e",
        r"a\E",
        r"\8",
        r"\x6",
        r"\x{110000}",
        "a\\",
        r"\p{Alpha}",
        r"\p{IsLatin}",
        r"\p{Latn}",
        "[[:foo:]]",
        "[b-a]",
        r"[a-\d]",
        r"[\b]",
    ],
)
def test_what_re2_does_not_have_is_refused(pattern: str) -> None:
    with pytest.raises(KafkaError) as caught:
        matching(pattern, NAMES)
    assert caught.value.code is ErrorCode.INVALID_REGULAR_EXPRESSION


def expression(rng: random.Random, depth: int) -> str:
    if not depth:
        return rng.choice(["a", "b", ".", r"\.", r"\w", r"\b", r"\B", "^", "$", "[^a]", ""])
    first, second = expression(rng, depth - 1), expression(rng, rng.randrange(depth))
    count = rng.choice(["*", "+", "?", "{2}", "{0,2}", "{2,}"])
    return rng.choice([first + second, f"({first}|{second})", f"({first}){count}"])


def test_random_expressions_match_as_with_backtracking() -> None:
    rng = random.Random(1)
    names = ["".join(each) for size in (1, 2, 3, 4) for each in product("ab.", repeat=size)]
    for _ in range(300):
        pattern = expression(rng, 3)
        assert matching(pattern, names) == [n for n in names if re.fullmatch(pattern, n)], pattern


@pytest.mark.parametrize("pattern", ["(a|aa|aaa|a+)+b", "([a-z]+[._-]?)+b", "(.*)*(.*)*b"])
def test_there_is_no_backtracking(pattern: str) -> None:
    assert matching(pattern, ["a" * 249, "a" * 248 + "b"]) == ["a" * 248 + "b"]


def test_long_lists_and_deep_groups() -> None:
    names = [f"orders.{number * 7919}.eu" for number in range(2_000)]
    assert matching("|".join(names[:400]), names) == names[:400]
    assert matching("(" * 2_000 + "a" + ")" * 2_000, NAMES) == ["a"]


@pytest.mark.parametrize(
    "pattern, reason",
    [("((a?){1000}){1000}", "takes too long"), ("a" * (PATTERN_CHARACTERS_MAX + 1), "more than")],
    ids=["steps", "characters"],
)
def test_limits(pattern: str, reason: str) -> None:
    with pytest.raises(KafkaError, match=reason):
        matching(pattern, NAMES)
