"""Defines the TLS and user options of a key-value store's client, which are named as in etcdctl."""

import os
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import click

from cli.input.paths import InputFile
from cli.variables import KEY_PASSWORD_VARIABLE, PASSWORD_VARIABLE, SECRET_VARIABLE, USER_VARIABLE
from metadata.input.text import printable

PEM_FILE = InputFile()
_FILES = {
    "cacert": "Use TLS, and trust the CAs in this PEM file.",
    "cert": "Use TLS, and present the certificate in this PEM file.",
    "key": "The private key of --cert, if it is in another file.",
}


@dataclass(frozen=True)
class Credentials:
    """The TLS files, user and password with which a command authenticates to a key-value store."""

    cacert: str = ""
    cert: str = ""
    key: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    kept: Mapping[str, str] = field(default_factory=dict, repr=False, hash=False, kw_only=True)
    """The profile's values for the QUORATE_META_* variables, by name. A variable that is set in the
    environment takes precedence."""

    @classmethod
    def take(cls, given: dict[str, Any], kept: Mapping[str, str]) -> Credentials:
        """Build the credentials from a command's arguments, and remove those options from `given`.
        Prompt for a missing password."""
        files = [given.pop(f"tls_{x}") or kept.get(f"QUORATE_META_{x.upper()}", "") for x in _FILES]
        made = cls(*map(str, files), kept=kept)
        user, _, password = (given.pop("user") or made.variable(USER_VARIABLE)).partition(":")
        if password and not user:
            raise click.UsageError("--user needs a name before the colon")
        if user and not password:
            password = made.variable(PASSWORD_VARIABLE) or _ask_password(user)
        return replace(made, user=user, password=password)

    @classmethod
    def of_environment(cls) -> Credentials:
        """Build the credentials from environment variables, for a command without credential
        options."""
        files = {f"tls_{x}": os.environ.get(f"QUORATE_META_{x.upper()}") for x in _FILES}
        return cls.take({"user": None, **files}, {})

    def variable(self, name: str) -> str:
        """Return a variable's value from the environment, or else from the profile, or else ""."""
        return os.environ.get(name) or self.kept.get(name, "")

    def arguments(self) -> dict[str, Any]:
        """Return these credentials as keyword arguments for `metadata.connect`."""
        from metadata.store.tls import Tls

        tls = Tls(
            trusted_ca_file=self.cacert,
            cert_file=self.cert,
            key_file=self.key,
            key_password=self.variable(KEY_PASSWORD_VARIABLE),
        )
        wanted = self.cacert or self.cert or self.key
        return {
            "secret": self.variable(SECRET_VARIABLE),
            "tls": tls if wanted else None,
            "user": self.user,
            "password": self.password,
        }


def _ask_password(user: str) -> str:
    if sys.stdin is None or not sys.stdin.isatty():
        raise click.UsageError(f"--user needs a password: set {PASSWORD_VARIABLE}")
    return str(click.prompt(f"Password of {printable(user)}", hide_input=True, err=True))


def credential_options() -> list[Callable[[Any], Any]]:
    """Return the click options `--user`, `--cacert`, `--cert` and `--key`, for
    `Credentials.take`."""
    user = click.option(
        "--user",
        "user",
        metavar="NAME[:PASSWORD]",
        envvar=USER_VARIABLE,
        help=f"Authenticate as this user. The password is asked for, or taken from "
        f"{PASSWORD_VARIABLE}; as an argument, everybody on this machine can read it. [env: "
        "QUORATE_META_USER]",
    )
    files = [
        click.option(
            f"--{name}",
            f"tls_{name}",
            type=PEM_FILE,
            envvar=f"QUORATE_META_{name.upper()}",
            help=f"{text} [env: QUORATE_META_{name.upper()}]",
        )
        for name, text in _FILES.items()
    ]
    return [user, *files]
