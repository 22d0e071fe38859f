"""A broker's settings from its file, the environment and flags, in rising precedence.

The caller reads the file and the environment; this module only parses. All problems are reported
together, each with the place where the setting was written.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, NamedTuple

from metadata.cluster.settings.addresses import Endpoint, VoterAddress, parse_address
from metadata.cluster.settings.consistency import inconsistencies
from metadata.cluster.settings.definition import ConfigValue
from metadata.cluster.settings.environment import (
    is_injected,
    setting_name,
    unused_variables,
    variable_part,
)
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.security import LISTENER_PREFIX, listener_value, protocols_of
from metadata.cluster.settings.table import (
    ALIASES,
    BROKER_CONFIGS,
    broker_definition,
    every_broker_config,
    suggestion,
)
from metadata.input.files import SETTINGS, InvalidFile
from metadata.input.settings_files import SettingsFile, as_text, parse_settings
from metadata.input.text import is_utf8, printable
from metadata.input.units import is_bare
from raftlog.errors import Misconfigured

ENVIRONMENT_PREFIX = "QUORATE_"
_PROBLEMS_SHOWN = 20
_PROBLEMS_MAX = 100
"""Checking stops after this many problems, since suggesting a name takes milliseconds for each."""


class InvalidSettings(Misconfigured):
    """The settings cannot be used; `problems` has one sentence for each."""

    def __init__(self, problems: tuple[str, ...]) -> None:
        """The message shows at most twenty of the problems."""
        shown = problems[:_PROBLEMS_SHOWN]
        more = len(problems) - len(shown)
        lines = [f"- {printable(problem)}" for problem in shown] + (
            [f"- and {more} more"] if more else []
        )
        super().__init__("\n".join(["the broker's settings cannot be used:", *lines]))
        self.problems = problems


class SettingOrigin(NamedTuple):
    """Where a setting was written."""

    location: str
    """The settings file's name, "environment" or "flag"."""
    key: str
    """The setting's name or variable, as the operator wrote it."""

    def __str__(self) -> str:
        return f"{self.location}: {self.key}"


class _Given(NamedTuple):
    origin: SettingOrigin
    text: str


@dataclass(frozen=True, slots=True)
class BrokerSettings:
    """A broker's settings, every value checked. An unknown name is a KeyError, a wrong type a
    TypeError: both are bugs of the caller."""

    static: Mapping[str, str]
    """What the operator gave in the file, the environment or flags. Dynamic settings override
    it."""
    origins: Mapping[str, SettingOrigin]
    """Where each setting in `static` was written."""
    values: Mapping[str, ConfigValue]
    """The value at start-up of every setting that the broker reads."""
    warnings: tuple[str, ...] = ()
    """About settings in the file or the environment that are ignored, or not applied as given."""
    count_in_file: int = 0
    """The number of settings that are written in the file."""

    def integer(self, name: str) -> int:
        """The value of a numeric setting."""
        value = self.values[name]
        if type(value) is not int:
            raise TypeError(f"{name} is not a number: {value!r}")
        return value

    def switch(self, name: str) -> bool:
        """The value of a boolean setting."""
        value = self.values[name]
        if type(value) is not bool:
            raise TypeError(f"{name} is not a boolean: {value!r}")
        return value

    def text(self, name: str) -> str:
        """The value of a text setting that is set."""
        value = self.values[name]
        if type(value) is not str:
            raise TypeError(f"{name} is not text: {value!r}")
        return value

    def optional_text(self, name: str) -> str | None:
        """The value of a text setting, or None when it is not set."""
        return None if self.values[name] is None else self.text(name)

    @property
    def listeners(self) -> tuple[Endpoint, ...]:
        """Listeners for clients, in the order given."""
        return self._endpoints("listeners")

    @property
    def advertised_listeners(self) -> tuple[Endpoint, ...]:
        """Addresses that clients are given, in the order of `listeners`. Port 0 stands for the port
        that the listener gets when it is bound."""
        given = {e.name: e for e in self._endpoints("advertised.listeners")}
        return tuple([given.get(e.name, e) for e in self.listeners])

    @property
    def security_protocols(self) -> dict[str, str]:
        """Security protocol by listener name."""
        return protocols_of(self.values)

    @property
    def peer_listener(self) -> Endpoint:
        """The listener for other brokers."""
        return Endpoint("PEER", *parse_address(self.text("peer.listener")))

    @property
    def peer_advertised_listener(self) -> Endpoint:
        """The address that other brokers are given."""
        given = self.optional_text("peer.advertised.listener")
        return self.peer_listener if given is None else Endpoint("PEER", *parse_address(given))

    @property
    def admin_listener(self) -> Endpoint | None:
        """Return the address of the HTTP endpoints for metrics and probes, or None if they are
        off."""
        return self._optional_address("admin.listener")

    @property
    def store_listener(self) -> Endpoint | None:
        """Return the address for clients of the embedded key-value store, or None if it is off."""
        return self._optional_address("store.listener")

    @property
    def store_etcd_listener(self) -> Endpoint | None:
        """Return the address of the key-value store's etcd API, or None if it is off."""
        return self._optional_address("store.etcd.listener")

    @property
    def bootstrap(self) -> tuple[str, ...]:
        """Return the peer addresses through which this broker can join an existing cluster."""
        return tuple(map(str, _items(self.values["controller.quorum.bootstrap.servers"])))

    def of_listener(self, listener: str, name: str, mechanism: str = "") -> ConfigValue:
        """Return a setting's value for a listener and a SASL mechanism. The most specific name
        wins."""
        value: ConfigValue = listener_value(self.values, listener, name, mechanism)
        return value

    @property
    def voters(self) -> tuple[VoterAddress, ...]:
        """The initial voters of the metadata quorum; empty when not given."""
        given = self.values["controller.quorum.voters"]
        return tuple([voter for voter in _items(given) if isinstance(voter, VoterAddress)])

    def _optional_address(self, name: str) -> Endpoint | None:
        given = self.optional_text(name)
        return Endpoint(name, *parse_address(given)) if given else None

    def _endpoints(self, name: str) -> tuple[Endpoint, ...]:
        return tuple([e for e in _items(self.values[name]) if isinstance(e, Endpoint)])


