"""The usual ways in which editors and shells save a text."""

from itertools import product

ENCODINGS = ("utf-8", "utf-8 marked")
REFUSED = ("utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")
WAYS = list(product(ENCODINGS, ("\n", "\r\n", "\r")))


def saved(text: str, encoding: str, end: str) -> bytes:
    mark = "" if encoding == "utf-8" else "\ufeff"
    return (mark + text.replace("\n", end)).encode(encoding.split(maxsplit=1)[0])
