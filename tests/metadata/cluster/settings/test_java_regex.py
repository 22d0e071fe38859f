"""Patterns in rules for principals. The expected values are those of Java 17."""

from unittest.mock import DEFAULT, Mock

import pytest

from metadata.cluster.settings.authentication.java_regex import JavaPattern


def replaced(pattern: str, text: str, replacement: str) -> str:
    compiled = JavaPattern(pattern)
    return compiled.replace(text, compiled.replacement(replacement, strict=True), every=True)


@pytest.mark.parametrize(
    "pattern, text, marked",
    [
        (r"\w+", "aé1", "<a>é<1>"),
        (r"(?U)\w+", "aé1", "<aé1>"),
        (r"\d", "1\u0663", "<1>\u0663"),
        (r"\s", "a \xa0", "a< >\xa0"),
        (r"\h", "a \t", "a< ><\t>"),
        (r"\p{Alpha}+", "aé", "<a>é"),
        (r"\p{Punct}", "$¡", "<$>¡"),
        (r"\p{IsAlphabetic}+", "aé1", "<aé>1"),
        (r"\p{javaLowerCase}", "aéB", "<a><é>B"),
        (r"\P{L}", "é1", "é<1>"),
        ("(?i)k", "kK\u212a", "<k><K>\u212a"),
        ("(?i)é", "éÉ", "<é>É"),
        ("(?iu)é", "éÉ", "<é><É>"),
        ("(?i)[^a-c]", "aBd", "aB<d>"),
        ("a(?i)b|c", "aB AB C", "<aB> AB <C>"),
        ("(a(?i))b", "aB ab", "aB <ab>"),
        (r"(?i)\p{Lower}", "aB1", "<a><B>1"),
        ("[[:alpha:]]", "b:a", "b<:><a>"),
        ("[a-z&&[^b]]", "abc", "<a>b<c>"),
        ("[^a[b]]", "abc", "ab<c>"),
        ("[a||b~~c]", "|~-x", "<|><~>-x"),
        ("[]a]", "]ab", "<]><a>b"),
        (r"\Qa.\E+", "a..ab", "<a..>ab"),
        (r"\x{41}\u0042\0103\cJ\e", "ABC\n\x1b", "<ABC\n\x1b>"),
        (r"(?<n>a)\k<n>\1", "aaaa", "<aaa>a"),
        ("(?x) a # b\n c", "ac", "<ac>"),
        (".", "a\r\x85", "<a>\r\x85"),
        ("a$", "a\r\n", "<a>\r\n"),
        (r"a\z", "a\n", "a\n"),
        ("(?m)^", "a\r\nb\n", "<>a\r\n<>b\n"),
        (".*", "ab", "<ab><>"),
        ("|a", "a", "<>a<>"),
        ("a*+a|b", "aab", "aa<b>"),
        ("(?<=a)b", "abb", "a<b>b"),
    ],
)
def test_what_patterns_find(pattern: str, text: str, marked: str) -> None:
    assert replaced(pattern, text, "<$0>") == marked


@pytest.mark.parametrize(
    "replacement, result",
    [
        ("$2$1", "ba"),
        ("$12", "a2"),
        ("$01", "a"),
        ("${n}x", "ax"),
        (r"\$1\\\1", r"$1\1"),
        ("[$3]", "[]"),
    ],
)
def test_replacements(replacement: str, result: str) -> None:
    assert replaced("(?<n>a)(b)(c)?", "ab", replacement) == result


@pytest.mark.parametrize(
    "pattern",
    [
        "(",
        ")",
        "[a",
        "[b-a]",
        "*",
        "a{e<=1}",
        "a{,2}",
        "(?R)",
        "(?#c)",
        "\\y",
        "\\p{Nothing}",
        "\\",
    ],
)
def test_what_java_refuses(pattern: str) -> None:
    with pytest.raises(ValueError):
        JavaPattern(pattern)


def test_a_search_that_was_held_up_is_repeated():
    pattern = JavaPattern("a+")
    pattern._compiled = library = Mock(wraps=pattern._compiled)
    for search in (library.fullmatch, library.search):
        search.side_effect = [TimeoutError, TimeoutError, DEFAULT]
    assert pattern.matches("aa")
    assert pattern.replace("aab", ["c"], every=False) == "cb"


def test_a_pattern_that_backtracks_is_refused():
    with pytest.raises(TimeoutError):
        JavaPattern(r"(a|aa)+\1b").matches("a" * 200 + "cb")
