"""Reads a user's groups, which ACLs name as `Group:NAME`, from a token or from an LDAP entry.

A group that is left out would escape the ACLs that deny it something. So whatever is malformed or
incomplete fails the authentication, and is never skipped or truncated.
"""

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from partitions.broker.security.sasl.exchange import SaslFailed

if TYPE_CHECKING:
    from metadata.cluster.settings.authentication.java_regex import JavaPattern

GROUPS_MAX: Final = 1000
GROUP_CHARACTERS_MAX: Final = 1000
_NOT_TEXT: Final = re.compile(r"[\x00-\x1f\ud800-\udfff]")
_DN: Final = re.compile(r"[\w.-]+=")
_ESCAPE: Final = re.compile(rb"\\(?:([0-9A-Fa-f]{2})|(.))")


class GroupsClaim(NamedTuple):
    """The claim of a token that has the user's groups, as a list or in one string."""

    path: str
    """The claim's name. Dots lead into nested objects, as in `realm_access.roles`."""
    delimiter: str | None = ","
    """What separates the groups in a string. With None, a string is one group."""

    def read(self, claims: Mapping[str, Any], user: str) -> frozenset[str]:
        """Return the groups, or none if the claim is missing. Raise SaslFailed if it is malformed,
        or if the provider says that it has left groups out."""
        if self._is_left_out(claims):
            reason = f"the identity provider has left out the claim {self.path}: too many groups"
            raise SaslFailed(reason, user)
        found = _nested(claims, self.path)
        if found is None:
            return frozenset()
        if isinstance(found, str):
            parts = found.split(self.delimiter) if self.delimiter else [found]
            found = [part.strip() for part in parts]
        if not isinstance(found, list) or not all(isinstance(each, str) for each in found):
            reason = f"the token is invalid: {self.path} is not a string or a list of strings"
            raise SaslFailed(reason, user)
        return _checked(found, user)

    def _is_left_out(self, claims: Mapping[str, Any]) -> bool:
        """Beyond 200 groups, Microsoft Entra only says where to fetch them (a distributed claim of
        OpenID Connect), or sets `hasgroups`."""
        elsewhere = claims.get("_claim_names")
        if isinstance(elsewhere, dict) and any(
            f"{self.path}.".startswith(f"{name}.") for name in elsewhere
        ):
            return True
        return self.path == "groups" and claims.get("hasgroups") in (True, "true")


def _nested(claims: Mapping[str, Any], path: str) -> object:
    """Return the value at `path`, None if it is missing, or False if the path leads through
    something that is not an object.

    Names may contain dots themselves, as `https://example.org/groups` does, so the longest name
    that exists wins.
    """
    if path in claims:
        return claims[path]
    name = path
    while name := name.rpartition(".")[0]:
        inner = claims.get(name)
        if inner is not None:
            return isinstance(inner, dict) and _nested(inner, path[len(name) + 1 :])
    return None


def of_ldap_values(values: Iterable[bytes], pattern: JavaPattern, user: str) -> frozenset[str]:
    """Return the groups that the values of an attribute such as `memberOf` name.

    Only the values that the pattern matches count, and its first group is the name.
    """
    names = []
    try:
        for value in map(bytes.decode, values):
            name = pattern.first_group(value)
            if name is not None:
                names.append(_unescaped(name) if _DN.match(value) else name)
    except UnicodeDecodeError:
        raise SaslFailed("the name of a group on the LDAP server is not UTF-8", user) from None
    except TimeoutError:
        reason = "sasl.plain.ldap.user.memberof.attribute.pattern takes too long"
        raise SaslFailed(reason, user) from None
    return _checked(names, user)


def _unescaped(text: str) -> str:
    """Resolve the escapes in a part of a DN (RFC 4514)."""
    return _ESCAPE.sub(lambda found: found[2] or bytes([int(found[1], 16)]), text.encode()).decode()


def _checked(names: Iterable[str], user: str) -> frozenset[str]:
    groups = frozenset(filter(None, names))
    if len(groups) > GROUPS_MAX:
        raise SaslFailed(f"the user has {len(groups)} groups, and the limit is {GROUPS_MAX}", user)
    if any(len(name) > GROUP_CHARACTERS_MAX or _NOT_TEXT.search(name) for name in groups):
        reason = f"the name of a group is not a line of at most {GROUP_CHARACTERS_MAX} characters"
        raise SaslFailed(reason, user)
    return _shared(groups)


@lru_cache(maxsize=1024)
def _shared(groups: frozenset[str]) -> frozenset[str]:
    """Return one object for equal sets, so that a user's many connections keep only one copy."""
    return groups
