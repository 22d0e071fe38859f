"""The entry point's own variables, which are not settings of the broker."""

from __future__ import annotations

from typing import Final

CONFIG: Final = "QUORATE_CONFIG"
FIRST_USER: Final = "QUORATE_FIRST_USER"
FIRST_PASSWORD: Final = "QUORATE_FIRST_PASSWORD"
FOUND_IF_EMPTY: Final = "QUORATE_FOUND_IF_EMPTY"
HOSTS: Final = "QUORATE_CLUSTER_HOSTS"
ALL: Final = (CONFIG, FIRST_USER, FIRST_PASSWORD, FOUND_IF_EMPTY, HOSTS)
