"""The client that has set up a share group's dead letters, as it is stored in a setting."""

import re
from typing import Final, NamedTuple
from urllib.parse import unquote

COPIES: Final = "errors.deadletterqueue.copy.record.enable"
OWNER: Final = "errors.deadletterqueue.owner"
_ESCAPED: Final = re.compile(r"[%\s]")


class DeadLetterOwner(NamedTuple):
    """All that ACLs know about a client. It is written as `User:alice Host:10.0.0.7 Group:a`, with
    percent-encoding for white space and `%` in names."""

    user: str
    host: str = ""
    groups: tuple[str, ...] = ()

    def __str__(self) -> str:
        words = [f"User:{self.user}", *[f"Group:{name}" for name in self.groups]]
        if self.host:
            words.insert(1, f"Host:{self.host}")
        return " ".join([_ESCAPED.sub(_percent_encoded, word) for word in words])

    @classmethod
    def parse(cls, text: str) -> DeadLetterOwner:
        """Raises ValueError."""
        found: dict[str, list[str]] = {"User": [], "Host": [], "Group": []}
        for word in text.split():
            kind, colon, name = word.partition(":")
            if kind not in found or not colon:
                raise ValueError("write a space in a name as %20")
            found[kind].append(unquote(name))
        if len(found["User"]) != 1 or len(found["Host"]) > 1:
            raise ValueError("it needs one user, and at most one host")
        return cls(found["User"][0], "".join(found["Host"]), tuple(found["Group"]))


def _percent_encoded(match: re.Match[str]) -> str:
    return "".join([f"%{byte:02X}" for byte in match[0].encode()])


def checked_owner(text: str) -> str:
    """Return the value of the setting, which may be empty. Raises ValueError."""
    return text and str(DeadLetterOwner.parse(text))
