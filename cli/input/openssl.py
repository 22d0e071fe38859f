"""Two of librdkafka's TLS settings that Python's `ssl` lacks, set in the OpenSSL that it uses.

Each function raises ValueError with the reason.
"""

from __future__ import annotations

import _ssl
import ctypes
import ssl
import sys
from typing import Final

_SET_SIGALGS_LIST: Final = 98
"""The command of `SSL_CTX_ctrl` behind the macro `SSL_CTX_set1_sigalgs_list`."""


def load_provider(name: str) -> None:
    """For contexts that are made later. The default provider is then only used if it is loaded."""
    load = _function("OSSL_PROVIDER_load", ctypes.c_void_p, ctypes.c_void_p, ctypes.c_char_p)
    if not load(None, name.encode()):
        _function("ERR_clear_error", None)()
        raise ValueError("OpenSSL cannot load it; OPENSSL_MODULES names the folder of providers")


def set_signature_algorithms(context: ssl.SSLContext, algorithms: str) -> None:
    """Only these are offered and accepted."""
    pointer, number = ctypes.c_void_p, ctypes.c_long
    control = _function("SSL_CTX_ctrl", number, pointer, ctypes.c_int, number, ctypes.c_char_p)
    own = pointer.from_address(id(context) + object.__basicsize__)  # CPython's first field
    if not control(own, _SET_SIGALGS_LIST, 0, algorithms.encode()):
        _function("ERR_clear_error", None)()
        raise ValueError("OpenSSL does not know these; an example is RSA-PSS+SHA256:ECDSA+SHA256")


def _function(name: str, result: type | None, *arguments: type) -> ctypes._NamedFuncPointer:
    module = getattr(_ssl, "__file__", None)
    found = getattr(ctypes.CDLL(module), name, None) if module else None
    if found is None or sys.implementation.name != "cpython":
        raise ValueError("this Python hides its OpenSSL; set it in the file of OPENSSL_CONF")
    function: ctypes._NamedFuncPointer = found
    function.restype, function.argtypes = result, arguments
    return function
