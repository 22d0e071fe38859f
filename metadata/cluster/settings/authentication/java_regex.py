"""Java's regular expressions and replacements, in which rules for principals are written.

They are translated for the library `regex`, because the same text often means something else there:
in Java, `\\w`, `\\p{Alpha}` and `(?i)` only know ASCII, and `[[:alpha:]]` is a class of five
characters. What has no translation is refused.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final

MATCH_S: Final = 0.05
"""One search may take this many seconds, since some patterns backtrack for very long on some
names."""
ATTEMPTS: Final = 3

Replacement = list[str | int]
"""A parsed replacement is a list of literal texts and numbers of capturing groups."""

_BREAKS: Final = r"\n\r\x85\u2028\u2029"
_POSIX: Final = {
    "ASCII": (r"\x00-\x7f", r"\x00-\x7f"),
    "Alnum": ("A-Za-z0-9", r"\p{Alphabetic}\p{Nd}"),
    "Alpha": ("A-Za-z", r"\p{Alphabetic}"),
    "Blank": (r" \t", r"\p{Zs}\t"),
    "Cntrl": (r"\x00-\x1f\x7f", r"\p{Cc}"),
    "Digit": ("0-9", r"\p{Nd}"),
    "Graph": ("!-~", r"\p{Graph}"),
    "Lower": ("a-z", r"\p{Lowercase}"),
    "Print": (" -~", r"\p{Print}"),
    "Punct": (r"!-/:-@\[-`{-~", r"\p{P}"),
    "Space": (r" \t-\r", r"\p{White_Space}"),
    "Upper": ("A-Z", r"\p{Uppercase}"),
    "XDigit": ("0-9A-Fa-f", r"\p{Nd}\p{Hex_Digit}"),
}
"""The members of each POSIX class: first without Java's flag U, then with it."""
_ESCAPED_CLASSES: Final = {
    "d": _POSIX["Digit"],
    "h": (r"\p{Zs}\t\u180e",) * 2,
    "s": _POSIX["Space"],
    "v": (rf"\x0b\f{_BREAKS}",) * 2,
    "w": ("A-Za-z0-9_", r"\w"),
}
_METHODS: Final = {
    "javaDigit": r"\p{Nd}",
    "javaLetter": r"\p{L}",
    "javaLetterOrDigit": r"\p{L}\p{Nd}",
    "javaLowerCase": r"\p{Lowercase}",
    "javaUpperCase": r"\p{Uppercase}",
}
_CASES: Final = {
    **dict.fromkeys(("a-z", "A-Z"), "A-Za-z"),
    **dict.fromkeys((r"\p{Ll}", r"\p{Lu}", r"\p{Lt}"), r"\p{LC}"),
    **dict.fromkeys((r"\p{Lowercase}", r"\p{Uppercase}"), r"\p{Cased}"),
}
"""The equivalent of each character class under the case-insensitive flag."""
_CONTROLS: Final = dict(zip("aefnrt", "\a\x1b\f\n\r\t", strict=True))

_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_COMMENT: Final = re.compile(r"(?:[ \t-\r]|#[^\n\r]*)*")
_FLAGS: Final = re.compile(r"\(\?([idmsuxU]*)(?:-([idmsuxU]*))?([:)])")
_OPEN: Final = re.compile(r"\((?!\?)|\(\?(?:[=!>]|<[=!]|P?<\w+>)")
_SAME: Final = re.compile(r"\||(?:[*+?]|\{[0-9]+(?:,[0-9]*)?\})[?+]?|\\[AbBGRX]")
_ANCHOR: Final = re.compile(r"[.^$]|\\[zZ]")
_BACK_REFERENCE: Final = re.compile(r"\\(?:([1-9])|k<(\w+)>)")
_NAMED: Final = re.compile(r"\\(?:([dhsvwDHSVW])|([pP])(?:\{([\w= -]+)\}|(\w)))")
_RANGE: Final = re.compile(r"-(?![\[\]])")
_CHARACTER: Final = re.compile(
    r"\\(?:0(?P<octal>[0-3][0-7]{2}|[0-7]{1,2})|c(?P<control>.)|(?P<escaped>[aefnrt]|[^0-9A-Za-z])"
    r"|(?P<hex>x[0-9A-Fa-f]{2}|u[0-9A-Fa-f]{4}|x\{[0-9A-Fa-f]{1,6}\}))|[^\\]"
)
_REFERENCE: Final = re.compile(r"\\(.)|\$\{(\w+)\}|\$([0-9]{1,9})|(.)", re.DOTALL)


