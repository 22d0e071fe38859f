"""Parses the users of `quorate storage format --add-scram`, in the format of Kafka's tool."""

import re
import secrets
from collections.abc import Callable, Sequence
from typing import Final

from metadata.cluster.decisions import Pipeline, alter_credentials
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.image import Cluster, MetadataImage
from metadata.cluster.records import ScramCredentialSet
from metadata.cluster.scram_credentials import (
    BY_TITLE,
    ITERATIONS_USUAL,
    SALT_BYTES,
    credential,
    salted,
)
from partitions.clients.tools.errors import Failed, Invalid

FORM: Final = "SCRAM-SHA-256=[name=USER,password=PASSWORD]"
_FORM: Final = re.compile(r"(SCRAM-SHA-(?:256|512))=\[(.*)\]", re.DOTALL)
_OPTION: Final = re.compile(r'(name|password|iterations)=(?:"([^"]*)"|([^",]*))(?:,|$)')


def first_users(
    texts: Sequence[str], cluster_id: str, ask: Callable[[str], str]
) -> tuple[ScramCredentialSet, ...]:
    """Return the SCRAM credentials for `--add-scram` values. `ask(user)` supplies a missing
    password."""
    pipeline = Pipeline(MetadataImage(cluster=Cluster(cluster_id, LEVEL_MAX)))
    records: list[ScramCredentialSet] = []
    passwords: dict[str, str] = {}
    for text in texts:
        title, options = _parsed(text)
        user = options["name"]
        if "password" in options:
            passwords[user] = options["password"]
        elif user not in passwords:
            passwords[user] = ask(user)
        mechanism, salt = BY_TITLE[title], secrets.token_bytes(SALT_BYTES)
        try:
            iterations = int(options.get("iterations", ITERATIONS_USUAL))
            keys = salted(mechanism, passwords[user], salt, iterations)
            made = credential(mechanism, keys, salt, iterations)
            decision = alter_credentials(
                pipeline.image, user, {mechanism: made}, secrets.token_bytes(32)
            )
            pipeline.proposed(decision)
        except MetadataError as error:
            raise _unusable(user, error.message) from error
        except (ValueError, OverflowError) as error:
            raise _unusable(user, "iterations is not a number above 0") from error
        records += [each for each in decision.records if isinstance(each, ScramCredentialSet)]
    return tuple(records)


def _parsed(text: str) -> tuple[str, dict[str, str]]:
    """Parse one user's mechanism and options. Errors never quote the text, which has a password."""
    found = _FORM.fullmatch(text)
    options: dict[str, str] = {}
    position = 0
    while found is not None and (option := _OPTION.match(found[2], position)) is not None:
        if option[1] in options:
            raise _unusable("", f"{option[1]} is given twice")
        options[option[1]] = option[3] if option[2] is None else option[2]
        position = option.end()
    if found is None or position < len(found[2]) or not options.get("name"):
        raise _unusable("", f"the value cannot be parsed: the form is {FORM}")
    if options.get("password") == "":
        raise _unusable(options["name"], "the password is empty")
    return found[1], options


def _unusable(user: str, reason: str) -> Failed:
    return Invalid(f"--add-scram{user and f', user {user!r}'}: {reason}")
