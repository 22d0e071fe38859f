"""Parses a JAAS file, in the syntax of Java's `javax.security.auth.login.Configuration`.

    SECTION { MODULE FLAG name="value" ... ; ... };

The syntax is stricter than that of the setting `sasl.jaas.config`: values in single quotes, and
numbers without quotes, are errors. Errors never quote a value, which may be a password.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from metadata.cluster.settings.authentication.jaas import unescaped

_LETTER: Final = r"A-Za-z$_*\xa0-\U0010ffff"
_TOKEN: Final = re.compile(
    r"(?P<gap>[\0- ]+|/\*.*?(?:\*/|\Z)|/[^\n\r]*)"  # A single slash also begins a comment.
    r'|"(?P<quoted>(?:[^"\\\n\r]|\\.)*+)"?'  # The end of the line also ends a string.
    rf"|(?P<word>[{_LETTER}][{_LETTER}0-9.-]*)"
    r"|.",
    re.DOTALL,
)
_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_PROPERTY: Final = re.compile(r"\$\{\{.*?(?:\}\}|\Z)|\$\{([^}]*)\}", re.DOTALL)
_TEXT: Final = "text"
_END: Final = "end"


class LoginModule(NamedTuple):
    """One entry of a section."""

    name: str
    options: dict[str, str]
    """The values as they are written: see `expanded`."""


class _Token(NamedTuple):
    kind: str
    """_TEXT, _END, or the character itself."""
    text: str
    position: int


def _tokens(text: str) -> Iterator[_Token]:
    for found in _TOKEN.finditer(text):
        if found["quoted"] is not None:
            yield _Token(_TEXT, unescaped(found["quoted"]), found.start())
        elif not found["gap"]:
            yield _Token(_TEXT if found["word"] else found[0], found[0], found.start())
    yield _Token(_END, "", len(text))


class _Reader:
    def __init__(self, text: str) -> None:
        self._text = text
        self._tokens = _tokens(text)
        self.next = next(self._tokens)

    def take(self, kind: str, expected: str) -> str:
        if self.next.kind != kind:
            raise self.error(f"expected {expected}")
        taken, self.next = self.next, next(self._tokens)
        return taken.text

    def error(self, reason: str) -> ValueError:
        line = self._text.count("\n", 0, self.next.position) + 1
        return ValueError(f"line {line}: {reason}")


def read_sections(text: str) -> dict[str, list[LoginModule]]:
    """Return the login modules of each section. Raise ValueError where Java would fail."""
    reader = _Reader(text)
    sections: dict[str, list[LoginModule]] = {}
    while reader.next.kind != _END:
        if reader.next.text in sections:
            raise reader.error("an earlier section has the same name: remove one")
        modules = sections[reader.take(_TEXT, "a section's name; comments begin with //")] = []
        reader.take("{", "{ after a section's name")
        while reader.next.kind != "}":
            modules.append(_module(reader))
        reader.take("}", "}")
        reader.take(";", "a semicolon after }")
    return sections


def _module(reader: _Reader) -> LoginModule:
    module = LoginModule(reader.take(_TEXT, "a login module, or }"), {})
    if reader.next.text.lower() not in _FLAGS:
        raise reader.error(f"expected one of {', '.join(_FLAGS)} after a login module")
    reader.take(_TEXT, "a flag")
    while reader.next.kind != ";":
        name = reader.take(_TEXT, "an option or a semicolon; put a value in double quotes")
        reader.take("=", "= after an option's name; put a name with @ in double quotes")
        module.options[name] = reader.take(_TEXT, "a value in double quotes")
    reader.take(";", "a semicolon")
    return module


class UnknownProperty(ValueError):
    """A value names a system property that is not given."""

    def __init__(self, name: str) -> None:
        super().__init__("${...} names a property that is not set")
        self.name = name


def expanded(value: str, properties: Mapping[str, str]) -> str:
    """Replace each `${NAME}` in an option's value with that system property, or raise
    ValueError."""

    def replacement(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0]
        if found[1] != "/" and found[1] not in properties:
            raise UnknownProperty(found[1])
        return "/" if found[1] == "/" else properties[found[1]]

    result = _PROPERTY.sub(replacement, value)
    if value and not result:
        raise ValueError("${...} names a property that is empty")
    return result
