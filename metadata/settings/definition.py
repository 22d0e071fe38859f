"""What a setting is: its definition, and the rules that turn text into values."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import NamedTuple, Protocol

from metadata.input.units import Unit, duration_ms, unit_of
from metadata.settings.addresses import Endpoint, VoterAddress
from metadata.settings.errors import InvalidConfig

ConfigValue = (
    bool
    | int
    | float
    | str
    | frozenset[str]
    | tuple[str, ...]
    | tuple[Endpoint, ...]
    | tuple[VoterAddress, ...]
    | None
)
"""A parsed value; None for an optional setting that is not set."""

VALUE_CHARACTERS_MAX = 32_768
STORED_BYTES_MAX = 32_767
"""Of a new dynamic value, as in Kafka: DescribeConfigs has no space for a longer string."""
_DECIMAL = re.compile(r"[+-]?([0-9]{1,20}(\.[0-9]{0,20})?|\.[0-9]{1,20})([eE][+-]?[0-9]{1,3})?")
_INT = re.compile(r"[+-]?[0-9]{1,20}")
BY_DURATION = "by_duration:"


class ConfigType(IntEnum):
    """Kafka's types of settings, with DescribeConfigs' numbers."""

    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7
    CLASS = 8
    PASSWORD = 9


_NUMBERS = (ConfigType.INT, ConfigType.SHORT, ConfigType.LONG, ConfigType.DOUBLE)


class Scope(Enum):
    """Who has the setting."""

    BROKER = "broker"
    TOPIC = "topic"
    BOTH = "topic and broker"
    """A topic's setting that defaults to a broker's setting."""
    GROUP = "group"


class SettingParser(Protocol):
    """Turns text into a value."""

    @property
    def allowed(self) -> str:
        """The allowed values, in words that complete "... is not"."""

    def parse(self, text: str) -> ConfigValue:
        """The value; ValueError, with a reason or empty, when the text is not allowed."""


@dataclass(frozen=True, slots=True)
class Whole:
    """A whole number, both bounds included."""

    low: int
    high: int

    @property
    def allowed(self) -> str:
        return f"a whole number from {self.low} to {self.high}"

    def parse(self, text: str) -> int:
        if not _INT.fullmatch(text) or not self.low <= int(text) <= self.high:
            raise ValueError
        return int(text)


@dataclass(frozen=True, slots=True)
class Decimal:
    """A number with a fraction."""

    low: int | None
    high: int | None

    @property
    def allowed(self) -> str:
        low = "" if self.low is None else f" from {self.low}"
        return f"a number{low}{'' if self.high is None else f' to {self.high}'}"

    def parse(self, text: str) -> float:
        if not _DECIMAL.fullmatch(text):
            raise ValueError
        value = float(text)
        too_low = self.low is not None and value < self.low
        if too_low or (self.high is not None and value > self.high):
            raise ValueError
        return value


@dataclass(frozen=True, slots=True)
class Boolean:
    """true or false, in any case."""

    @property
    def allowed(self) -> str:
        return "true or false"

    def parse(self, text: str) -> bool:
        lowered = text.lower()
        if lowered not in ("true", "false"):
            raise ValueError
        return lowered == "true"


@dataclass(frozen=True, slots=True)
class OneOfWords:
    """One of a set of words. `refused` has Kafka's other words, each with the reason for its
    refusal."""

    words: tuple[str, ...]
    refused: tuple[tuple[str, str], ...] = ()

    @property
    def allowed(self) -> str:
        return " or ".join(word or "empty" for word in self.words)

    def parse(self, text: str) -> str:
        for word, reason in self.refused:
            if word in [part.strip() for part in text.split(",")]:
                raise ValueError(reason)
        if text not in self.words:
            raise ValueError
        return text


@dataclass(frozen=True, slots=True)
class SomeOf:
    """Some of a set of words, or none, in any order. The value has them in the table's order."""

    words: tuple[str, ...]

    @property
    def allowed(self) -> str:
        return f"{' or '.join(self.words)}, several of them with commas, or nothing"

    def parse(self, text: str) -> str:
        given = {part.strip() for part in text.split(",")} if text else set()
        if not given <= set(self.words):
            raise ValueError
        return ",".join([word for word in self.words if word in given])


