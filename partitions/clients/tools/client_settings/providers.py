"""Resolves the variables of Kafka's `config.providers`, such as `${file:/etc/secrets:password}`."""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from metadata.input import files
from metadata.input.files import InvalidFile
from metadata.input.properties import Property, parse_properties, read_properties
from metadata.input.text import is_utf8

_PROVIDERS: Final = "config.providers"
_VARIABLE: Final = re.compile(r"\$\{([^${}:]+):(?:([^{}:]*):)?([^{}]*)\}")
_VARIABLES_MAX: Final = 100
_RESTRICTIONS: Final = ("allowed.paths", "allowlist.pattern")


def resolved(given: Sequence[Property], path: Path) -> list[Property]:
    """Return the settings with their variables replaced by values. As in Kafka, a variable is
    replaced only if the file declares its provider. Raises InvalidFile."""
    values = {each.name: each.value for each in given}
    declared = {name.strip() for name in values.get(_PROVIDERS, "").split(",")}
    count = 0

    def replaced(found: re.Match[str]) -> str:
        nonlocal count
        if found[1] not in declared:
            return found[0]
        count += 1
        if count > _VARIABLES_MAX:
            raise ValueError(f"more than {_VARIABLES_MAX} variables")
        return _value(values, found[1], found[2] or "", found[3])

    result = []
    for each in given:
        if each.name != _PROVIDERS and not each.name.startswith(f"{_PROVIDERS}."):
            try:
                result.append(each._replace(value=_VARIABLE.sub(replaced, each.value)))
            except ValueError as error:
                raise InvalidFile(path, f"{each.name[:80]}: {error}", each.line) from None
    return result


def files_of(given: Sequence[Property]) -> list[str]:
    """Return the paths of the files from which `resolved` takes values."""
    values = {each.name: each.value for each in given}
    declared = {name.strip() for name in values.get(_PROVIDERS, "").split(",")}
    paths = []
    for provider, location, key in [v for each in given for v in _VARIABLE.findall(each.value)]:
        read = _KINDS.get(_kind(values, provider)) if provider in declared else None
        if read in (_from_file, _from_directory):
            paths.append(location if read is _from_file else os.path.join(location, key))
    return paths


def uses_environment(given: Sequence[Property], text: str) -> bool:
    """Return whether `resolved` takes a part of `text`, a value of `given`, from the
    environment."""
    values = {each.name: each.value for each in given}
    kinds = [_kind(values, provider) for provider, _, _ in _VARIABLE.findall(text)]
    return any(_KINDS.get(kind) is _from_environment for kind in kinds)


def _kind(values: Mapping[str, str], provider: str) -> str:
    return values.get(f"{_PROVIDERS}.{provider}.class", "").rpartition(".")[2]


def _value(values: Mapping[str, str], provider: str, location: str, key: str) -> str:
    kind = _kind(values, provider)
    if kind not in _KINDS:
        raise ValueError(
            f"the class of the config provider {provider[:80]!r} is not one of {', '.join(_KINDS)}"
        )
    for name in _RESTRICTIONS:
        if f"{_PROVIDERS}.{provider}.param.{name}" in values:
            raise ValueError(f"the config provider's {name} is not supported")
    try:
        return _KINDS[kind](location, key)
    except KeyError:
        raise ValueError(f"there is no {key[:80]!r} in {location or 'the environment'}") from None


def _from_file(location: str, key: str) -> str:
    text = read_properties(files.expanded(location).absolute(), files.PASSWORDS)
    return {each.name: each.value for each in parse_properties(text, location)}[key]


def _from_directory(location: str, key: str) -> str:
    return files.read_text(files.expanded(location).absolute() / key, files.PASSWORDS).strip()


def _from_environment(location: str, key: str) -> str:
    if not is_utf8(os.environ[key]):
        raise ValueError(f"{key} is not UTF-8")
    return os.environ[key]


_KINDS: Final[dict[str, Callable[[str, str], str]]] = {
    "FileConfigProvider": _from_file,
    "DirectoryConfigProvider": _from_directory,
    "EnvVarConfigProvider": _from_environment,
}
