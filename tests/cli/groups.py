"""Describes a group with the command."""

import json
from typing import Any

from tests.kits.cli.runner import Runner


def described(quorate: Runner, group: str) -> Any:
    (found,) = json.loads(quorate("group", "describe", group, "-o", "json").out)
    return found
