"""Encrypts credentials with a passphrase: scrypt makes the key, and AES-GCM encrypts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from partitions.copy.model import Refused

WRONG_PASSPHRASE: Final = "the passphrase is not that of the backup's credentials"
MAGIC: Final = b"quorate sealed 1\n"
SALT_BYTES: Final = 16
NONCE_BYTES: Final = 12
COST: Final = {"n": 2**15, "r": 8, "p": 3}
"""One of OWASP's choices, which takes 32 MiB."""


class Passphrase:
    """Encrypts and decrypts with one passphrase."""

    def __init__(self, text: str, random: Callable[[int], bytes]) -> None:
        """`random(n)` gives n bytes that nobody can guess."""
        self._secret = text.encode(errors="surrogateescape")
        self._random = random
        self._salt = random(SALT_BYTES)
        self._keys: dict[bytes, bytes] = {}

    def _cipher(self, salt: bytes) -> AESGCM:
        if salt not in self._keys:
            self._keys = {salt: Scrypt(salt, 32, **COST).derive(self._secret)}
        return AESGCM(self._keys[salt])

    def encrypt(self, plain: bytes) -> bytes:
        """MAGIC, the salt, the nonce, and the encrypted bytes with their tag."""
        nonce = self._random(NONCE_BYTES)
        return MAGIC + self._salt + nonce + self._cipher(self._salt).encrypt(nonce, plain, MAGIC)

    def decrypt(self, sealed: bytes) -> bytes:
        """Raises Refused."""
        salt_end = len(MAGIC) + SALT_BYTES
        salt, nonce = sealed[len(MAGIC) : salt_end], sealed[salt_end : salt_end + NONCE_BYTES]
        try:
            return self._cipher(salt).decrypt(nonce, sealed[salt_end + NONCE_BYTES :], MAGIC)
        except (InvalidTag, ValueError):
            raise Refused(WRONG_PASSPHRASE) from None
