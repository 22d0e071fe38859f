"""What the handlers of logins, credentials, ACLs and quotas use of the broker."""

from __future__ import annotations

from dataclasses import dataclass

from partitions.api.framework.controller_calls import ControllerCalls
from partitions.api.framework.services import BaseServices
from partitions.security.sasl.logins import Logins


@dataclass(frozen=True, slots=True, kw_only=True)
class SecurityServices(BaseServices):
    """The logins of connections; all else is kept by the controller."""

    logins: Logins
    calls: ControllerCalls
