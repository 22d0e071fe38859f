"""Hides secrets in settings and logs before they go into a debug bundle or a bug report."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from metadata.input.files import InvalidFile
from metadata.input.settings_files import parse_settings

HIDDEN = "(redacted)"
PROBLEM_LINES_MAX = 1000

_WORDS = "pass|pwd|secret|token|credential|jaas"
"""A setting whose name contains one of these words is treated as a secret. `pass` covers password,
passwd and passphrase, and also some harmless names."""
_SECRET = re.compile(rf"{_WORDS}|key", re.IGNORECASE)
_USER = re.compile(r"://[^\s\"']{1,200}@")
"""A URL's credentials up to the last `@`, as a password may contain `/`, `,` or `@`."""
_QUERY = re.compile(r"(://[^\s\"'?]{1,300}\?)[^\s\"']+")
"""A URL's query is redacted because it may contain a signature."""
_PEM = re.compile(r"(-----BEGIN [A-Z ]{0,40}PRIVATE KEY-----)[^-]*")
_SPOKEN = re.compile(
    rf"((?:{_WORDS}|authorization)[\w.\-]{{0,64}}\\{{0,4}}[\"']?"
    r"\s{0,4}[=:]\s{0,4})"
    r"((?:basic|bearer)\s\S+|\[[^\]\n]*\]?|\\{1,4}\"[^\"\n]*\"?"
    r"|b?\"(?:[^\"\\\n]|\\.)*\"?|b?'(?:[^'\\\n]|\\.)*'?|\S+)",
    re.IGNORECASE,
)
"""`name=secret` in logs, where `key` alone is too common a word to count.

An unquoted value ends at the next space, since a comma or a bracket may belong to the secret.
"""
_FLAG = re.compile(
    rf"(--[\w-]{{0,30}}(?:{_WORDS})[\w-]{{0,30}} )(\"[^\"\n]*\"?|'[^'\n]*'?|[^\s-]\S*)",
    re.IGNORECASE,
)
"""`--password secret` in a command line."""
_NAME = re.compile(r"[a-z]+(\.[\w-]+)+")
_LINE = re.compile(r"\s*[\"']?([\w.\-]{1,100})[\"']?\s*=\s*(.{0,200})")


def is_secret(name: str) -> bool:
    """Return whether a setting's name suggests that its value is a secret."""
    return _SECRET.search(name) is not None


def value_of(name: str, value: Any) -> Any:
    """Return a setting's value with secrets redacted, including a URL's credentials and query."""
    if is_secret(name) and value is not None:
        return HIDDEN
    if isinstance(value, Mapping):
        return {key: value_of(str(key), each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [value_of(name, each) for each in value]
    if isinstance(value, bool | int | float) or value is None:
        return value
    return _QUERY.sub(rf"\g<1>{HIDDEN}", _USER.sub(f"://{HIDDEN}@", str(value)))


def log_text(text: str) -> str:
    """Return the text of a log with passwords, tokens and private keys redacted."""
    text = _FLAG.sub(rf"\g<1>{HIDDEN}", _PEM.sub(rf"\g<1>{HIDDEN}", text))
    return _USER.sub(f"://{HIDDEN}@", _SPOKEN.sub(rf"\g<1>{HIDDEN}", text))


def settings(text: str, known: Mapping[str, object], file: str = ".toml") -> dict[str, Any]:
    """Parse a settings file, and return {"settings": redacted values, "problem": an error or None}.

    In a file with a syntax error, any line could be the continuation of a secret. So the result
    then has only the lines that begin with a setting's name from `known`, and never comments.
    """
    try:
        values, is_kafkas = parse_settings(text, file)
    except InvalidFile as error:
        found = {name: value_of(name, value) for name, value in _lines(text) if name in known}
        return {"settings": found, "problem": error.cause}
    # In Java's format, the lines of a secret become names if their backslashes are missing.
    names = [name for name in values if not is_kafkas or name in known or _NAME.fullmatch(name)]
    return {"settings": {name: value_of(name, values[name]) for name in names}, "problem": None}


def _lines(text: str) -> Iterator[tuple[str, str]]:
    for line in text.splitlines()[:PROBLEM_LINES_MAX]:
        found = _LINE.match(line)
        if found is not None:
            yield found[1], found[2].strip()
