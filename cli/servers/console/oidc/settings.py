"""The options of single sign-on."""

import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from metadata.input import files
from partitions.clients.tools.errors import Invalid
from raftlog.addresses import is_loopback

START_PATH: Final = "/oidc/start"
CALLBACK_PATH: Final = "/oidc/callback"
LOGOUT_PATH: Final = "/oidc/logout"
SCOPES: Final = ("openid", "profile")
"""These scopes are always requested. `profile` gives the name that pages show."""
OWN_PARAMETERS: Final = frozenset(
    {"client_id", "redirect_uri", "scope", "state", "nonce", "response_type", "response_mode"}
    | {"code_challenge", "code_challenge_method", "request", "request_uri"}
)
"""The parameters of a login that the console sets or relies on, or that would override those."""


@dataclass(frozen=True)
class OidcSettings:
    """The values of the options `--oidc-*`."""

    issuer: str
    client_id: str
    redirect_url: str
    client_secret_file: Path | None = None
    scopes: tuple[str, ...] = ()
    parameters: tuple[str, ...] = ()
    """Further parameters of a login at the provider, each as NAME=VALUE."""

    @property
    def all_scopes(self) -> list[str]:
        """Return the scopes that a login asks for."""
        return list(dict.fromkeys([*SCOPES, *" ".join(self.scopes).split()]))

    @property
    def parameter_pairs(self) -> list[tuple[str, str]]:
        """Return the name and the value of each further parameter."""
        parts = [each.partition("=") for each in self.parameters]
        return [(name, value) for name, _, value in parts]

    @property
    def console_url(self) -> str:
        """Return the URL at which browsers reach the console, with its base path."""
        return self.redirect_url.removesuffix(CALLBACK_PATH)

    def check(self, base_path: str, *, unsafe_no_tls: bool) -> None:
        """Raise Invalid if an option is missing, or cannot work with this base path."""
        urls = {"--oidc-issuer": self.issuer, "--oidc-redirect-url": self.redirect_url}
        required = urls | {"--oidc-client-id": self.client_id}
        if missing := [option for option, value in required.items() if not value]:
            raise Invalid(f"single sign-on also needs {' and '.join(missing)}")
        for option, url in urls.items():
            if not (host := host_of(url)) or "?" in url:
                raise Invalid(f"{option} must be an https:// URL, without a query or a user")
            if not (url.startswith("https:") or is_loopback(host) or unsafe_no_tls):
                raise Invalid(f"{option} needs TLS (https://, or else --unsafe-no-tls)")
        if urlsplit(self.redirect_url).path != base_path + CALLBACK_PATH:
            raise Invalid(
                f"the path of --oidc-redirect-url must be {base_path}{CALLBACK_PATH}; "
                f"what comes before {CALLBACK_PATH} is the --base-path"
            )
        for name, value in self.parameter_pairs:
            if not (re.fullmatch("[!-~]+", name) and value and value.isprintable()):
                raise Invalid("--oidc-parameter must be NAME=VALUE, such as prompt=consent")
            if name in OWN_PARAMETERS:
                advice = "; use --oidc-scope" if name == "scope" else ""
                raise Invalid(
                    f"--oidc-parameter cannot set {name}, which the console decides{advice}"
                )


def host_of(url: str) -> str:
    """Return the host of an HTTP or HTTPS URL without a user or a fragment, and otherwise ""."""
    with suppress(ValueError):
        parts = urlsplit(url)
        is_plain = re.fullmatch("https?://[!-~]+", url) and "#" not in url
        if is_plain and parts.username is None and parts.port != 0:
            return parts.hostname or ""
    return ""


class ClientSecret:
    """The secret with which the console authenticates to the provider."""

    def __init__(self, file: Path) -> None:
        """Read the file. Raises InvalidFile."""
        self._file = file
        self._secret = self._read()

    def current(self) -> str:
        """Read the file again, blocking, so that a new secret needs no restart.

        The last secret stays if the file is a pipe, or cannot be used now.
        """
        with suppress(files.InvalidFile, OSError):
            if self._file.is_file():
                self._secret = self._read()
        return self._secret

    def _read(self) -> str:
        secret = files.read_text(self._file, files.PASSWORDS).strip()
        if not re.fullmatch("[ -~]+", secret):  # RFC 6749, appendix A.2
            raise files.InvalidFile(self._file, "expected a client secret: one line of ASCII")
        return secret
