"""Reads `sasl.jaas.config`: a login module of Java with its options.

The syntax is that of Java's StreamTokenizer, as in Kafka, and of two options with one name the last
one counts. Besides, names and values such as `user_a@example.org` or `1234` need no quotes.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

PLAIN_MODULE: Final = "org.apache.kafka.common.security.plain.PlainLoginModule"
KERBEROS_MODULE: Final = "com.sun.security.auth.module.Krb5LoginModule"
USER_PREFIX: Final = "user_"
GAP: Final = r"(?:\s|/\*[\s\S]*?(?:\*/|\Z)|/[^\n\r]*)*+"
"""White space and comments. In Java's tokenizer, a single slash also begins a comment."""
_QUOTED: Final = r""""(?:[^"\\]|\\[\s\S])*+"|'(?:[^'\\]|\\[\s\S])*+'"""
_BARE: Final = r"""(?:(?!/\*|//\s)[^\s"';{}])++"""
_NAME: Final = rf"{_QUOTED}|{_BARE.format('=')}"
_VALUE: Final = rf"{_QUOTED}|{_BARE.format('')}"
_HEAD: Final = re.compile(
    rf"""{GAP}({_NAME}){GAP}(["']?)(?i:required|requisite|sufficient|optional)\b\2"""
)
_OPTION: Final = re.compile(rf"{GAP}({_NAME}){GAP}=(?:(?=\s*/[/*\s]){GAP}|\s*)({_VALUE})")
_END: Final = re.compile(rf"{GAP};{GAP}")
_ESCAPE: Final = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", re.DOTALL)
_UNSAFE: Final = re.compile(r'[\0-\x1f"\\]')
_CONTROLS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


def plain_passwords(text: str) -> dict[str, str]:
    """Return PlainLoginModule's passwords by user, from its `user_NAME="..."` options.

    The options `username` and `password` are ignored: Kafka's brokers use them as clients. Raises
    ValueError, whose text has no password, if the syntax is invalid.
    """
    return {
        name.removeprefix(USER_PREFIX): value
        for name, value in _options(text, "PLAIN", PLAIN_MODULE).items()
        if name.startswith(USER_PREFIX)
    }


class KerberosLogin(NamedTuple):
    """The principal and the keytab file with which the broker authenticates to Kerberos."""

    principal: str
    keytab: str


def kerberos_login(text: str) -> KerberosLogin:
    """Read the options `principal` and `keyTab` of Krb5LoginModule. Raises ValueError if one is
    missing."""
    options = _options(text, "GSSAPI", KERBEROS_MODULE)
    principal, keytab = options.get("principal"), options.get("keyTab")
    if not principal or not keytab:
        raise ValueError(
            'the JAAS configuration needs principal="kafka/HOST@REALM" and keyTab="FILE"'
        )
    return KerberosLogin(principal, keytab)


def module_and_options(text: str) -> tuple[str, dict[str, str]]:
    """Parse the name and the options of any JAAS login module. Raises ValueError, whose text has no
    password, if the syntax is invalid."""
    module, options, end = module_at(text, 0)
    if end < len(text):
        raise _not_understood(text[:end])
    return module, options


def module_at(text: str, start: int) -> tuple[str, dict[str, str], int]:
    """Parse a login module that begins at `start`. Also return where the next one would begin."""
    head = _HEAD.match(text, start)
    if head is None:
        raise ValueError(
            'the JAAS configuration must look like: MODULE required name="value" ... ;'
        )
    position, options = head.end(), {}
    while (option := _OPTION.match(text, position)) is not None:
        position = option.end()
        options[_unquoted(option[1])] = _unquoted(option[2])
    if (end := _END.match(text, position)) is None:
        raise _not_understood(text[start:position])
    return _unquoted(head[1]), options, end.end()


def _not_understood(before: str) -> ValueError:
    return ValueError(
        f"option {before.count('=') + 1} is not understood: options are "
        'name="value", and a semicolon follows the last one'
    )


def _options(text: str, mechanism: str, module: str) -> dict[str, str]:
    found, options = module_and_options(text)
    if found != module:
        raise ValueError(
            "the JAAS configuration names the wrong module: "
            f"the login module of {mechanism} is {module}"
        )
    return options


def _unquoted(token: str) -> str:
    def character(escape: re.Match[str]) -> str:
        return chr(int(escape[1], 8)) if escape[1] else _CONTROLS.get(escape[2], escape[2])

    return _ESCAPE.sub(character, token[1:-1]) if token[0] in "\"'" else token


def module_text(module: str, options: Mapping[str, str]) -> str:
    """Write a value of `sasl.jaas.config`."""

    def quoted(text: str) -> str:
        return '"' + _UNSAFE.sub(lambda found: f"\\{ord(found[0]):03o}", text) + '"'

    pairs = [f"{quoted(name)}={quoted(value)}" for name, value in options.items()]
    return f"{module} required {' '.join(pairs)};"


def plain_text(passwords: Mapping[str, str]) -> str:
    """Write the value of `sasl.jaas.config` from which `plain_passwords` reads these users."""
    return module_text(PLAIN_MODULE, {USER_PREFIX + name: x for name, x in passwords.items()})
