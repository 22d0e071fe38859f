"""Makes librdkafka trust the same CAs for an OAuth token endpoint as our own client does.

The libcurl in its wheel looks for Red Hat's file of CAs, which other systems do not have, and it
ignores SSL_CERT_FILE and SSL_CERT_DIR.
"""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

_LOCATION: Final = "https.ca.location"
_PEM: Final = "https.ca.pem"
_RED_HAT_FILE: Final = Path("/etc/pki/tls/certs/ca-bundle.crt")
_HASHED_NAME: Final = "[0-9a-f]" * 8 + ".[0-9]*"
"""In a folder of CAs, OpenSSL only reads the files with such a name."""
_CERTIFICATE: Final = re.compile(r"-----BEGIN ((?:TRUSTED )?CERTIFICATE)-----[^-]+-----END \1-----")


def with_system_cas(settings: dict[str, Any]) -> dict[str, Any]:
    """Add the system's CAs to the settings of a client with an HTTPS token endpoint, unless the
    user has named others."""
    url = settings.get("sasl.oauthbearer.token.endpoint.url", "")
    has_own_cas = settings.get(_PEM) or settings.get(_LOCATION, "") not in ("", "probe")
    if not url.lower().startswith("https://") or has_own_cas:
        return settings
    pem = "".join(f"{certificate}\n" for certificate in _system_cas())
    if not pem or not _is_accepted(pem):
        return settings
    others = {name: value for name, value in settings.items() if name != _LOCATION}
    return others | {_PEM: pem}


def _is_accepted(pem: str) -> bool:
    """Return whether librdkafka takes CAs as text, by trying it on a client without brokers.

    That needs librdkafka 2.11 and libcurl 7.77, and librdkafka does not tell libcurl's version.
    """
    from confluent_kafka import KafkaException, Producer

    try:
        Producer({_PEM: pem, "log_level": 0})
    except KafkaException:
        return False
    return True


def _system_cas() -> list[str]:
    """Return the certificates that Python's `ssl` trusts by default, and those that libcurl does.

    They are in files and in folders, while `https.ca.location` can only name one of these.
    """
    import ssl

    defaults = ssl.get_default_verify_paths()
    paths = [_RED_HAT_FILE, Path(defaults.cafile)] if defaults.cafile else [_RED_HAT_FILE]
    folders = os.environ.get(defaults.openssl_capath_env, defaults.openssl_capath)
    for folder in filter(None, folders.split(os.pathsep)):
        paths += sorted(Path(folder).glob(_HASHED_NAME))
    certificates = []
    for path in paths:
        with suppress(OSError):  # OpenSSL skips such a file too.
            certificates += [each[0] for each in _CERTIFICATE.finditer(path.read_text("latin-1"))]
    return list(dict.fromkeys(certificates))
