"""Options that several commands share, and the types of their values."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import isnan
from pathlib import Path
from typing import Any, TypeVar

import click

from cli.input.values import Seconds
from cli.kafka.security import client_settings
from cli.meta_credentials import Credentials, credential_options
from raftlog.addresses import InvalidAddress, join, split

DEFAULT_BOOTSTRAP = "127.0.0.1:9092"
DEFAULT_META = "127.0.0.1:7001"
DEFAULT_TIMEOUT_S = 10.0

Command = TypeVar("Command", bound=Callable[..., Any])


@dataclass(frozen=True, slots=True)
class Address:
    """Host and port of a listener."""

    host: str
    port: int

    def __str__(self) -> str:
        return join(self.host, self.port)


class AddressText(click.ParamType[Address]):
    """`host:port`, an IPv6 host in brackets."""

    name = "host:port"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> Address:
        """Parse, or fail with what is wrong."""
        if isinstance(value, Address):
            return value
        try:
            return Address(*split(str(value)))
        except InvalidAddress as error:
            self.fail(f"{error} (for example {DEFAULT_BOOTSTRAP})", param, ctx)


class AddressList(click.ParamType[tuple[Address, ...]]):
    """`host:port[,host:port...]`."""

    name = "host:port,..."

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[Address, ...]:
        """Parse, or fail with the part that is wrong."""
        if isinstance(value, tuple):
            return value
        parts = [part.strip() for part in str(value).split(",") if part.strip()]
        if not parts:
            self.fail("no address given; expected host:port", param, ctx)
        return tuple(AddressText().convert(part, param, ctx) for part in parts)


class Number(click.FloatRange):
    """click takes NaN in any range: it is neither below the least value nor above the greatest."""

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Refuse what is not a number."""
        number: float = super().convert(value, param, ctx)
        if isnan(number):
            self.fail(f"{value!r} is not a number", param, ctx)
        return number


class Setting(click.ParamType[tuple[str, str]]):
    """`key=value`."""

    name = "key=value"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, str]:
        """Split at the first '='."""
        if isinstance(value, tuple):
            return value
        key, equals, text = str(value).partition("=")
        if not equals or not key.strip():
            self.fail(f"{value!r} is not key=value", param, ctx)
        return key.strip(), text.strip()


