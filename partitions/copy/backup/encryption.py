"""Encrypts credentials with a passphrase: scrypt makes the key, and AES-GCM encrypts."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final
from unicodedata import normalize

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from partitions.copy.model import CopyRefused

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
        forms = dict.fromkeys([normalize("NFC", text), text, normalize("NFD", text)])
        self._secrets = [each.encode(errors="surrogateescape") for each in forms]
        """The first one encrypts. Version 1 used the text as the keyboard had composed it."""
        self._random = random
        self._salt = random(SALT_BYTES)
        self._keys: dict[tuple[bytes, bytes], bytes] = {}

    def _cipher(self, secret: bytes, salt: bytes) -> AESGCM:
        if (secret, salt) not in self._keys:
            self._keys = {(secret, salt): Scrypt(salt, 32, **COST).derive(secret)}
        return AESGCM(self._keys[secret, salt])

    def encrypt(self, plain: bytes) -> bytes:
        """MAGIC, the salt, the nonce, and the encrypted bytes with their tag."""
        nonce = self._random(NONCE_BYTES)
        cipher = self._cipher(self._secrets[0], self._salt)
        return MAGIC + self._salt + nonce + cipher.encrypt(nonce, plain, MAGIC)

    def decrypt(self, sealed: bytes) -> bytes:
        """Raises CopyRefused."""
        salt_end = len(MAGIC) + SALT_BYTES
        salt, nonce = sealed[len(MAGIC) : salt_end], sealed[salt_end : salt_end + NONCE_BYTES]
        content = sealed[salt_end + NONCE_BYTES :]
        for secret in self._secrets:
            with suppress(InvalidTag, ValueError):
                return self._cipher(secret, salt).decrypt(nonce, content, MAGIC)
        raise CopyRefused(WRONG_PASSPHRASE)
