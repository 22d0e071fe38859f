"""Applies the TLS settings of librdkafka that Python's `ssl` lacks, by calling OpenSSL with ctypes.

Each function raises ValueError with the reason.
"""

import _ssl
import ctypes
import os
import ssl
import sys
import sysconfig
from typing import Final

TESTED_PYTHONS: Final = ((3, 14), (3, 15))
"""In these versions of Python, an `SSLContext` begins with the pointer to OpenSSL's context. When
you add a version, run `tests/platforms/openssl_pointer.py` with it."""
_SET_SIGALGS_LIST: Final = 98
"""The `SSL_CTX_ctrl` command behind the macro `SSL_CTX_set1_sigalgs_list`."""


def load_provider(name: str) -> None:
    """Load an OpenSSL provider for the contexts that are created later. From then on, OpenSSL uses
    its default provider only if that is loaded explicitly too."""
    load = _function("OSSL_PROVIDER_load", ctypes.c_void_p, ctypes.c_void_p, ctypes.c_char_p)
    if not load(None, name.encode()):
        _function("ERR_clear_error", None)()
        raise ValueError(
            f"OpenSSL cannot load the provider {name!r}; "
            "OPENSSL_MODULES names the folder of providers"
        )


def set_signature_algorithms(context: ssl.SSLContext, algorithms: str) -> None:
    """Restrict the signature algorithms that a TLS context offers and accepts."""
    pointer, number = ctypes.c_void_p, ctypes.c_long
    control = _function("SSL_CTX_ctrl", number, pointer, ctypes.c_int, number, ctypes.c_char_p)
    if not control(_pointer_of(context), _SET_SIGALGS_LIST, 0, algorithms.encode()):
        _function("ERR_clear_error", None)()
        raise ValueError(
            "OpenSSL does not know these signature algorithms; "
            "an example is RSA-PSS+SHA256:ECDSA+SHA256"
        )


def use_engine(context: ssl.SSLContext, engine_id: str, location: str) -> None:
    """Load the OpenSSL engine in the shared library `location`, and have it supply the client's
    certificate and key when a broker requests them."""
    pointer, number, text = ctypes.c_void_p, ctypes.c_int, ctypes.c_char_p
    by_id = _function("ENGINE_by_id", pointer, text)
    command = _function("ENGINE_ctrl_cmd_string", number, pointer, text, text, number)
    attach = _function("SSL_CTX_set_client_cert_engine", number, pointer, pointer)
    engine = by_id(engine_id.encode()) or by_id(b"dynamic")
    # The commands are optional: an engine that is loaded already does not know them.
    loading = ((b"SO_PATH", os.fsencode(location)), (b"LIST_ADD", b"1"), (b"LOAD", None))
    try:
        if not engine or not all(command(engine, name, value, 1) for name, value in loading):
            raise ValueError("the library is unusable: OpenSSL cannot load it as an engine")
        if not attach(_pointer_of(context), engine):
            raise ValueError("this engine does not start, or has no certificates for clients")
    finally:
        _function("ENGINE_free", number, pointer)(engine)
        _function("ERR_clear_error", None)()


def _pointer_of(context: ssl.SSLContext) -> ctypes.c_void_p:
    if sys.version_info[:2] not in TESTED_PYTHONS or sysconfig.get_config_var("Py_GIL_DISABLED"):
        raise ValueError(
            "this TLS setting was not tested with this Python version; "
            "set it in the file that OPENSSL_CONF names instead"
        )
    return ctypes.c_void_p.from_address(id(context) + object.__basicsize__)  # CPython's first field


def _function(name: str, result: type | None, *arguments: type) -> ctypes._NamedFuncPointer:
    module = getattr(_ssl, "__file__", None)
    found = getattr(ctypes.CDLL(module), name, None) if module else None
    if found is None or sys.implementation.name != "cpython":
        raise ValueError(
            "this Python hides its OpenSSL, so this TLS setting cannot be applied; "
            "set it in the file that OPENSSL_CONF names instead"
        )
    function: ctypes._NamedFuncPointer = found
    function.restype, function.argtypes = result, arguments
    return function
