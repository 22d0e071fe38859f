"""Reads the subject and the expiry date of a certificate that OpenSSL has already verified.

The subject has the form of RFC 2253, most specific part first: `CN=alice,OU=Team A,C=CH`. Of the
many spellings that RFC 2253 allows, this is Java's.
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

EXPIRES_SOON: Final = timedelta(days=14)
"""A certificate should be renewed this long before it expires."""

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
"""The names of a subject's common attributes, by object identifier. Other attributes are formatted
as their object identifier and their encoding in hex."""
_ENCODINGS: Final = {
    0x0C: "utf-8",
    0x13: "ascii",
    0x14: "latin-1",
    0x16: "ascii",
    0x1B: "ascii",
    0x1E: "utf-16-be",
}
"""The encoding of each ASN.1 string type that Java formats as text in a subject. Java 17 decodes
all of them as UTF-8, which garbles the types 0x14 and 0x1E."""
_SPECIAL: Final = re.compile(r'([,=+<>#;"\\])')
_SPACES: Final = re.compile(r"^[ \r]+|[ \r]+\Z")
_CONTEXT_0, _UTC_TIME = 0xA0, 0x17


class Certificate(NamedTuple):
    """The fields of an X.509 certificate that quorate uses."""

    subject: str
    expires: datetime
    self_signed: bool
    """True if the issuer equals the subject."""
    issuer: str = ""


def parse_certificate(der: bytes) -> Certificate:
    """Parse a DER certificate that OpenSSL accepts. Raises ValueError if the bytes are no
    certificate."""
    try:
        ((_, _, certificate),) = _elements(der)
        _, _, body = next(_elements(certificate))
        fields = [element for element in _elements(body) if element[0] != _CONTEXT_0]
        _, _, issuer, validity, subject, *_ = fields  # serial number, algorithm: not needed
        _, (kind, _, end) = _elements(validity[2])
        expires = _time(kind, end.decode("ascii"))
        return Certificate(_name(subject[2]), expires, issuer[1] == subject[1], _name(issuer[2]))
    except (IndexError, StopIteration) as error:
        raise ValueError(
            "the data is not a certificate in DER format: a field is missing"
        ) from error


def _elements(data: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the type, the whole encoding and the content of each ASN.1 element in `data`."""
    at = 0
    while at < len(data):
        begin, kind, size = at, data[at], data[at + 1]
        at += 2
        if size >= 0x80:
            digits = size - 0x80
            size = int.from_bytes(data[at : at + digits], "big")
            at += digits
        if at + size > len(data):
            raise ValueError("the data is not a certificate in DER format: an element is cut short")
        yield kind, data[begin : at + size], data[at : at + size]
        at += size


def _time(kind: int, text: str) -> datetime:
    form = "%y%m%d%H%M%SZ" if kind == _UTC_TIME else "%Y%m%d%H%M%SZ"
    return datetime.strptime(text, form).replace(tzinfo=UTC)


def _name(subject: bytes) -> str:
    """Format an X.501 name as Java's X500Principal does."""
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
    """Decode an ASN.1 object identifier to its dotted form, such as 2.5.4.3."""
    numbers, number = [], 0
    for byte in encoded:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    first = min(numbers[0] // 40, 2)
    return ".".join(map(str, (first, numbers[0] - 40 * first, *numbers[1:])))
