"""Parses regular expressions in the syntax of RE2, as Kafka's library RE2/J does.

The expressions are matched only against names that are known beforehand. So a character class is
represented as the set of its characters within the alphabet of those names.
"""

import re
import string
import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

ALPHABET: Final = frozenset(string.ascii_letters + string.digits + "._-")
"""The characters that a topic's name may contain."""
WORD: Final = ALPHABET - {".", "-"}
REPETITIONS_MAX: Final = 1000
"""The largest count in a repetition such as `x{2,5}`."""


@dataclass(frozen=True, slots=True, eq=False)
class Sequence:
    """Matches its items one after the other."""

    items: list[Node]


@dataclass(frozen=True, slots=True, eq=False)
class Alternatives:
    """Matches any one of its items."""

    items: list[Node]


@dataclass(frozen=True, slots=True, eq=False)
class Repetition:
    """Matches its item `least` to `most` times. `most` is None if there is no limit."""

    item: Node
    least: int
    most: int | None


Node = frozenset[str] | str | Sequence | Alternatives | Repetition
"""A node of the syntax tree. A frozenset matches any one of its characters. A string is an
assertion such as a word boundary, named by the letter of its escape: A, z, b or B."""

_LETTERS: Final = frozenset(string.ascii_letters)
_NONE: Final = frozenset[str]()
_PERL: Final = {"d": frozenset(string.digits), "s": frozenset("\t\n\f\r "), "w": WORD}
_POSIX: Final = {
    "ascii": frozenset(map(chr, range(128))),
    "blank": frozenset("\t "),
    "cntrl": frozenset(map(chr, (*range(32), 127))),
    "graph": frozenset(map(chr, range(33, 127))),
    "print": frozenset(map(chr, range(32, 127))),
    "space": frozenset(string.whitespace),
    "alnum": WORD - {"_"},
    "alpha": _LETTERS,
    "digit": frozenset(string.digits),
    "lower": frozenset(string.ascii_lowercase),
    "punct": frozenset(string.punctuation),
    "upper": frozenset(string.ascii_uppercase),
    "word": WORD,
    "xdigit": frozenset(string.hexdigits),
}
_SCRIPTS: Final = {"Latin": _LETTERS, "Common": _POSIX["ascii"] - _LETTERS}
"""The ASCII characters of each Unicode script. No other script has any."""
_CATEGORY: Final = re.compile(r"C[cfos]?|L[lmotu]?|M[cen]?|N[dlo]?|P[cdefios]?|S[ckmo]?|Z[lps]?")
_FOLDED: Final = {"\u017f": "s", "\u212a": "k"}
"""The characters outside ASCII that equal an ASCII letter if case is ignored."""
_CONTROLS: Final = dict(zip("afnrtv", "\a\f\n\r\t\v", strict=True))
_OPERATORS: Final = {"*": (0, None), "+": (1, None), "?": (0, 1)}

_REPEAT: Final = re.compile(r"(?:([*+?])|\{(0|[1-9][0-9]*)(,(0|[1-9][0-9]*)?)?\})\??")
_OPEN: Final = re.compile(r"\((?:(?!\?)|\?P?<(\w+)>|\?([imsU]*)(?:-([imsU]+))?([:)]))", re.ASCII)
_ASSERTION: Final = re.compile(r"\\([AzbB])|\^|\$")
_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)", re.DOTALL)
_NAMED: Final = re.compile(r"\\(?:([dswDSW])|([pP])(?:\{(\^?)([^}]*)\}|(.)))", re.DOTALL)
_POSIX_NAMED: Final = re.compile(r"\[:(?:\]|(\^?)(.*?):\])", re.DOTALL)
_RANGE: Final = re.compile(r"-(?!\])")
_CHARACTER: Final = re.compile(
    r"\\(?:(?P<octal>0[0-7]{0,2}|[1-7][0-7]{1,2})|x(?P<hex>[0-9A-Fa-f]{2}|\{[0-9A-Fa-f]+\})"
    r"|(?P<escaped>[afnrtv]|[^0-9A-Za-z]))|[^\\]"
)


def parse(pattern: str, alphabet: frozenset[str] = ALPHABET) -> tuple[Node, set[frozenset[str]]]:
    """Parse a pattern, and return its tree and all character sets in it. Raise ValueError if it is
    invalid."""
    parser = _Parser(pattern, alphabet)
    return parser.parse(), parser.sets


@dataclass(slots=True)
class _Group:
    """A group whose closing parenthesis has not been read yet."""

    ignores_case: bool
    alternatives: list[list[Node]] = field(default_factory=lambda: [[]])

    def node(self) -> Node:
        return Alternatives([Sequence(items) for items in self.alternatives])


