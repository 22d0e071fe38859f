"""Finds the brokers' sections in a JAAS file.

    [LISTENER.]KafkaServer { MODULE FLAG name="value" ... ; ... };

Comments are Java's, and lines may also be commented out with #. Modules have the syntax of the
setting `sasl.jaas.config`, and other sections are not read. Errors never quote a value, which may
be a password.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from metadata.cluster.settings.authentication.jaas import GAP, module_at

_TOKEN: Final = re.compile(
    r'(?<![\w.$*-])(?P<quote>"?)(?P<name>(?:(?P<listener>[\w-]{1,64})\.)?KafkaServer)(?P=quote)'
    rf"{GAP}(?P<opens>\{{{GAP})?"
    r"|/\*[\s\S]*?(?:\*/|\Z)|[/#][^\n\r]*"  # A single slash also begins a comment.
    r'|"(?:[^"\\\n\r]|\\.)*+"?'  # The end of the line also ends a string.
)
_PROPERTY: Final = re.compile(r"\$\{\{.*?(?:\}\}|\Z)|\$\{([^}]*)\}", re.DOTALL)


class LoginModule(NamedTuple):
    """One entry of a section."""

    name: str
    options: dict[str, str]
    """The values as they are written: see `expanded`."""


class JaasSection(NamedTuple):
    """A section for brokers."""

    listener: str
    """In lower case. Empty for the general section."""
    place: str
    """Its line and name, for messages."""
    modules: list[LoginModule]
    problem: str
    """Why it cannot be read. Then it has no modules."""


def server_sections(text: str) -> Iterator[JaasSection]:
    """Yield the sections for brokers, except empty ones, which do not exist for Java."""
    position, line, counted = 0, 1, 0
    while found := _TOKEN.search(text, position):
        position = found.end()
        if not found["opens"]:
            continue
        line, counted = line + text.count("\n", counted, found.start()), found.start()
        modules, problem = [], ""
        try:
            while not text.startswith("}", position):
                name, options, position = module_at(text, position)
                modules.append(LoginModule(name, options))
        except ValueError as error:
            modules, problem = [], str(error)
        if modules or problem:
            place = f"line {line}: section {found['name']!r}"
            yield JaasSection((found["listener"] or "").lower(), place, modules, problem)


def expanded(value: str, properties: Mapping[str, str]) -> str:
    """Replace each `${NAME}` in an option's value with that system property, or raise
    ValueError."""

    def replacement(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0]
        if found[1] != "/" and found[1] not in properties:
            raise ValueError("${...} names a property that is not set")
        return "/" if found[1] == "/" else properties[found[1]]

    result = _PROPERTY.sub(replacement, value)
    if value and not result:
        raise ValueError("${...} names a property that is empty")
    return result
