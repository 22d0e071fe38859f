"""Settings of all tests of the copier."""

from functools import cache
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from partitions.clients.copy.backup import encryption


@cache
def remembering_scrypt(*arguments, **cost):
    """Scrypt itself, but each key is only derived once."""
    return SimpleNamespace(derive=cache(lambda secret: Scrypt(*arguments, **cost).derive(secret)))


@pytest.fixture(autouse=True, scope="module")
def _remembered_keys():
    """Scrypt is slow on purpose, and simulations always draw the same salts."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(encryption, "Scrypt", remembering_scrypt)
        yield
