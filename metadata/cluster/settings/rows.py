"""Turns the compact rows that list Kafka's unused settings into full definitions."""

from dataclasses import dataclass
from typing import NamedTuple

from metadata.cluster.settings.definition import (
    Boolean,
    ConfigDef,
    ConfigType,
    Decimal,
    Lenient,
    OneOfWords,
    Pattern,
    Scope,
    SettingParser,
    Values,
    Whole,
)

MAX = str(2**63 - 1)
_WIDTHS = {ConfigType.SHORT: 16, ConfigType.INT: 32, ConfigType.LONG: 64}
_TEXT = Pattern(r"[^\x00-\x1f]{0,255}", "text of at most 255 characters")
_LONG_TEXT = Pattern(r"[^\x00-\x1f]*", "text")
_PLAIN = (ConfigType.BOOLEAN, ConfigType.DOUBLE)


class UnreadSetting(NamedTuple):
    """A setting of Kafka's that quorate does not read."""

    name: str
    """As `ConfigDef.name`."""
    type: ConfigType
    default: str | None
    low: int | None = None
    """The smallest number allowed; None for the minimum of the type."""
    high: int | None = None
    words: tuple[str, ...] = ()
    """Only these texts are allowed, if any are listed. An unavailable setting also allows its
    default."""
    broker: str | None = None
    """The broker's name for a setting that both topics and brokers have."""
    scope: Scope = Scope.BROKER
    """Ignored if `broker` has a name, because then both topics and brokers have the setting."""
    dynamic: bool = False
    side_effects: bool = False


@dataclass(frozen=True, slots=True)
class OnlyDefault:
    """Parses a setting of a Kafka feature that quorate lacks. It accepts only the values in
    `accepted`, such as Kafka's default, ignoring case and spaces. Other values are refused, with
    `missing` as the reason."""

    accepted: tuple[str, ...]
    missing: str

    @property
    def allowed(self) -> str:
        return "possible"

    def parse(self, text: str) -> str:
        if _plain(text) not in ("", *map(_plain, self.accepted)):
            raise ValueError(self.missing)
        return text


def _plain(text: str) -> str:
    return "".join(text.split()).lower()


def without_effect(row: UnreadSetting, reason: str) -> ConfigDef:
    """The definition of a setting that is accepted, stored and shown, but has no effect."""
    return _definition(row, _rule(row), f"No effect: {reason}", reason)


def unavailable(row: UnreadSetting, missing: str) -> ConfigDef:
    """The definition of a setting that only accepts Kafka's default."""
    rule = OnlyDefault((row.default or "", *row.words), missing)
    return _definition(row, rule, f"Only the default is accepted: {missing}.")


def harmless(row: UnreadSetting, missing: str) -> ConfigDef:
    """Return the definition of a setting for a Kafka feature that quorate lacks, where ignoring the
    value does no harm. Any value of the setting's type is accepted, and has no effect. `missing`
    explains what is not implemented."""
    kafkas = _rule(row) if row.type in _WIDTHS or row.type in _PLAIN else _LONG_TEXT
    rule = Lenient(unavailable(row, missing).rule, kafkas, instead=row.default or "")
    return _definition(row, rule, f"No effect: {missing}.", missing)


def _definition(
    row: UnreadSetting, rule: SettingParser, documentation: str, why_no_effect: str = ""
) -> ConfigDef:
    return ConfigDef(
        row.name,
        Values(row.type, row.default, rule),
        documentation,
        scope=Scope.BOTH if row.broker else row.scope,
        dynamic=row.dynamic or row.broker is not None or row.scope is Scope.TOPIC,
        synonym=row.broker,
        effect=False,
        why_no_effect=why_no_effect,
        side_effects=row.side_effects,
    )


def _rule(row: UnreadSetting) -> SettingParser:
    if row.type is ConfigType.BOOLEAN:
        return Boolean()
    if row.type is ConfigType.DOUBLE:
        return Decimal(row.low, row.high)
    if row.type in _WIDTHS:
        limit = 2 ** (_WIDTHS[row.type] - 1)
        low = -limit if row.low is None else row.low
        return Whole(low, limit - 1 if row.high is None else row.high)
    return OneOfWords(row.words) if row.words else _TEXT