class SettingsFile(click.ParamType[tuple[tuple[str, str], ...]]):
    """A file with lines of `key=value`; `#` begins a comment."""

    name = "file"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[tuple[str, str], ...]:
        """Read the file. Errors name a line, but do not show it: it may be a password."""
        if isinstance(value, tuple):
            return value
        try:
            lines = Path(value).read_text(encoding="utf-8").splitlines()
        except (OSError, UnicodeDecodeError) as error:
            self.fail(f"{value}: {error}", param, ctx)
        settings = []
        for number, line in enumerate(lines, 1):
            key, equals, text = line.partition("=")
            if not line.strip() or line.lstrip().startswith("#"):
                continue
            if not equals or not key.strip():
                self.fail(f"{value}, line {number}: this is not key=value", param, ctx)
            settings.append((key.strip(), text.strip()))
        return tuple(settings)


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster that a command uses, and the time limit of requests."""

    bootstrap: tuple[Address, ...]
    timeout_s: float
    client_settings: tuple[tuple[str, str], ...] = ()

    @property
    def servers(self) -> str:
        """The addresses as Kafka clients write them."""
        return ",".join(map(str, self.bootstrap))


def output_option(command: Command) -> Command:
    """Add `--output`, passed on as `output`."""
    return click.option(
        "--output",
        "-o",
        type=click.Choice(["table", "json"]),
        default="table",
        show_default=True,
        envvar="QUORATE_OUTPUT",
        help="Format of the result: for people, or for programs.",
    )(command)


def wait_option(text: str, default_s: float = 600.0) -> Callable[[Command], Command]:
    """Add `--wait`, passed on as `wait_s`, with this help."""
    return click.option(
        "--wait",
        "wait_s",
        type=Seconds(min=0, max=86_400),
        default=default_s,
        show_default=True,
        help=text,
    )


def partitions_option(text: str) -> Callable[[Command], Command]:
    """Add `--partition`, which may be repeated, passed on as `partitions`, with this help."""
    return click.option(
        "--partition",
        "-p",
        "partitions",
        type=click.IntRange(min=0),
        multiple=True,
        help=f"{text} May be repeated. [default: all]",
    )


@dataclass(frozen=True, slots=True)
class Members:
    """Members of a key-value store, and the time limit of requests."""

    addresses: tuple[Address, ...]
    timeout_s: float
    credentials: Credentials = Credentials()

    def __str__(self) -> str:
        return ", ".join(map(str, self.addresses))


def target_options(command: Command) -> Command:
    """Add `--bootstrap`, `--timeout`, `--client-config` and `--client-setting`, passed on as one
    Target."""

    def target(given: dict[str, Any]) -> Target:
        settings = (*given.pop("client_config"), *given.pop("client_settings"))
        click.get_current_context().with_resource(client_settings(settings))
        return Target(given.pop("bootstrap"), given.pop("timeout_s"), settings)

    return passed_as("target", target, _target_options(), command)


def members_options(command: Command) -> Command:
    """Add `--address`, `--timeout` and credentials, passed on as one Members."""

    def members(given: dict[str, Any]) -> Members:
        addresses = [address for some in given.pop("addresses") for address in some]
        return Members(tuple(addresses), given.pop("timeout_s"), Credentials.take(given))

    options = [_address_option(), _timeout_option(), *credential_options()]
    return passed_as("members", members, options, command)


def passed_as(
    name: str,
    gather: Callable[[dict[str, Any]], object],
    options: Sequence[Callable[[Any], Any]],
    command: Command,
) -> Command:
    """Add `options`, and pass their values on as one argument that `gather` builds."""

    def gathered(*args: Any, **kwargs: Any) -> Any:
        kwargs[name] = gather(kwargs)
        return command(*args, **kwargs)

    gathered.__doc__ = command.__doc__
    gathered.__name__ = command.__name__
    # Options that click's decorators below this one have already attached.
    gathered.__click_params__ = getattr(command, "__click_params__", [])  # type: ignore[attr-defined]
    decorated: Any = gathered
    for option in reversed(options):
        decorated = option(decorated)
    return decorated  # type: ignore[no-any-return]


def _address_option() -> Callable[[Any], Any]:
    return click.option(
        "--address",
        "-a",
        "addresses",
        type=AddressList(),
        multiple=True,
        default=[DEFAULT_META],
        show_default=True,
        envvar="QUORATE_META",
        help="Addresses of the store's members; one that responds is enough. May be repeated. "
        "[env: QUORATE_META]",
    )


def _timeout_option() -> Callable[[Any], Any]:
    return click.option(
        "--timeout",
        "timeout_s",
        type=Seconds(min=0.1, max=3600),
        default=DEFAULT_TIMEOUT_S,
        show_default=True,
        help="Time limit for a response.",
    )


def _target_options() -> list[Callable[[Any], Any]]:
    return [
        click.option(
            "--bootstrap",
            "-b",
            type=AddressList(),
            default=DEFAULT_BOOTSTRAP,
            show_default=True,
            envvar="QUORATE_BOOTSTRAP",
            help="Addresses of the cluster; one that responds is enough. [env: QUORATE_BOOTSTRAP]",
        ),
        _timeout_option(),
        click.option(
            "--client-config",
            type=SettingsFile(),
            default=(),
            envvar="QUORATE_CLIENT_CONFIG",
            help="A file with librdkafka settings, such as sasl.password=...: other users of this "
            "machine can read the arguments of commands. [env: QUORATE_CLIENT_CONFIG]",
        ),
        click.option(
            "--client-setting",
            "-X",
            "client_settings",
            type=Setting(),
            multiple=True,
            help="A librdkafka setting, such as security.protocol=SSL. May be repeated.",
        ),
    ]