class _Parser:
    def __init__(self, text: str, alphabet: frozenset[str]) -> None:
        self._text = text
        self._alphabet = alphabet
        self._at = 0
        self._groups = [_Group(ignores_case=False)]
        self._names: set[str] = set()
        self.sets: set[frozenset[str]] = set()

    def parse(self) -> Node:
        repeated = False
        while self._at < len(self._text):
            repeat = self._take(_REPEAT)
            items = self._groups[-1].alternatives[-1]
            if repeat is None:
                items += self._items()
            elif repeated or not items:
                raise ValueError(f"{repeat[0]} has nothing to repeat")
            else:
                items[-1] = Repetition(items[-1], *_counts(repeat))
            repeated = repeat is not None
        if len(self._groups) > 1:
            raise ValueError("a group lacks its closing parenthesis")
        return self._groups[0].node()

    def _take(self, expected: re.Pattern[str]) -> re.Match[str] | None:
        found = expected.match(self._text, self._at)
        if found is not None:
            self._at = found.end()
        return found

    def _skip(self, expected: str) -> bool:
        found = self._text.startswith(expected, self._at)
        self._at += found
        return found

    def _unknown(self) -> ValueError:
        return ValueError(f"RE2's syntax does not have {self._text[self._at : self._at + 4]!r}")

    def _items(self) -> list[Node]:
        """Parse the next element of the pattern, which must not be a repetition operator."""
        if self._text[self._at] in "(|)":
            self._structure()
            return []
        if found := self._take(_ASSERTION):
            return [found[1] or {"^": "A", "$": "z"}[found[0]]]  # a name is one line
        if found := self._take(_QUOTED):
            sets = [self._set(each) for each in found[1]]
        elif self._skip("."):
            sets = [self._alphabet - {"\n"}]
        elif self._skip("["):
            sets = [self._class()]
        else:
            named = self._named()
            sets = [self._set(self._character()) if named is None else named]
        self.sets.update(sets)
        return [*sets]

    def _structure(self) -> None:
        group = self._groups[-1]
        if self._skip("|"):
            group.alternatives.append([])
        elif self._skip(")"):
            if len(self._groups) == 1:
                raise ValueError("a closing parenthesis has no opening one")
            self._groups.pop()
            self._groups[-1].alternatives[-1].append(group.node())
        elif found := self._take(_OPEN):
            name, on, off, end = found.groups("")
            if name in self._names:
                raise ValueError(f"two groups of the pattern are called {name[:80]}")
            if name:
                self._names.add(name)
            ignores_case = (group.ignores_case or "i" in on) and "i" not in off
            if end == ")":
                group.ignores_case = ignores_case
            else:
                self._groups.append(_Group(ignores_case))
        else:
            raise self._unknown()

    def _class(self) -> frozenset[str]:
        negated, members, first = self._skip("^"), _NONE, True
        while first or not self._skip("]"):
            if self._at == len(self._text):
                raise ValueError("a character class lacks its closing bracket")
            members |= self._class_member()
            first = False
        return self._alphabet - members if negated else members

    def _class_member(self) -> frozenset[str]:
        if self._text.find(":]", self._at) > 0 and (found := self._take(_POSIX_NAMED)):
            if found[2] not in _POSIX:
                raise ValueError(f"there is no character class {found[0][:80]}")
            return self._set(_POSIX[found[2]], negated=bool(found[1]))
        named = self._named()
        if named is not None:
            return named
        low = self._character()
        if not self._take(_RANGE):
            return self._set(low)
        high = self._character()
        if high < low:
            raise ValueError(f"the range from {low!r} to {high!r} is empty")
        return self._set([each for each in (*self._alphabet, *_FOLDED) if low <= each <= high])

    def _named(self) -> frozenset[str] | None:
        """Read a class such as `\\d` or `\\p{Lu}`, if one follows."""
        found = self._take(_NAMED)
        if found is None:
            return None
        perl, letter, caret, name, short = found.groups("")
        if perl:
            return self._set(_PERL[perl.lower()], negated=perl.isupper())
        members = _unicode_class(name or short, self._alphabet)
        return self._set(members, negated=(letter == "P") != bool(caret))

    def _character(self) -> str:
        found = self._take(_CHARACTER)
        if found is None:
            raise self._unknown()
        if found["escaped"]:
            return _CONTROLS.get(found["escaped"], found["escaped"])
        if found["octal"]:
            return chr(int(found["octal"], 8))
        if found["hex"]:
            return chr(min(int(found["hex"].strip("{}"), 16), 0x110000))  # ValueError
        return found[0]

    def _set(self, members: Iterable[str], *, negated: bool = False) -> frozenset[str]:
        text = "".join(members)
        if self._groups[-1].ignores_case:
            text += "".join([_FOLDED.get(each, "") for each in text])
            others = [(each, each.swapcase()) for each in text]
            text += "".join([b for a, b in others if len(b) == 1 and a.isascii() == b.isascii()])
        return self._alphabet.difference(text) if negated else self._alphabet.intersection(text)


def _counts(repeat: re.Match[str]) -> tuple[int, int | None]:
    operator, least, comma, most = repeat.groups("")
    if operator:
        return _OPERATORS[operator]
    low, high = int(least[:9]), int((most or least)[:9])
    if not low <= high <= REPETITIONS_MAX:
        raise ValueError(
            f"{repeat[0][:80]} is not a range of at most {REPETITIONS_MAX} repetitions"
        )
    return low, None if comma and not most else high


def _unicode_class(name: str, alphabet: frozenset[str]) -> Iterable[str]:
    if name == "Any":
        return alphabet
    if _CATEGORY.fullmatch(name):
        return [each for each in alphabet if unicodedata.category(each).startswith(name)]
    if name not in _SCRIPTS and not _is_script(name):
        raise ValueError(f"Unicode has no category or script {name[:80]!r}")
    members = list(_SCRIPTS.get(name, _NONE))
    if beyond_ascii := "".join(alphabet - _POSIX["ascii"]):
        import regex

        members += regex.findall(rf"\p{{Script={name}}}", beyond_ascii)
    return members


def _is_script(name: str) -> bool:
    import regex  # it knows their names; few brokers need it

    if not re.fullmatch(r"[A-Z][a-z][A-Za-z_]*", name):
        return False
    try:
        return not regex.search(rf"\p{{Script={name}}}", "a.")  # or it is an abbreviation
    except regex.error:
        return False
