"""Defines what the handlers of authentication, credentials, ACLs and quotas may use of the
broker."""

from dataclasses import dataclass

from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.services import BaseServices
from partitions.broker.api.security.missing_authorizers import MissingAuthorizers
from partitions.broker.security.sasl.authentications import Authentications


@dataclass(frozen=True, slots=True, kw_only=True)
class SecurityServices(BaseServices):
    """What security handlers may use: connections' authentication state, and the controller.

    The controller stores credentials, ACLs and quotas.
    """

    authentications: Authentications
    calls: ControllerCalls
    super_users: frozenset[str]
    missing_authorizers: MissingAuthorizers