def _items(value: ConfigValue) -> tuple[object, ...]:
    return value if isinstance(value, tuple) else ()


def load_settings(
    file_text: str | None = None,
    environment: Mapping[str, str] = MappingProxyType({}),
    flags: Mapping[str, str] = MappingProxyType({}),
    *,
    file_name: str = "the settings file",
    ignored_environment: tuple[str, ...] = (),
    host_name: Callable[[], str] = lambda: "localhost",
) -> BrokerSettings:
    """The settings of `file_text`, overridden by `environment` (variables that start with
    QUORATE_, except `ignored_environment`), overridden by `flags` (by setting name).

    `host_name` is advertised for a listener without a host in Kafka's `server.properties`.
    Raises InvalidSettings with everything that is wrong.
    """
    problems: list[str] = []
    warnings = [*filter(None, [unused_variables(environment)])]
    file = _parsed(file_text or "", file_name)
    above = _resolve(_from_environment(environment, ignored_environment, problems), problems)
    above |= _resolve(_from_flags(flags), problems)
    if file.is_kafkas:
        below = _from_kafkas_file(file, file_name, above, host_name(), problems, warnings)
    else:
        below = _from_file(file, file_name, problems)
    given = _resolve(below, problems) | above
    values = _parse(given, problems)
    if not problems:
        problems += inconsistencies(values)
    if problems:
        raise InvalidSettings(tuple(problems))
    warnings += _fit_largest_request(values, given)
    for name, item in given.items():
        definition = broker_definition(name)
        is_told = file.is_kafkas and name not in above and not definition.effect
        is_true = name == "process.roles"  # The roles that are accepted are those of a broker.
        if not (is_told or is_true) and (sentence := definition.warning(item.text, name)):
            warnings.append(sentence)
    return BrokerSettings(
        static=MappingProxyType({name: item.text for name, item in given.items()}),
        origins=MappingProxyType({name: item.origin for name, item in given.items()}),
        values=MappingProxyType(values),
        warnings=tuple(warnings),
        count_in_file=len(file.values),
    )


def _fit_largest_request(values: dict[str, Any], given: Mapping[str, _Given]) -> list[str]:
    """Raise `queued.max.request.bytes` to at least twice `socket.request.max.bytes`, because the
    largest requests may only use half of that memory (see `request_budget`). Return a warning if
    this overrides a limit that the operator has set."""
    queued, request = "queued.max.request.bytes", "socket.request.max.bytes"
    if values[queued] >= 2 * values[request]:
        return []
    values[queued] = 2 * values[request]
    if queued not in given or int(given[queued].text) <= 0:
        return []
    return [f"{queued} = {given[queued].text} counts as {values[queued]}, twice {request}"]


def environment_name(name: str) -> str:
    """The environment variable of a setting: `log.dirs` is QUORATE_LOG_DIRS."""
    return ENVIRONMENT_PREFIX + variable_part(name)


def _by_variable(names: Iterable[str]) -> dict[str, str]:
    return {environment_name(name): name for name in names}


_BY_VARIABLE = _by_variable((*BROKER_CONFIGS, *ALIASES))


def _parsed(text: str, location: str) -> SettingsFile:
    """Parse the settings file. A syntax error raises InvalidSettings at once, as the only
    problem."""
    if len(text) > SETTINGS.bytes_max:
        raise InvalidSettings((f"{location}: larger than {SETTINGS.bytes_max} characters",))
    try:
        return parse_settings(text, location)
    except InvalidFile as error:
        raise InvalidSettings((str(error),)) from error


def _from_file(
    file: SettingsFile, location: str, problems: list[str]
) -> Iterator[tuple[str, _Given]]:
    for name, value in file.values.items():
        text = as_text(value, ";" if name == "super.users" else ",")
        if text is None:
            problems.append(
                f"{location}: {name} is neither text, a number, true/false nor a list of these"
            )
        else:
            yield name, _Given(SettingOrigin(location, name), text)


