"""Tells from an LDAP entry's attributes whether its account is disabled, or only locked.

An administrator disables an account. Anybody can get one locked, by trying wrong passwords, so a
lock must not disconnect its user.
"""

from collections.abc import Mapping, Sequence
from typing import Final

_FLAGS: Final = "userAccountControl"
_DISABLED_FLAG: Final = 2
"""ACCOUNTDISABLE of Active Directory and Samba."""
_INACTIVE: Final = "nsAccountLock"
"""389 Directory Server and FreeIPA set it for a disabled account, and never for wrong passwords."""
_LOCKED_SINCE: Final = "pwdAccountLockedTime"
_FOR_EVER: Final = b"00000101"
"""The date by which an administrator disables an account under OpenLDAP's password policy. After
wrong passwords, the server writes the present time."""
ATTRIBUTES: Final = (_FLAGS, _INACTIVE, _LOCKED_SINCE)


def is_disabled(state: Mapping[str, Sequence[bytes]]) -> bool:
    """Return whether the values of `ATTRIBUTES` show that an administrator has disabled the
    account."""
    flags = [int(each) for each in state.get(_FLAGS, ()) if each.isdigit() and len(each) < 20]
    return (
        any(each & _DISABLED_FLAG for each in flags)
        or any(each.lower() == b"true" for each in state.get(_INACTIVE, ()))
        or any(each.startswith(_FOR_EVER) for each in state.get(_LOCKED_SINCE, ()))
    )


def is_locked(state: Mapping[str, Sequence[bytes]]) -> bool:
    """Return whether the values of `ATTRIBUTES` show a lock after wrong passwords."""
    return any(not each.startswith(_FOR_EVER) for each in state.get(_LOCKED_SINCE, ()))
