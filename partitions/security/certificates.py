"""Names of clients that present a certificate: the subject, and rules that shorten it.

Kafka's access rules name such clients by the certificate's subject in the form of RFC 2253, most
specific part first: `User:CN=alice,OU=Team A,C=CH`. Of the many spellings that RFC 2253 allows this
is Java's, so that rules of an existing cluster apply unchanged.

OpenSSL has verified a certificate before it is read here.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from metadata.settings.logins.java_regex import JavaPattern, Replacement
from partitions.security.authorizer import ANONYMOUS, Principal
from raftlog.errors import Misconfigured, PeerFault

EXPIRES_SOON: Final = timedelta(days=14)
"""A certificate should be renewed this long before its end."""

_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
"""Other attributes are written with their number and their encoding."""
_ENCODINGS: Final = {
    0x0C: "utf-8",
    0x13: "ascii",
    0x14: "latin-1",
    0x16: "ascii",
    0x1B: "ascii",
    0x1E: "utf-16-be",
}
"""The types of ASN.1 that Java writes as text. Java 17 takes all of them for UTF-8, which garbles
0x14 and 0x1E."""
_SPECIAL: Final = re.compile(r'([,=+<>#;"\\])')
_SPACES: Final = re.compile(r"^[ \r]+|[ \r]+\Z")
_CONTEXT_0, _UTC_TIME = 0xA0, 0x17


# --- certificates


class Certificate(NamedTuple):
    """What quorate reads of a certificate."""

    subject: str
    expires: datetime
    self_signed: bool
    """Whether it names no other issuer than itself."""


def parse_certificate(der: bytes) -> Certificate:
    """Read a certificate that OpenSSL accepts; ValueError if it is none."""
    try:
        ((_, _, certificate),) = _elements(der)
        _, _, body = next(_elements(certificate))
        fields = [element for element in _elements(body) if element[0] != _CONTEXT_0]
        _, _, issuer, validity, subject, *_ = fields  # serial number, algorithm: not needed
        _, (kind, _, end) = _elements(validity[2])
        expires = _time(kind, end.decode("ascii"))
        return Certificate(_name(subject[2]), expires, self_signed=issuer[1] == subject[1])
    except (IndexError, StopIteration) as error:
        raise ValueError("not a certificate") from error


def _elements(data: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """The ASN.1 elements in `data`: type, whole encoding, and content."""
    at = 0
    while at < len(data):
        begin, kind, size = at, data[at], data[at + 1]
        at += 2
        if size >= 0x80:
            digits = size - 0x80
            size = int.from_bytes(data[at : at + digits], "big")
            at += digits
        if at + size > len(data):
            raise ValueError("not a certificate")
        yield kind, data[begin : at + size], data[at : at + size]
        at += size


def _time(kind: int, text: str) -> datetime:
    form = "%y%m%d%H%M%SZ" if kind == _UTC_TIME else "%Y%m%d%H%M%SZ"
    return datetime.strptime(text, form).replace(tzinfo=UTC)


def _name(subject: bytes) -> str:
    """An X.501 name as Java's X500Principal writes it."""
    parts = ["+".join(map(_attribute, _elements(part))) for _, _, part in _elements(subject)]
    return ",".join(reversed(parts))


def _attribute(element: tuple[int, bytes, bytes]) -> str:
    (_, _, number), (kind, encoded, value) = _elements(element[2])
    name = _dotted(number)
    if name not in _KEYWORDS or kind not in _ENCODINGS:
        return f"{_KEYWORDS.get(name, name)}=#{encoded.hex()}"
    text = _SPECIAL.sub(r"\\\1", value.decode(_ENCODINGS[kind], "replace"))
    text = _SPACES.sub(lambda spaces: "\\" + "\\".join(spaces[0]), text)
    return f"{_KEYWORDS[name]}={text}".replace("\0", "\\00")


def _dotted(encoded: bytes) -> str:
    """An object identifier, such as 2.5.4.3."""
    numbers, number = [], 0
    for byte in encoded:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    first = min(numbers[0] // 40, 2)
    return ".".join(map(str, (first, numbers[0] - 40 * first, *numbers[1:])))


# --- ssl.principal.mapping.rules

_RULE: Final = re.compile(
    r"[\s,]*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,[\s,]*|$)"
)


class _Rule(NamedTuple):
    pattern: JavaPattern | None
    """None: DEFAULT, the subject itself."""
    replacement: Replacement
    case: str

    def apply(self, subject: str) -> str | None:
        if self.pattern is None:
            return subject
        if not self.pattern.matches(subject):
            return None
        name = self.pattern.replace(subject, self.replacement, every=True)
        return {"L": name.lower(), "U": name.upper()}.get(self.case, name)


class PrincipalRules:
    """Turns the subject of a certificate into a principal, by the first rule that matches."""

    def __init__(self, text: str) -> None:
        """`text`: as in `ssl.principal.mapping.rules`. Raises Misconfigured."""
        self._rules: list[_Rule] = []
        at = 0
        while at < len(text):
            match = _RULE.match(text, at)
            if match is None:
                raise Misconfigured(
                    "ssl.principal.mapping.rules: expected DEFAULT or RULE:pattern/replacement/, "
                    f"then L, U or nothing, at {text[at : at + 80]!r}"
                )
            self._rules.append(
                _Rule(None, [], "") if match[1] else _compiled(*match.group(2, 3, 4))
            )
            at = match.end()

    def principal(self, certificate: bytes | None) -> Principal:
        """The principal of a client with this certificate. PeerFault: no rule matches."""
        if certificate is None:
            return ANONYMOUS
        subject = parse_certificate(certificate).subject
        try:
            for rule in self._rules:
                name = rule.apply(subject)
                if name is not None:
                    return Principal("User", name)
        except TimeoutError:
            raise PeerFault(
                f"a pattern in ssl.principal.mapping.rules takes too long for {subject!r}: avoid "
                "repetitions inside of repetitions"
            ) from None
        raise PeerFault(f"no rule of ssl.principal.mapping.rules matches {subject!r}")


def _compiled(pattern: str, replacement: str, case: str) -> _Rule:
    try:
        compiled = JavaPattern(pattern)
        return _Rule(compiled, compiled.replacement(replacement, strict=False), case)
    except ValueError as error:
        raise Misconfigured(
            f"ssl.principal.mapping.rules: {pattern!r} with {replacement!r}: {error}"
        ) from error
