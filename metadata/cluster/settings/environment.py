"""Maps settings to environment variables, and recognizes variables that only look like settings."""

import re
from collections.abc import Mapping
from typing import Final

_OF_A_PORT: Final = re.compile(r".+_PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?")
_OF_A_SERVICE: Final = re.compile(r".+_SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)")
_LINK: Final = re.compile(r"(tcp|udp|sctp)://.+")
_NAMES_SHOWN: Final = 20


def is_injected(variable: str, text: str) -> bool:
    """Whether Kubernetes sets this variable for a Service in the pod's namespace, such as
    QUORATE_SERVICE_HOST or KAFKA_HEADLESS_PORT_9092_TCP. No setting has such a name."""
    if variable.endswith("_PORT") and _LINK.fullmatch(text):
        return True
    return bool(_OF_A_PORT.fullmatch(variable) or _OF_A_SERVICE.fullmatch(variable))


def kafka_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """The variables with which Kafka's container images are configured."""
    return {
        variable: text
        for variable, text in sorted(environment.items())
        if variable.startswith("KAFKA_") and not is_injected(variable, text)
    }


def unused_variables(environment: Mapping[str, str]) -> str:
    """Return a warning that names the ignored `KAFKA_*` variables, or "" if there are none."""
    names = list(kafka_variables(environment))
    if not names:
        return ""
    more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
    return (
        f"ignored: {', '.join(names[:_NAMES_SHOWN])}{more}. Only the container image applies "
        "KAFKA_* variables; here those of settings begin with QUORATE_"
    )


def variable_part(name: str) -> str:
    """A setting's name as the part of a variable after the prefix, as in Kafka's images: `_` stands
    for a dot, `__` for an underscore and `___` for a hyphen."""
    return name.upper().replace("_", "__").replace("-", "___").replace(".", "_")


def setting_name(part: str) -> str:
    """Convert a variable's name without its prefix to a setting's name, reversing
    `variable_part`."""
    name = part.lower().replace("_", ".").replace("...", "-").replace("..", "_")
    return name.replace(".scram.sha.", ".scram-sha-")
