"""Checks that an SSLContext of this Python begins with OpenSSL's pointer. It needs no library."""

import ctypes
import runpy
import ssl
import sys
from pathlib import Path

MODULE = Path(__file__).resolve().parents[2] / "partitions/clients/tools/client_settings/openssl.py"


def check():
    openssl, context = runpy.run_path(str(MODULE)), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tickets = openssl["_function"]("SSL_CTX_get_num_tickets", ctypes.c_size_t, ctypes.c_void_p)
    context.num_tickets = 4711
    assert tickets(openssl["_pointer_of"](context)) == 4711


if __name__ == "__main__":
    check()
    sys.stdout.write(f"the pointer is right in Python {sys.version}\n")