class JavaPattern:
    """A compiled Java regular expression, like `java.util.regex.Pattern`. Matching raises
    TimeoutError after ATTEMPTS times MATCH_S seconds."""

    def __init__(self, text: str) -> None:
        """Compile the pattern. Raises ValueError if it is invalid, or has no translation."""
        import regex  # unlike re, it has a time limit; few brokers need it

        try:
            self._compiled = regex.compile(_Translator(text).translate(), regex.VERSION1)
        except (regex.error, RecursionError) as error:
            raise ValueError(getattr(error, "msg", "it is nested too deeply")) from error

    def matches(self, text: str) -> bool:
        """Return whether the pattern matches the whole text."""
        return _limited(self._compiled.fullmatch, text, 0) is not None

    def first_group(self, text: str) -> str | None:
        """Return what the first group captures, or None unless the whole text matches."""
        found = _limited(self._compiled.fullmatch, text, 0)
        return None if found is None else found[1] or ""

    def replacement(self, text: str, *, strict: bool) -> Replacement:
        """Parse a Java replacement string with `$1`, `${name}` and backslash escapes.

        Raises ValueError for a group that the pattern lacks. Unless `strict`, an unknown group
        number is kept as literal text instead.
        """
        parts: Replacement = []
        for found in _REFERENCE.finditer(text):
            escaped, name, digits, other = found.groups("")
            size = len(digits)
            while size and int(digits[:size]) > self._compiled.groups:
                size -= 1
            if size:
                parts += [int(digits[:size]), digits[size:]]
            elif name in self._compiled.groupindex:
                parts.append(self._compiled.groupindex[name])
            elif name or (digits and strict):
                raise ValueError(f"the pattern has no group {found[0]}")
            else:
                parts.append(escaped or other or found[0])
        return parts

    def replace(self, text: str, replacement: Replacement, *, every: bool) -> str:
        """Replace the first match in the text, or all matches if `every` is true."""
        parts, end, start = [], 0, 0
        while start <= len(text) and (found := _limited(self._compiled.search, text, start)):
            parts.append(text[end : found.start()])
            parts += [each if isinstance(each, str) else found[each] or "" for each in replacement]
            end = found.end()
            start = end if found[0] else end + 1
            if not every:
                break
        return "".join(parts) + text[end:]


def _limited[T](search: Callable[..., T], text: str, start: int) -> T:
    """Run a search with a time limit that only a slow pattern reaches.

    The library counts the CPU time of the whole process. So the search keeps the GIL, or other
    threads would use up its time. It is also repeated, because threads outside of Python and a
    paused virtual machine still can.
    """
    for _ in range(ATTEMPTS - 1):
        with suppress(TimeoutError):
            return search(text, start, concurrent=False, timeout=MATCH_S)
    return search(text, start, concurrent=False, timeout=MATCH_S)


def _unquoted(found: re.Match[str]) -> str:
    return found[0] if found[1] is None else "".join([rf"\x{{{ord(c):x}}}" for c in found[1]])


