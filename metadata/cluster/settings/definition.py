"""Defines `ConfigDef`, which describes one setting, and the parsers that turn text into values."""

import re
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, replace
from enum import Enum, IntEnum, auto
from functools import cached_property
from typing import NamedTuple, Protocol

from metadata.cluster.settings.addresses import Endpoint, VoterAddress
from metadata.cluster.settings.errors import InvalidConfig
from metadata.input.units import Unit, Unparsable, duration_ms, unit_of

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

INT32 = 2**31 - 1
INT64 = 2**63 - 1
VALUE_CHARACTERS_MAX = 32_768
STORED_BYTES_MAX = 32_767
"""A new dynamic value has at most this many bytes, as in Kafka: DescribeConfigs cannot return a
longer string."""
_DECIMAL = re.compile(r"[+-]?([0-9]{1,20}(\.[0-9]{0,20})?|\.[0-9]{1,20})([eE][+-]?[0-9]{1,3})?")
_INT = re.compile(r"[+-]?[0-9]{1,20}")
BY_DURATION = "by_duration:"
KAFKA_DEFAULTS = "unsafe.kafka.defaults"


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
    """Says whether a setting belongs to brokers, topics or groups."""

    BROKER = "broker"
    TOPIC = "topic"
    BOTH = "topic and broker"
    """A topic's setting that defaults to a broker's setting."""
    GROUP = "group"


class SettingParser(Protocol):
    """Turns text into a value."""

    @property
    def allowed(self) -> str:
        """Describe the allowed values for error messages, as a phrase that completes "NAME = VALUE
        is not ..."."""

    def parse(self, text: str) -> ConfigValue:
        """Return the parsed value. Raises ValueError, optionally with a reason, if it is not
        allowed."""


@dataclass(frozen=True, slots=True)
class Whole:
    """Parses a whole number from `low` to `high`, both included."""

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
    """Parses a decimal number from `low` to `high`. A bound that is None does not apply."""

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
    """Parses `true` or `false`, ignoring case."""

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
    """Accepts exactly one of `words`. `refused` lists the other words that Kafka accepts, each with
    the reason why quorate does not."""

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
    """Accepts any subset of `words`, separated by commas. The result has them in the order of
    `words`."""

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
    """Parses a boolean setting of Kafka's that can only be false here. `true` is refused with
    `reason`."""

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
    """Parses a setting for which Kafka allows more values than quorate implements. It accepts all
    that the parser `kafkas` does, but only those that the parser `own` accepts have their full
    effect.

    A number outside the range of `own` is clamped to it, and any other value is treated as
    `instead`. Releases below feature level 8 only accept the values of `own`.
    """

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
        """Return whether quorate implements this value of the setting as it is. Other values that
        Kafka allows are accepted, but clamped or replaced."""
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
    """Parses text with a custom function, whose ValueError gives the reason for a refusal."""

    parser: Callable[[str], ConfigValue]
    allowed: str

    def parse(self, text: str) -> ConfigValue:
        return self.parser(text)


class Values(NamedTuple):
    """What a setting can be set to. The functions below cover the common types."""

    type: ConfigType
    default: str | None
    """None means unset, as for all `required` settings."""
    rule: SettingParser


def int32(default: int | None, *, low: int, high: int = INT32) -> Values:
    return Values(ConfigType.INT, None if default is None else str(default), Whole(low, high))


def int64(default: int, *, low: int, high: int = INT64) -> Values:
    return Values(ConfigType.LONG, str(default), Whole(low, high))


def boolean(*, default: bool) -> Values:
    return Values(ConfigType.BOOLEAN, str(default).lower(), Boolean())


def string(default: str | None, rule: SettingParser) -> Values:
    return Values(ConfigType.STRING, default, rule)


def password(rule: SettingParser) -> Values:
    return Values(ConfigType.PASSWORD, None, rule)


