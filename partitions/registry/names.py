"""Subjects in contexts. `:.staging:orders-value` is `orders-value` in the context `.staging`.

Each context has ids of its own. Subjects of the default context have no prefix. The prefix alone,
`:.staging:`, stands for the context's settings and mode.
"""

from __future__ import annotations

from typing import Final

DEFAULT: Final = "."
GLOBAL: Final = ".__GLOBAL"
"""It has no subjects, but the settings and the mode that all contexts inherit."""
ANY: Final = ":*:"
"""The prefix of searches in all contexts."""
_START: Final = ":."


def split(subject: str) -> tuple[str, str]:
    """The context, and the name in it."""
    if not subject.startswith(_START):
        return DEFAULT, subject
    context, _, name = subject[1:].partition(":")
    return context, name


def context_of(subject: str) -> str:
    """Its name begins with a dot."""
    return split(subject)[0]


def joined(context: str, name: str = "") -> str:
    """The subject as it is stored."""
    return name if context == DEFAULT else f":{context}:{name}"


def within(context: str, given: str) -> str:
    """The subject that a reference, an alias or a request means where this context is implied."""
    return joined(*split(given)) if given.startswith(_START) else joined(context, given)


def to_ask(referrer: str, given: str) -> str:
    """How a client names the subject of a reference. Its URL may imply a context too."""
    return given if given.startswith(_START) else joined(context_of(referrer), given)


def has_prefix(subject: str, prefix: str) -> bool:
    """A prefix only matches in its own context, unless it begins with ANY."""
    context, name = split(subject)
    if prefix.startswith(ANY):
        return name.startswith(prefix.removeprefix(ANY))
    wanted, start = split(prefix)
    return context == wanted and name.startswith(start)


def is_scope(subject: str | None) -> bool:
    """Does it stand for a whole context? None stands for the default one."""
    return not subject or not split(subject)[1]


def covers(scope: str | None, subject: str) -> bool:
    """Is the subject this one, or in the context that it stands for?"""
    if not is_scope(scope):
        return subject == scope
    return context_of(scope or "") in (GLOBAL, context_of(subject))
