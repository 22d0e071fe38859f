"""Stores profiles: a cluster's address and credentials, saved under a name.

Each profile is a JSON file that only its owner can read. The file `current-profile` names the one
that commands use by default.
"""

import json
import os
import re
from pathlib import Path
from typing import Final, NamedTuple

from metadata.input import files
from metadata.input.files import InvalidFile
from partitions.clients.tools.errors import BadReference, Failed, Invalid

NONE: Final = "none"
"""Giving this as the name of a profile (a cluster's saved address and credentials) tells a command
to use none, so no profile may have this name."""
_NAME: Final = re.compile(r"\w[\w.@-]{0,63}")


class Profile(NamedTuple):
    """The saved connection settings of one cluster, or of a key-value store."""

    name: str
    settings: dict[str, str]
    """The Kafka client's settings, including `bootstrap.servers`."""
    meta: dict[str, str]
    """How `quorate meta` connects to a key-value store. Their keys are the names of the equivalent
    environment variables, such as QUORATE_META."""


def directory() -> Path:
    """Return quorate's configuration directory, which is `~/.config/quorate` by default."""
    return files.expanded(os.environ.get("XDG_CONFIG_HOME") or "~/.config") / "quorate"


def path_of(name: str) -> Path:
    """Return the path of a profile's file, which need not exist. Raises Invalid for a bad name."""
    if name == NONE or not _NAME.fullmatch(name):
        raise Invalid(
            f"{name[:80]!r} cannot be the name of a profile: use up to 64 letters, digits and "
            f"`_.@-`, but not `{NONE}`"
        )
    return directory() / "profiles" / f"{name}.json"


def names() -> list[str]:
    """Return the names of all profiles, sorted."""
    found = (path.stem for path in (directory() / "profiles").glob("*.json"))
    return sorted(name for name in found if name != NONE and _NAME.fullmatch(name))


def current() -> str | None:
    """Return the name of the profile (a cluster's saved address and credentials) that commands use
    by default, or None if there is none."""
    path = directory() / "current-profile"
    name = files.read_text(path, files.CLIENT_SETTINGS).strip() if os.path.exists(path) else ""
    return None if name in ("", NONE) else name


def use(name: str) -> None:
    """Make `name` the current profile, which commands use by default."""
    _write(directory() / "current-profile", f"{name}\n")


def existing(name: str) -> Path:
    """Return the path of a profile's file, or raise BadReference if it does not exist."""
    path = path_of(name)
    if not os.path.exists(path):
        known = f"there are: {', '.join(names())}" if names() else "see `quorate profile --help`"
        raise BadReference(f"there is no profile {name}", known)
    return path


def load(name: str) -> Profile:
    """Read and validate the profile `name`. Raises Failed and InvalidFile."""
    path = existing(name)
    document = files.read_json(path, files.CLIENT_SETTINGS)
    if not isinstance(document, dict) or not document.keys() <= {"settings", "meta"}:
        raise InvalidFile(path, 'a profile is an object with "settings" and "meta"')
    for part, values in document.items():
        if not isinstance(values, dict) or not all(isinstance(x, str) for x in values.values()):
            raise InvalidFile(path, f'"{part}" has to be an object whose values are text')
    return Profile(name, document.get("settings", {}), document.get("meta", {}))


def is_exposed(name: str) -> bool:
    """Return whether other users may read or change the profile's file."""
    return bool(path_of(name).stat().st_mode & 0o077)


def save(profile: Profile) -> None:
    """Write a profile's file, replacing any profile of the same name."""
    document = {"settings": profile.settings, "meta": profile.meta}
    _write(path_of(profile.name), json.dumps(document, indent=2) + "\n")


def delete(name: str) -> None:
    """Delete a profile. If it was the current one, no profile is current afterwards."""
    path = existing(name)
    if current() == name:
        use(NONE)
    try:
        path.unlink()
    except OSError as error:
        raise Failed(f"cannot delete {path}: {error.strerror}") from error


def _write(path: Path, text: str) -> None:
    """Replace a file atomically. It has the mode 0600 from its creation, since it may hold
    passwords."""
    import tempfile

    from raftlog import system

    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent) as beside:
            descriptor, draft = tempfile.mkstemp(dir=beside)
            with open(descriptor, "w", encoding="utf-8") as file:
                file.write(text)
                file.flush()
                system.sync(descriptor)
            os.replace(draft, path)
    except OSError as error:
        raise Failed(f"cannot write {path}: {error.strerror}") from error
