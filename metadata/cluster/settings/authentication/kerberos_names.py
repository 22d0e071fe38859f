"""Turns Kerberos principals into user names: `sasl.kerberos.principal.to.local.rules`.

The first rule that fits a principal decides; one that fits none cannot authenticate. A rule is
DEFAULT, the first part of principals of the broker's own realm, or has the form of MIT's
`auth_to_local`:

    RULE:[2:$1.$2@$0](.*@EXAMPLE\\.ORG)s/@.*//L

This is for principals of 2 parts, and makes `host/a@EXAMPLE.ORG` the user `host.a`.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from metadata.cluster.settings.authentication.java_regex import JavaPattern, Replacement

_PRINCIPAL: Final = re.compile(r"([^/@]+)(?:/([^/@]+))?@([^/@]+)")
_RULE: Final = re.compile(
    r"RULE:\[([0-9]{1,9}):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?([LU])?"
)
_PART: Final = re.compile(r"\$([0-9]{1,9})")


class _Rule(NamedTuple):
    parts: int
    format: str
    match: JavaPattern | None
    old: JavaPattern | None
    new: Replacement
    every: bool
    case: str | None

    def apply(self, parts: Sequence[str]) -> str | None:
        if len(parts) - 1 != self.parts:
            return None
        name = _PART.sub(lambda number: parts[int(number[1])], self.format)
        if self.match is not None and not self.match.matches(name):
            return None
        if self.old is not None:
            name = self.old.replace(name, self.new, every=self.every)
        return {"L": name.lower(), "U": name.upper()}.get(self.case or "", name)


class NameRules:
    """Maps Kerberos principals to user names, by the first of its rules that matches."""

    def __init__(self, texts: Sequence[str]) -> None:
        """Parse the rules. Raises ValueError if one is invalid."""
        self._rules = [None if text == "DEFAULT" else _parse(text) for text in texts]
        """In this list, None stands for the rule DEFAULT."""

    def user(self, principal: str, own_realm: str) -> str | None:
        """Return the principal's user name, or None if no rule matches or the result still has a
        realm or host. Raises TimeoutError if a pattern takes too long."""
        found = _PRINCIPAL.fullmatch(principal)
        if found is None:
            return None
        first, second, realm = found.groups()
        parts = [realm, first] if second is None else [realm, first, second]
        for rule in self._rules:
            if rule is not None:
                name = rule.apply(parts)
            else:
                name = first if realm == own_realm else None
            if name is not None:
                return name if name and not re.search("[/@]", name) else None
        return None


def _parse(text: str) -> _Rule:
    found = _RULE.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is neither DEFAULT nor RULE:[N:FORMAT](PATTERN)s/OLD/NEW/")
    parts, form, match, old, new, repeat, case = found.groups()
    if any(int(number) > int(parts) for number in _PART.findall(form)):
        raise ValueError(
            f"the rule {text!r} uses a part that its principals do not have: they have only {parts}"
        )
    try:
        wanted, replaced = [None if each is None else JavaPattern(each) for each in (match, old)]
        replacement = [] if replaced is None else replaced.replacement(new, strict=True)
    except ValueError as error:
        raise ValueError(f"{text!r}: {error}") from error
    return _Rule(int(parts), form, wanted, replaced, replacement, bool(repeat), case)