class PermissionOn(Enum):
    """The resource on which a setting needs a permission."""

    CLUSTER = auto()
    OWNER = auto()
    """The topic or group that gets the setting."""
    NAMED_TOPIC = auto()
    """The topic whose name is the setting's value."""


class SettingPermission(NamedTuple):
    """A permission that a client needs in order to give a setting."""

    any_of: tuple[str, ...]
    """Names of ACL operations, of which one is enough."""
    on: PermissionOn


class Alias(NamedTuple):
    """Another name for a broker's setting; a value under it is multiplied by `factor`."""

    name: str
    factor: int


@dataclass(frozen=True)
class ConfigDef:
    """The definition of one setting."""

    name: str
    """The topic-level name if topics have the setting, and otherwise the broker's or group's."""
    values: Values
    documentation: str
    _: KW_ONLY
    scope: Scope = Scope.BROKER
    dynamic: bool = False
    """True if the setting can change while brokers run, as every topic's setting can."""
    required: bool = False
    """True if the operator must give the setting, because there is no sensible default."""
    synonym: str | None = None
    """The name of the broker's setting that supplies the default, if the name differs."""
    bounds: tuple[str, str] = ("", "")
    """For a group's setting, the brokers' settings that give its minimum and its maximum."""
    aliases: tuple[Alias, ...] = ()
    """Further names that are accepted in the broker's file, as Kafka accepts them."""
    kafka: bool = True
    """True if Apache Kafka has a setting of this name."""
    kafka_note: str = ""
    """How the default or the allowed values differ from Kafka's."""
    kafka_default: str | None = None
    """The default on a broker with `unsafe.kafka.defaults`, if it differs: the value that behaves
    as Kafka does."""
    effect: bool = True
    """False if the broker does not read the setting: it has no effect, or is not implemented."""
    why_no_effect: str = ""
    """For a setting whose values are accepted and ignored, the reason."""
    hides_refused: bool = False
    """True if errors must not quote a refused value, because it may hold a secret, such as a
    password in a URL."""
    copied: bool = True
    """False if restores and mirrors leave the setting out, because it records the topic's own
    past."""
    side_effects: bool = False
    """True if the setting makes a cluster contact other systems, move or delete something, or
    refuse the copied topics. Restores and mirrors only copy such a setting on request."""
    permissions: tuple[SettingPermission, ...] = ()
    """What a client needs besides the permission to change the topic, group or brokers, because
    the setting makes brokers read or write other data on its behalf."""
    read_only: bool = False
    """True if quorate itself sets this on a topic.

    DescribeConfigs then does not list it among the topic's overrides, which other tools copy and
    compare. A request that replaces all overrides keeps it.
    """

    @property
    def type(self) -> ConfigType:
        return self.values.type

    @property
    def default(self) -> str | None:
        return self.values.default

    @property
    def rule(self) -> SettingParser:
        return self.values.rule

    @property
    def broker_name(self) -> str:
        """The name in a broker's file and in a broker's dynamic configuration."""
        return self.synonym or self.name

    @property
    def unit(self) -> str:
        """Return "ms" or "bytes" if the setting's name ends with that unit, or else an empty
        string."""
        last = self.name.rpartition(".")[2]
        return last if last in ("ms", "bytes") else ""

    @cached_property
    def measure(self) -> Unit | None:
        """The unit of a duration, a size or a rate; None for other settings."""
        return unit_of(self.name) if self.type in _NUMBERS else None

    def plain(self, text: str, name: str = "") -> str:
        """Convert a value with a unit to the plain form that Kafka takes: `7d` becomes 604800000
        for `retention.ms`.

        This is only for what people type. Kafka's API and the metadata log have no units.
        """
        try:
            if self.measure is not None and text.strip():
                return self.measure.plain(text)
            if self.name.endswith("auto.offset.reset") and re.match(f"{BY_DURATION}[0-9]", text):
                seconds, rest = divmod(int(duration_ms(text.removeprefix(BY_DURATION))), 1000)
                return f"{BY_DURATION}PT{seconds}{f'.{rest:03}' if rest else ''}S"
        except ValueError as error:
            raise self._wrong_amount(text, name or self.name, error) from error
        return text

    def _wrong_amount(self, text: str, name: str, error: ValueError) -> InvalidConfig:
        given = f"{name} = {text[:80]!r}"
        if not isinstance(error, Unparsable):
            return InvalidConfig(name, f"{given}: {error}")
        message = f"{given} is not {error.what}. Use {error.examples}"
        if "retention" in self.name and isinstance(self.rule, Whole) and self.rule.low < 0:
            message += ", or -1 for no limit"
        return InvalidConfig(name, message)

    def parse(self, text: str, name: str = "") -> ConfigValue:
        """Parse a value. Raises InvalidConfig, naming the setting, the value and what is allowed.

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

    def warning(self, text: str, name: str = "") -> str:
        """Return what to tell somebody who sets a valid value: that the setting has no effect, or
        the value a lesser one. Return "" if the value works as in Kafka."""
        if self.why_no_effect:
            return f"{name or self.name} has no effect in quorate: {self.why_no_effect}".rstrip(".")
        return self.lesser_effect(text, name)

    def lesser_effect(self, text: str, name: str = "") -> str:
        """Return a warning if an accepted value has less effect here than in Kafka, or else ""."""
        rule, name = self.rule, name or self.name
        if not isinstance(rule, Lenient) or rule.is_own(text.strip()):
            return ""
        if not self.effect:
            return self.warning(text, name)
        value = str(self.parse(text, name)).lower()
        reason = f": {rule.own.reason}" if isinstance(rule.own, Never) else ""
        return f"{name} = {text.strip()} counts as {value}{reason}"

    def _refusal(self, text: str, name: str, error: ValueError) -> InvalidConfig:
        reason = f": {error}" if str(error) else ""
        is_hidden = self.type is ConfigType.PASSWORD or self.hides_refused
        shown = "(hidden)" if is_hidden else repr(text[:80])
        return InvalidConfig(name, f"{name} = {shown} is not {self.rule.allowed}{reason}")

    def normal(self, text: str, name: str = "") -> str:
        """Validate a value like `parse`, and return the text to store.

        The text is stripped, since padding could make a number thousands of characters long.
        Decimals are normalized, since earlier releases cannot read a number like `.5`.
        """
        self.parse(text, name)
        if (size := len(text.strip().encode(errors="replace"))) > STORED_BYTES_MAX:
            name = name or self.name
            reason = f"{name} has {size} bytes, at most {STORED_BYTES_MAX} are allowed"
            raise InvalidConfig(name, reason)
        return self.shown(text) if self.type is ConfigType.DOUBLE else text.strip()

    def shown(self, text: str) -> str:
        """Format a valid value exactly as Kafka's DescribeConfigs does, because tools compare the
        texts."""
        text = text.strip()
        if self.type in (ConfigType.INT, ConfigType.SHORT, ConfigType.LONG):
            return str(int(text))
        if self.type is ConfigType.DOUBLE:
            return repr(float(text))
        if self.type is ConfigType.LIST:
            return ",".join(dict.fromkeys([item.strip() for item in text.split(",")]))
        return text.lower() if self.type is ConfigType.BOOLEAN else text

    def on_broker(self, static: Mapping[str, str]) -> ConfigDef:
        """Return this definition with the default that it has on a broker whose static settings
        are `static`."""
        if self.kafka_default is None:
            return self
        is_unsafe = static.get(KAFKA_DEFAULTS, "").strip().lower() == "true"
        return self._with_kafka_default if is_unsafe else self

    @cached_property
    def _with_kafka_default(self) -> ConfigDef:
        return replace(self, values=self.values._replace(default=self.kafka_default))

    def default_value(self) -> ConfigValue:
        """Return the parsed default, or None if the setting has none."""
        return self._parsed_default

    @cached_property
    def _parsed_default(self) -> ConfigValue:
        return None if self.default is None else self.parse(self.default)
