"""Derives the principal of a TLS client from its certificate's subject, by
`ssl.principal.mapping.rules`.

Kafka's ACLs name such clients by the subject as Java writes it
(`raftlog.engine.network.certificates`): `User:CN=alice,OU=Team A,C=CH`.
"""

import re
from typing import Final, NamedTuple

from metadata.cluster.settings.authentication.java_regex import JavaPattern, Replacement
from partitions.broker.security.authorizer import ANONYMOUS, Principal
from raftlog.engine.network.certificates import parse_certificate
from raftlog.errors import Misconfigured, PeerFault

_RULE: Final = re.compile(
    r"[\s,]*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,[\s,]*|$)"
)


class _Rule(NamedTuple):
    pattern: JavaPattern | None
    """What a certificate's subject must match. It is None for the rule DEFAULT, which uses the
    whole subject as the principal's name."""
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
        """Parse the value of `ssl.principal.mapping.rules`. Raise Misconfigured if it is
        invalid."""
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
        """Return the principal of a client with this certificate, or ANONYMOUS without one. Raise
        PeerFault if no rule in ssl.principal.mapping.rules matches the certificate's subject, or a
        rule's regular expression times out."""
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
