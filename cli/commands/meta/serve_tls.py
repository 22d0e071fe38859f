"""The TLS options of `quorate meta serve`. They have the names of etcd's."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from cli.meta_credentials import KEY_PASSWORD_VARIABLE, PEM_FILE
from cli.shared_options import Command, passed_as

if TYPE_CHECKING:
    from metadata import Tls

_FILES = {
    "cert-file": "Use TLS, with the certificate in this PEM file. Between members it needs the URI "
    "quorate:member.",
    "key-file": "The private key of --cert-file, if it is in another file.",
    "trusted-ca-file": "The CAs of other members and of clients.",
}
_NAMES = ("cert_file", "key_file", "trusted_ca_file", "client_cert_auth")


class PortsTls(NamedTuple):
    """TLS of a member's two ports."""

    own: Tls | None
    etcd: Tls | None


def tls_options(command: Command) -> Command:
    """Add the options, passed on as one PortsTls."""
    options = [
        *[click.option(f"--{name}", type=PEM_FILE, help=text) for name, text in _FILES.items()],
        click.option(
            "--client-cert-auth",
            is_flag=True,
            help="Clients need a certificate, whose common name is their user.",
        ),
        *[
            click.option(
                f"--peer-{name}", type=PEM_FILE, help=f"At --address, instead of --{name}."
            )
            for name in _FILES
        ],
        click.option(
            "--peer-client-cert-auth",
            is_flag=True,
            help="As --client-cert-auth, only at --address. Members always need a certificate.",
        ),
        click.option(
            "--peer-cert-allowed-cn",
            multiple=True,
            metavar="NAME",
            help="Certificates with this common name are those of members, too. May be repeated.",
        ),
        click.option(
            "--tls-optional",
            is_flag=True,
            help="Also accept connections without TLS at --address, while a running store is "
            "changed to TLS.",
        ),
    ]
    return passed_as("tls", _gather, options, command)


def _gather(given: dict[str, Any]) -> PortsTls:
    from metadata.store.tls import Tls

    both = {name: value for name in _NAMES if (value := given.pop(name))}
    peer = {name: value for name in _NAMES if (value := given.pop(f"peer_{name}"))}
    own = both | peer
    if "cert_file" in peer and "key_file" not in peer:
        own.pop("key_file", None)
    if names := given.pop("peer_cert_allowed_cn"):
        own["peer_cert_allowed_cn"] = names
    if given.pop("tls_optional"):
        own["optional"] = True
    if (both and "cert_file" not in both) or (own and "cert_file" not in own):
        raise click.UsageError("TLS needs a certificate: give --cert-file")
    password = os.environ.get(KEY_PASSWORD_VARIABLE, "")
    return PortsTls(*[Tls(**each, key_password=password) if each else None for each in (own, both)])