@dataclass(frozen=True, slots=True)
class Never:
    """A boolean of Kafka's that is only false here, with the reason."""

    reason: str

    @property
    def allowed(self) -> str:
        return "false"

    def parse(self, text: str) -> bool:
        if Boolean().parse(text):
            raise ValueError(self.reason)
        return False


@dataclass(frozen=True, slots=True)
class Lenient:
    """Takes what Kafka takes, although only the values of `own` have their whole effect. A number
    beyond these counts as the nearest of them, and any other value as `instead`. Releases below
    feature level 8 only accept the values of `own`."""

    own: SettingParser
    kafkas: SettingParser
    instead: str = ""

    @property
    def allowed(self) -> str:
        return self.kafkas.allowed

    def parse(self, text: str) -> ConfigValue:
        if self.is_own(text):
            return self.own.parse(text)
        value = self.kafkas.parse(text)
        if isinstance(self.own, Whole) and isinstance(value, int):
            return max(self.own.low, min(value, self.own.high))
        return self.own.parse(self.instead)

    def is_own(self, text: str) -> bool:
        """Does the value have its whole effect?"""
        try:
            self.own.parse(text)
        except ValueError:
            return False
        return True


@dataclass(frozen=True, slots=True)
class Pattern:
    """Text that fully matches a regular expression; `allowed` describes it in words."""

    expression: str
    allowed: str

    def parse(self, text: str) -> str:
        if not re.fullmatch(self.expression, text):
            raise ValueError
        return text


@dataclass(frozen=True, slots=True)
class Parsed:
    """Text with a parser of its own, whose ValueError carries the reason."""

    parser: Callable[[str], ConfigValue]
    allowed: str

    def parse(self, text: str) -> ConfigValue:
        return self.parser(text)


class Alias(NamedTuple):
    """Another name for a broker's setting; a value under it is multiplied by `factor`."""

    name: str
    factor: int


