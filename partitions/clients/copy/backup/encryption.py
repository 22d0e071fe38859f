"""Encrypts the credentials in a backup with a passphrase: scrypt derives the key, and AES-GCM
encrypts."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final
from unicodedata import normalize

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from partitions.clients.copy.model import CopyRefused

WRONG_PASSPHRASE: Final = "the passphrase is not that of the backup's credentials"
MAGIC: Final = b"quorate sealed 1\n"
SALT_BYTES: Final = 16
NONCE_BYTES: Final = 12
COST: Final = {"n": 2**15, "r": 8, "p": 3}
"""One of the sets of scrypt parameters that OWASP recommends. Deriving a key takes 32 MiB."""


class Passphrase:
    """Encrypts and decrypts a backup's secret files with a key derived from one passphrase."""

    def __init__(self, text: str, random: Callable[[int], bytes]) -> None:
        """Prepare the passphrase `text`. `random(n)` must return n cryptographically secure
        bytes."""
        forms = dict.fromkeys([normalize("NFC", text), text, normalize("NFD", text)])
        self._secrets = [each.encode(errors="surrogateescape") for each in forms]
        """The passphrase in each Unicode normal form. NFC encrypts. Decryption tries all forms,
        because version 1 of the backup format did not normalize."""
        self._random = random
        self._salt = random(SALT_BYTES)
        self._keys: dict[tuple[bytes, bytes], bytes] = {}

    def _cipher(self, secret: bytes, salt: bytes) -> AESGCM:
        if (secret, salt) not in self._keys:
            self._keys = {(secret, salt): Scrypt(salt, 32, **COST).derive(secret)}
        return AESGCM(self._keys[secret, salt])

    def password_for(self, purpose: str) -> str:
        """Derive a password that is always the same for this passphrase and `purpose`, and from
        which the passphrase is as hard to guess as from an encrypted file."""
        return Scrypt(f"password for {purpose}".encode(), 32, **COST).derive(self._secrets[0]).hex()

    def encrypt(self, plain: bytes) -> bytes:
        """Return MAGIC, the salt, the nonce, and the ciphertext with its authentication tag,
        concatenated."""
        nonce = self._random(NONCE_BYTES)
        cipher = self._cipher(self._secrets[0], self._salt)
        return MAGIC + self._salt + nonce + cipher.encrypt(nonce, plain, MAGIC)

    def decrypt(self, sealed: bytes) -> bytes:
        """Return the plaintext of what `encrypt` made. Raises CopyRefused if the passphrase is
        wrong or the data is damaged."""
        salt_end = len(MAGIC) + SALT_BYTES
        salt, nonce = sealed[len(MAGIC) : salt_end], sealed[salt_end : salt_end + NONCE_BYTES]
        content = sealed[salt_end + NONCE_BYTES :]
        for secret in self._secrets:
            with suppress(InvalidTag, ValueError):
                return self._cipher(secret, salt).decrypt(nonce, content, MAGIC)
        raise CopyRefused(WRONG_PASSPHRASE)
