"""What the handlers of authentication, credentials, ACLs and quotas use of the broker."""

from __future__ import annotations

from dataclasses import dataclass

from partitions.api.framework.controller_calls import ControllerCalls
from partitions.api.framework.services import BaseServices
from partitions.security.sasl.authentications import Authentications


@dataclass(frozen=True, slots=True, kw_only=True)
class SecurityServices(BaseServices):
    """The authentications of connections; all else is kept by the controller."""

    authentications: Authentications
    calls: ControllerCalls
