"""The rule for who sees the names of topics and groups at a broker's admin port."""

import hmac
from typing import NamedTuple

from metadata.cluster.settings.loading import BrokerSettings


class NameAccess(NamedTuple):
    """Decides which clients of an admin port see names. By default, all do."""

    is_restricted: bool = False
    token: str | None = None

    @classmethod
    def of(cls, settings: BrokerSettings) -> NameAccess:
        """Restrict the names where ACLs are enforced, unless the operator has opted out."""
        has_acls = bool(settings.text("authorizer.class.name"))
        is_restricted = has_acls and not settings.switch("unsafe.open.admin")
        return cls(is_restricted, settings.optional_text("admin.token"))

    def allows(self, token: bytes, *, is_local: bool, has_certificate: bool) -> bool:
        """Return whether a client sees names, given the bearer token that it has sent."""
        has_token = self.token is not None and hmac.compare_digest(token, self.token.encode())
        return not self.is_restricted or is_local or has_certificate or has_token
