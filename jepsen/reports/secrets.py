"""Removes secrets from the files of a run before they leave the user's hands."""

import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final
from urllib.parse import quote

from jepsen.plugins import options
from metadata.input import redaction

WORD_CHARS_MAX: Final = 7
"""A secret of up to this length may be part of any word or number, so only whole words count."""


class Secrets:
    """Hides the secrets that a run knows, and text that looks like one."""

    def __init__(self, known: Iterable[str]) -> None:
        forms = {form for secret in known for form in _forms(secret) if form}
        patterns = map(_pattern, sorted(forms, key=len, reverse=True))
        self._known = re.compile("|".join(patterns)) if forms else None

    def in_text(self, text: str) -> str:
        """Return a log, a message or a command without its secrets."""
        return redaction.log_text(self._without_known(text))

    def in_message(self, value: Any) -> Any:
        """Apply `in_text` to each string in a JSON value."""
        return _mapped(self.in_text, value)

    def in_data(self, value: Any) -> Any:
        """Hide only the known secrets in a JSON value, because its other strings are evidence."""
        return value if self._known is None else _mapped(self._without_known, value)

    def _without_known(self, text: str) -> str:
        return text if self._known is None else self._known.sub(redaction.HIDDEN, text)


def is_masked(value: object) -> bool:
    """Return whether a secret has been taken out of the recorded value of an option."""
    return isinstance(value, str) and (value == options.HIDDEN or redaction.HIDDEN in value)


def among(settings: Mapping[str, Any]) -> Iterator[str]:
    """Yield the values whose names suggest a secret."""
    for name, value in settings.items():
        if isinstance(value, str) and redaction.is_secret(name):
            yield value


def in_environment() -> Iterator[str]:
    """Yield the secrets that nodes inherit. Paths and short words, as of `PWD`, are none."""
    for value in among(os.environ):
        if len(value) > WORD_CHARS_MAX and not os.path.lexists(value):
            yield value


def _forms(secret: str) -> Iterator[str]:
    """Yield the ways in which a program may print a secret: as it is, in a URL, or in JSON."""
    for text in (secret, *secret.splitlines()):
        yield from (text.strip(), quote(text.strip(), safe=""), json.dumps(text.strip())[1:-1])


def _pattern(form: str) -> str:
    escaped = re.escape(form)
    return escaped if len(form) > WORD_CHARS_MAX else rf"(?<![^\W_]){escaped}(?![^\W_])"


def _mapped(change: Callable[[str], str], value: Any) -> Any:
    if isinstance(value, str):
        return change(value)
    if isinstance(value, Mapping):
        return {key: _mapped(change, each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [_mapped(change, each) for each in value]
    return value
