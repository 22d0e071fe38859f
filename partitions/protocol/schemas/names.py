"""Parses and builds the names of subjects in contexts, which are the registry's namespaces.

`:.staging:orders-value` is the subject `orders-value` in the context `.staging`. Each context has
its own schema ids. Subjects of the default context have no prefix. The prefix alone, `:.staging:`,
stands for the context's config and mode.
"""

from typing import Final

DEFAULT: Final = "."
GLOBAL: Final = ".__GLOBAL"
"""The global context has no subjects. It holds the config and mode that all contexts inherit."""
ANY: Final = ":*:"
"""A subject prefix that begins with this wildcard searches all contexts."""
_START: Final = ":."


def split(subject: str) -> tuple[str, str]:
    """Split a subject into its context and its name: `:.staging:a` gives `.staging` and `a`."""
    if not subject.startswith(_START):
        return DEFAULT, subject
    context, _, name = subject[1:].partition(":")
    return context, name


def context_of(subject: str) -> str:
    """Return the name of a subject's context, such as `.staging`, or `.` for the default
    context."""
    return split(subject)[0]


def joined(context: str, name: str = "") -> str:
    """Return the stored name of a subject in a context: `:.staging:a`, or `a` in the default
    one."""
    return name if context == DEFAULT else f":{context}:{name}"


def within(context: str, given: str) -> str:
    """Return the full name under which the subject `given` is stored. The subject belongs to
    `context` (a namespace of subjects), unless `given` has its own prefix such as `:.staging:`."""
    return joined(*split(given)) if given.startswith(_START) else joined(context, given)


def to_ask(referrer: str, given: str) -> str:
    """Return the subject name under which a client can fetch a referenced schema. `given` is the
    subject in the reference, and `referrer` is the subject of the schema that has the reference.

    A name without a context (a namespace of subjects) gets the referrer's. Unlike in `within`, an
    explicit default context is kept, because the client's URL may imply another.
    """
    return given if given.startswith(_START) else joined(context_of(referrer), given)


def has_prefix(subject: str, prefix: str) -> bool:
    """Return whether a subject starts with `prefix`, and is in the same context as the prefix.

    A prefix that begins with ANY matches in every context.
    """
    context, name = split(subject)
    if prefix.startswith(ANY):
        return name.startswith(prefix.removeprefix(ANY))
    wanted, start = split(prefix)
    return context == wanted and name.startswith(start)


def is_scope(subject: str | None) -> bool:
    """Return whether the name stands for a whole context, as `:.staging:` and None (default) do."""
    return not subject or not split(subject)[1]


def covers(scope: str | None, subject: str) -> bool:
    """Return whether `scope` includes `subject`: it is that subject itself, the subject's context
    (its namespace), or the global context from which all others inherit."""
    if not is_scope(scope):
        return subject == scope
    return context_of(scope or "") in (GLOBAL, context_of(subject))
