"""The TLS options of a store's member or client."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from os import PathLike
from typing import Final

from metadata.store import arguments

MEMBER_URI: Final = "quorate:member"
"""A certificate with this URI as a subject alternative name belongs to a member."""


@dataclass(frozen=True, kw_only=True)
class Tls:
    """The PEM files for TLS. They are read again every few seconds, for new connections.

    A member needs `cert_file`, with the host names that clients connect to. Other members accept
    that certificate if it has the URI `quorate:member`, or a common name in their
    `peer_cert_allowed_cn`.
    """

    cert_file: str | PathLike[str] = ""
    """The process's own certificate, followed by those of intermediate CAs."""
    key_file: str | PathLike[str] = ""
    """The certificate's private key, unless it is in `cert_file`."""
    key_password: str = field(default="", repr=False)
    trusted_ca_file: str | PathLike[str] = ""
    """The CAs that verify the other side. Without it, a client trusts the system's CAs."""
    client_cert_auth: bool = False
    """If a member sets this, clients need a certificate, whose common name is their user."""
    peer_cert_allowed_cn: Sequence[str] = ()
    """A member also accepts certificates with these common names as those of other members."""
    optional: bool = False
    """If a member sets this, it also accepts members and clients without TLS. Use it while a
    running store is changed to TLS."""

    def __post_init__(self) -> None:
        for name in ("cert_file", "key_file", "trusted_ca_file"):
            if (file := getattr(self, name)) not in ("", None):
                arguments.path(name, file)
        if not isinstance(self.key_password, str | bytes | None):
            raise arguments.wrong_type("key_password", "text", self.key_password)
        arguments.flag("client_cert_auth", self.client_cert_auth)
        arguments.flag("optional", self.optional)
        names = arguments.listed("peer_cert_allowed_cn", self.peer_cert_allowed_cn, str, "names")
        object.__setattr__(self, "peer_cert_allowed_cn", names)