@dataclass(frozen=True, slots=True)
class ConfigDef:
    """The definition of one setting."""

    name: str
    """The topic's name for it when the scope includes topics, otherwise the broker's."""
    type: ConfigType
    default: str | None
    """As text; None: not set. `required` settings have no default."""
    scope: Scope
    rule: SettingParser
    documentation: str
    dynamic: bool = False
    """Can change while brokers run (a topic's always can)."""
    required: bool = False
    """The operator must give it: there is no sensible default."""
    synonym: str | None = None
    """The broker's name for a topic's setting, if it is different."""
    bounds: tuple[str, str] = ("", "")
    """Of a group's setting: the brokers' settings with its smallest and its largest value."""
    aliases: tuple[Alias, ...] = ()
    """Further names that are accepted in the broker's file, as Kafka accepts them."""
    kafka: bool = True
    """The name is Kafka's."""
    kafka_note: str = ""
    """Where the default or what is allowed differs from Kafka, and why."""
    effect: bool = True
    """The broker reads it. False: without effect, or not implemented yet."""
    hides_refused: bool = False
    """A refused value may hold a secret, as a URL with a password does: it is not repeated."""
    copied: bool = True
    """Restores and mirrors give it to a copy. They do not if it records a topic's own past."""
    side_effects: bool = False
    """It makes a cluster reach out, or move or remove something. Copies get it only on request."""
    read_only: bool = False
    """Our own code sets it on a topic. DescribeConfigs does not count it among the topic's own
    settings, which other tools copy and compare. A request that replaces all of those keeps it."""

    @property
    def broker_name(self) -> str:
        """The name in a broker's file and in a broker's dynamic configuration."""
        return self.synonym or self.name

    @property
    def unit(self) -> str:
        """What a number counts, if the name ends with it: "ms", "bytes", or ""."""
        last = self.name.rpartition(".")[2]
        return last if last in ("ms", "bytes") else ""

    @property
    def measure(self) -> Unit | None:
        """The unit of a duration, a size or a rate; None for other settings."""
        return unit_of(self.name) if self.type in _NUMBERS else None

    def plain(self, text: str, name: str = "") -> str:
        """What a person typed, as Kafka takes it: `7d` is 604800000 for `retention.ms`.

        Only input passes through here. Kafka's API and the metadata log have no units.
        """
        try:
            if self.measure is not None and text.strip():
                return self.measure.plain(text)
            if self.name.endswith("auto.offset.reset") and re.match(f"{BY_DURATION}[0-9]", text):
                seconds, rest = divmod(int(duration_ms(text.removeprefix(BY_DURATION))), 1000)
                return f"{BY_DURATION}PT{seconds}{f'.{rest:03}' if rest else ''}S"
        except ValueError as error:
            raise self._refusal(text, name or self.name, error) from error
        return text

    def parse(self, text: str, name: str = "") -> ConfigValue:
        """The value of `text`; InvalidConfig says the setting, the value and what is allowed.

        `name` is the name that the caller uses for the setting, if not `self.name`.
        """
        name = name or self.name
        if len(text) > VALUE_CHARACTERS_MAX:
            raise InvalidConfig(
                name,
                f"{name} has {len(text)} characters, at most {VALUE_CHARACTERS_MAX} are allowed",
            )
        try:
            return self.rule.parse(text.strip())
        except ValueError as error:
            raise self._refusal(text, name, error) from error

    def lesser_effect(self, text: str, name: str = "") -> str:
        """A sentence if an allowed `text` does less here than in Kafka, or else an empty text."""
        rule, name = self.rule, name or self.name
        if not isinstance(rule, Lenient) or rule.is_own(text.strip()):
            return ""
        if not self.effect:
            return f"{name} has no effect{self.documentation.removeprefix('No effect')}".rstrip(".")
        value = str(self.parse(text, name)).lower()
        reason = f": {rule.own.reason}" if isinstance(rule.own, Never) else ""
        return f"{name} = {text.strip()} counts as {value}{reason}"

    def _refusal(self, text: str, name: str, error: ValueError) -> InvalidConfig:
        reason = f": {error}" if str(error) else ""
        is_hidden = self.type is ConfigType.PASSWORD or self.hides_refused
        shown = "(hidden)" if is_hidden else repr(text[:80])
        return InvalidConfig(name, f"{name} = {shown} is not {self.rule.allowed}{reason}")

    def normal(self, text: str, name: str = "") -> str:
        """`text` as it is stored: checked like `parse`, and stripped. Padding could make a number
        thousands of characters long, and earlier releases cannot read a number like `.5`."""
        self.parse(text, name)
        if (size := len(text.strip().encode(errors="replace"))) > STORED_BYTES_MAX:
            name = name or self.name
            reason = f"{name} has {size} bytes, at most {STORED_BYTES_MAX} are allowed"
            raise InvalidConfig(name, reason)
        return self.shown(text) if self.type is ConfigType.DOUBLE else text.strip()

    def shown(self, text: str) -> str:
        """An allowed `text` as Kafka describes it: tools compare such texts."""
        text = text.strip()
        if self.type in (ConfigType.INT, ConfigType.SHORT, ConfigType.LONG):
            return str(int(text))
        if self.type is ConfigType.DOUBLE:
            return repr(float(text))
        if self.type is ConfigType.LIST:
            return ",".join(dict.fromkeys([item.strip() for item in text.split(",")]))
        return text.lower() if self.type is ConfigType.BOOLEAN else text

    def default_value(self) -> ConfigValue:
        """The default, parsed."""
        return None if self.default is None else self.parse(self.default)
