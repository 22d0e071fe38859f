"""Reads a client's credentials again when their files change, for programs that run for long.

Only settings of TLS and SASL are taken over. A file that cannot be used, perhaps because it is
half written, changes nothing until its next change.
"""

import os
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from metadata.input.files import InvalidFile
from partitions.clients.tools.errors import Failed, Invalid
from partitions.clients.tools.notices import note

if TYPE_CHECKING:
    from partitions.clients.tools.client_settings.client_files import ClientSettings

_RENEWED: Final = ("ssl.", "sasl.", "https.")
_FIXED: Final = ("security.protocol", "sasl.mechanism")
_TLS_FILES: Final = tuple(
    f"ssl.{each}.location" for each in ("ca", "certificate", "key", "keystore")
)


class CurrentCredentials(NamedTuple):
    """The settings of TLS and SASL that are on disk now."""

    settings: dict[str, str]
    """With the contents of certificates and keys, instead of their paths."""
    edits: int
    """How often a file with settings or passwords was read, even if it said the same."""


class CredentialFiles:
    """Watches the files from which one cluster's client settings came. It is thread-safe."""

    def __init__(
        self,
        layers: Sequence[ClientSettings],
        merge: Callable[[Sequence[dict[str, str]]], dict[str, str]],
        first: Mapping[str, str],
    ) -> None:
        """`layers` are the sources of settings, and `merge` combines them. `first` is the result,
        with the contents of certificates."""
        self._layers, self._merge = list(layers), merge
        self._current = CurrentCredentials(_renewable(first), 0)
        self._stamps: dict[str, object] = {}
        """Empty at first, so that a change since the program's start is not missed."""
        self._lock = threading.Lock()

    def current(self) -> CurrentCredentials:
        """Return the credentials, after reading the files that have changed. Without a change, the
        same object is returned."""
        with self._lock:
            is_edited = False
            for number, layer in enumerate(self._layers):
                if layer.read_again is not None and self._have_changed(layer.files):
                    try:
                        self._layers[number] = _successor(layer, layer.read_again())
                        is_edited = True
                    except (Failed, InvalidFile) as error:
                        keep_previous(error)
            settings = self._merge([each.settings for each in self._layers])
            paths = [settings[name] for name in _TLS_FILES if settings.get(name)]
            if self._have_changed(paths) or is_edited:
                found = self._current.settings | self._with_contents(settings, paths)
                self._current = CurrentCredentials(found, self._current.edits + is_edited)
            return self._current

    def is_password_fixed(self) -> bool:
        """Return whether only a restart can change the password or the client secret, because it
        came from an option, the environment or a pipe."""
        for layer in reversed(self._layers):
            if layer.has_password:
                is_read_once = layer.read_again is None or any(map(_is_pipe, layer.files))
                return is_read_once or layer.is_password_from_environment
        return False

    def _with_contents(self, settings: dict[str, str], paths: list[str]) -> dict[str, str]:
        from partitions.clients.tools.client_settings.key_stores import with_contents

        if not any(map(_is_pipe, paths)):
            try:
                return _renewable(with_contents(settings))
            except Failed as error:
                keep_previous(error)
        return {name: text for name, text in settings.items() if name.startswith("sasl.")}

    def _have_changed(self, paths: Iterable[str]) -> bool:
        """Return whether any of these files differs from the last call. A pipe can only be read
        once, so files among which there is one never do."""
        stamps = {path: _stamp(path) for path in paths}
        if stamps.items() <= self._stamps.items() or any(map(_is_pipe, stamps)):
            return False
        self._stamps |= stamps
        return True


def keep_previous(error: Exception) -> None:
    """Tell the user why changed credentials are not used."""
    note(f"quorate: warning: {error}; the previous credentials stay in use")


def _renewable(settings: Mapping[str, str]) -> dict[str, str]:
    return {name: text for name, text in settings.items() if name.startswith(_RENEWED)}


def _successor(former: ClientSettings, new: ClientSettings) -> ClientSettings:
    """Return `new`, or raise Invalid if a running program cannot switch to it. The password of
    another cluster must not be sent to this one."""
    for name in _FIXED:
        if former.settings.get(name, "").upper() != new.settings.get(name, "").upper():
            raise Invalid(f"{new.origin}: {name} has changed, which needs a restart")
    before, now = (
        {each.strip() for each in layer.settings.get("bootstrap.servers", "").split(",")}
        for layer in (former, new)
    )
    if before.isdisjoint(now):
        raise Invalid(f"{new.origin}: bootstrap.servers names other brokers, which needs a restart")
    return new


def _stamp(path: str) -> object:
    try:
        found = os.stat(os.path.expanduser(path))
    except OSError, ValueError:
        return None
    return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


def _is_pipe(path: str) -> bool:
    path = os.path.expanduser(path)
    return os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path))
