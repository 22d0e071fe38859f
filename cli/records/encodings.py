"""Represents bytes as text or in JSON, for the commands that print keys and values."""

import base64
import binascii
from collections.abc import Callable

ENCODINGS = ("text", "hex", "base64")
ENCODERS: dict[str, Callable[[bytes], bytes]] = {
    "hex": binascii.hexlify,
    "base64": base64.b64encode,
}


def json_value(data: bytes | str | None, encoding: str = "text") -> str | dict[str, str] | None:
    """Represent bytes in JSON: as a string if `encoding` is `text` and they are UTF-8, and
    otherwise as {"hex": ...} or {"base64": ...}."""
    if data is None:
        return None
    raw = data.encode(errors="surrogateescape") if isinstance(data, str) else data
    if encoding == "text":
        try:
            return raw.decode()
        except UnicodeDecodeError:
            encoding = "base64"
    return {encoding: ENCODERS[encoding](raw).decode()}