def _from_kafkas_file(
    file: SettingsFile,
    location: str,
    above: Mapping[str, _Given],
    host: str,
    problems: list[str],
    warnings: list[str],
) -> Iterator[tuple[str, _Given]]:
    from metadata.cluster.settings.kafka import translate

    overrides = {name: item.text for name, item in above.items()}
    found = translate(file.values, host=host, overrides=overrides)
    problems += [f"{location}: {problem}" for problem in found.problems()]
    warnings += found.warnings()
    for name, text in found.settings.items():
        yield name, _Given(SettingOrigin(location, found.sources[name]), text)


def _from_environment(
    environment: Mapping[str, str], ignored: tuple[str, ...], problems: list[str]
) -> Iterator[tuple[str, _Given]]:
    for variable, text in sorted(environment.items()):
        if not variable.startswith(ENVIRONMENT_PREFIX) or variable in ignored:
            continue
        if is_injected(variable, text):
            continue
        name = _BY_VARIABLE.get(variable)
        if name is None and setting_name(_own_part(variable)).startswith(LISTENER_PREFIX):
            name = setting_name(_own_part(variable))
        if name is None:
            known = _by_variable((*every_broker_config(), *ALIASES))
            name = known.get(variable)
        if name is None:
            near = suggestion(_own_part(variable), map(_own_part, known), ENVIRONMENT_PREFIX)
            problems.append(f"environment: {variable[:80]} is not a setting's variable.{near}")
        else:
            yield name, _Given(SettingOrigin("environment", variable), text)


def _own_part(variable: str) -> str:
    """Strip the prefix QUORATE_, which would make any two variables look similar in suggestions."""
    return variable.removeprefix(ENVIRONMENT_PREFIX)


def _from_flags(flags: Mapping[str, str]) -> Iterator[tuple[str, _Given]]:
    for name, text in sorted(flags.items()):
        yield name, _Given(SettingOrigin("flag", name), text)


def _resolve(layer: Iterator[tuple[str, _Given]], problems: list[str]) -> dict[str, _Given]:
    """Key one source's settings by their canonical names. Duplicate and unknown names are added to
    `problems`."""
    found: dict[str, _Given] = {}
    for written, item in layer:
        if len(problems) > _PROBLEMS_MAX:
            raise InvalidSettings(tuple(problems))
        if not is_utf8(_with_home(written, item.text)):  # even log.dirs: clients get it as text
            problems.append(f"{item.origin} is not UTF-8")
            continue
        try:
            name, text = _canonical(written, item.text)
        except InvalidConfig as error:
            problems.append(f"{item.origin.location}: {error.message}")
            continue
        if name in found:
            problems.append(f"{item.origin}: {name} is already given by {found[name].origin.key}")
        found[name] = _Given(item.origin, _with_home(name, text))
    return found


def _with_home(name: str, text: str) -> str:
    """Expand `~` in a setting that is a path, unless a path with that literal name exists."""
    is_path = name == "log.dirs" or name.endswith(".location")
    if is_path and text.startswith("~") and not os.path.exists(text):
        return os.path.expanduser(text)
    return text


def _canonical(written: str, text: str) -> tuple[str, str]:
    if written not in ALIASES:
        definition = broker_definition(written)
        return definition.broker_name, definition.plain(text, written)
    definition, alias = ALIASES[written]
    if alias.factor == 1 or not is_bare(text):
        return definition.broker_name, definition.plain(text, written)
    value = definition.parse(text, written)
    if isinstance(value, int) and value > 0:  # -1 means no limit in every unit
        text = str(value * alias.factor)
    return definition.broker_name, text


def _parse(given: Mapping[str, _Given], problems: list[str]) -> dict[str, ConfigValue]:
    values: dict[str, ConfigValue] = {}
    static = {name: item.text for name, item in given.items()}
    for name, definition in BROKER_CONFIGS.items():
        item = given.get(name)
        if item is None:
            values[name] = definition.on_broker(static).default_value()
            if definition.required:
                problems.append(
                    f"{name} is not set: {definition.documentation} Set it in the file, as "
                    f"{environment_name(name)}, or as a flag."
                )
            continue
        try:
            values[name] = definition.parse(item.text, name)
        except InvalidConfig as error:
            problems.append(f"{item.origin.location}: {error.message}")
    for name, item in given.items():
        if name not in BROKER_CONFIGS:
            _parse_other(name, item, values, problems)
    return values


def _parse_other(
    name: str, item: _Given, values: dict[str, ConfigValue], problems: list[str]
) -> None:
    """Validate a setting that is either for a single listener (`listener.name.*`), or one of
    Kafka's that quorate does not read.

    The first kind is stored in `values`, and the second is dropped. An invalid value adds a message
    to `problems`.
    """
    try:
        value = broker_definition(name).parse(item.text, name)
    except InvalidConfig as error:
        problems.append(f"{item.origin.location}: {error.message}")
        return
    if name.startswith(LISTENER_PREFIX):
        values[name] = value