class _Translator:
    def __init__(self, text: str) -> None:
        self._text = _QUOTED.sub(_unquoted, text)
        self._at = 0
        self._flags = frozenset[str]()
        self._outer: list[frozenset[str]] = []
        """The flags to restore at the end of each open group."""

    def translate(self) -> str:
        parts = []
        while self._has_more():
            parts.append(self._part())
        return "".join(parts)

    def _has_more(self) -> bool:
        if "x" in self._flags:
            self._take(_COMMENT)
        return self._at < len(self._text)

    def _take(self, expected: re.Pattern[str]) -> re.Match[str] | None:
        found = expected.match(self._text, self._at)
        if found is not None:
            self._at = found.end()
        return found

    def _skip(self, expected: str) -> bool:
        found = self._text.startswith(expected, self._at)
        self._at += found * len(expected)
        return found

    def _unknown(self) -> ValueError:
        return ValueError(f"{self._text[self._at : self._at + 12]!r} is not understood")

    def _part(self) -> str:
        if self._text[self._at] in "()":
            return self._parenthesis()
        if found := self._take(_SAME):
            return found[0]
        if found := self._take(_ANCHOR):
            return self._anchor(found[0])
        if found := self._take(_BACK_REFERENCE):
            return rf"(?{'i' * ('i' in self._flags)}-f:\g<{found[1] or found[2]}>)"
        if self._text[self._at] == "{":
            raise self._unknown()
        if self._skip("["):
            return self._class()
        return f"[{self._named() or self._range(*[self._character()] * 2)}]"

    def _parenthesis(self) -> str:
        if self._outer and self._skip(")"):
            self._flags = self._outer.pop()
            return ")"
        if found := self._take(_OPEN):
            self._outer.append(self._flags)
            return found[0]
        found = self._take(_FLAGS)
        if found is None:
            raise self._unknown()
        on, off, end = [each.replace("U", "Uu") for each in found.groups("")]
        if end == ":":
            self._outer.append(self._flags)
        self._flags = self._flags.union(on).difference(off)
        return "(?:" if end == ":" else ""

    def _anchor(self, text: str) -> str:
        """Translate `.`, `^`, `$` or an end-of-text anchor, with Java's rules for line breaks."""
        breaks = r"\n" if "d" in self._flags else _BREAKS
        pair, outside = ("", "") if "d" in self._flags else (r"\r\n|", r"(?!(?<=\r)\n)")
        if text == ".":
            return "(?s:.)" if "s" in self._flags else f"[^{breaks}]"
        if text == "^":
            return rf"(?:(?<![^{breaks}]){outside}(?!\Z))" if "m" in self._flags else r"\A"
        if text == "$" and "m" in self._flags:
            return f"(?:(?![^{breaks}]){outside})"
        return r"\Z" if text == r"\z" else rf"(?={outside}(?:{pair}[{breaks}])?\Z)"

    def _class(self) -> str:
        negated, operands = self._skip("^"), [""]
        while self._has_more():
            if operands != [""] and self._skip("]"):
                return f"[{'^' * negated}{'&&'.join(filter(None, operands))}]"
            if self._skip("&&"):
                operands.append("")
            elif self._skip("["):
                operands[-1] += self._class()
            elif named := self._named():
                operands[-1] += named
            else:
                low = self._character()
                operands[-1] += self._range(low, self._character() if self._take(_RANGE) else low)
        raise ValueError("a character class is not closed")

    def _named(self) -> str:
        """Read a class such as `\\d` or `\\p{Lu}`, if one follows."""
        found = self._take(_NAMED)
        if found is None:
            return ""
        letter, kind, name, short = found.groups("")
        if letter or name in _POSIX:
            members = (_POSIX.get(name) or _ESCAPED_CLASSES[letter.lower()])["U" in self._flags]
        else:
            name = name.removeprefix("Is") or short
            members = _POSIX[name][1] if name in _POSIX else _METHODS.get(name, rf"\p{{{name}}}")
        if "i" in self._flags:
            members = _CASES.get(members, members)
        return f"[{'^' * (letter or kind).isupper()}{members}]"

    def _character(self) -> str:
        found = self._take(_CHARACTER)
        if found is None:
            raise self._unknown()
        if found["escaped"]:
            return _CONTROLS.get(found["escaped"], found["escaped"])
        if found["control"]:
            return chr(ord(found["control"]) ^ 64)
        if found["octal"]:
            return chr(int(found["octal"], 8))
        return chr(int(found["hex"][1:].strip("{}"), 16)) if found["hex"] else found[0]

    def _range(self, low: str, high: str) -> str:
        """Return the members of a character class for the range from `low` to `high`, in both cases
        if the pattern is case-insensitive."""
        members = rf"\U{ord(low):08x}-\U{ord(high):08x}"
        if "i" in self._flags:
            last = min(ord(high), 0xFFFF if "u" in self._flags else 0x7F)
            others = {chr(each).swapcase() for each in range(ord(low), last + 1)}
            members += "".join(sorted([c for c in others if len(c) == 1 and not low <= c <= high]))
        return members
