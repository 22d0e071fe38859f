"""The routes /config and /mode, globally or for a subject, /contexts and /v1/metadata."""

from typing import Any, Final

from msgspec import UNSET, Struct, UnsetType, to_builtins

from cli.servers.registry.calls import (
    Document,
    RegistryCall,
    RegistryRoutes,
    check_subject,
    context_name,
    unsupported,
)
from cli.servers.registry.permissions import RequiredOperations
from partitions.clients.registry import changes, formats
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.registry import UNSUPPORTED_SETTINGS
from partitions.protocol.schemas import names
from partitions.protocol.schemas.records import Config
from raftlog import __version__

_LEVEL: Final = "compatibilityLevel"
"""The field for the compatibility level in responses to GET /config. PUT /config and its response
call the field `compatibility` instead."""
_POLICIES: Final = (None, "STRICT", "LENIENT")

routes = RegistryRoutes()


class _Settings(Struct, rename="camel"):
    """The body of PUT /config. A null removes a setting, and an absent field keeps it."""

    compatibility: str | UnsetType | None = UNSET
    alias: str | UnsetType | None = UNSET
    normalize: bool | UnsetType | None = UNSET
    validate_new_schemas: bool | UnsetType | None = UNSET
    compatibility_group: str | UnsetType | None = UNSET
    compatibility_policy: str | UnsetType | None = UNSET


class _Mode(Struct):
    mode: str | None = None


async def _subject(call: RegistryCall, given: str, need: RequiredOperations) -> str | None:
    """Validate the subject or schema context that a /config or /mode request names, check the
    user's permission, and return the full name.

    Return None if the request is about the default context. Every user may read the settings of a
    context.
    """
    subject = call.qualified(given)
    check_subject(subject, may_be_scope=True)
    if need is not RequiredOperations.READ or not names.is_scope(subject):
        await call.permissions.require(call.user, need, subject or None)
    return subject or None


def _given_settings(call: RegistryCall) -> Config:
    everything = call.decoded(dict[str, Any])
    settings: Config = to_builtins(call.decoded(_Settings))
    for name, value in everything.items():
        if name in UNSUPPORTED_SETTINGS and not value:
            settings[name] = None  # a mirrored topic may have it
        elif name == _LEVEL and "compatibility" not in settings:
            text = f"The level is set with `compatibility`, not with `{_LEVEL}`."
            raise RegistryRefusal(Code.INVALID_COMPATIBILITY_LEVEL, text)
        elif name not in (*settings, _LEVEL) and value is not None:
            if (name, value) != ("validateRules", False):
                raise unsupported(f"the setting {name[:40]}")
    if settings.get("alias"):
        check_subject(names.within(names.DEFAULT, settings["alias"]))
    if settings.get("compatibilityPolicy") not in _POLICIES:
        raise unsupported(f"the compatibilityPolicy {settings['compatibilityPolicy'][:40]}")
    if "compatibility" in settings:
        level = settings.pop("compatibility")
        settings[_LEVEL] = level and level.upper()
        if settings[_LEVEL] not in (None, *formats.LEVELS):
            text = f"Invalid compatibility level. Valid values are {', '.join(formats.LEVELS)}"
            raise RegistryRefusal(Code.INVALID_COMPATIBILITY_LEVEL, text)
    return settings


@routes.add("GET", "/config", "/config/{}")
async def config(call: RegistryCall, given: str = "") -> Config:
    """Return a subject's own settings or, with `defaultToGlobal`, those that are in effect for
    it."""
    subject, state = await _subject(call, given, RequiredOperations.READ), await call.current()
    if call.flag("defaultToGlobal"):
        return state.config(subject)
    if (own := changes.own_config(state, subject)) is None:
        text = f"Subject '{subject}' does not have subject-level compatibility configured"
        raise RegistryRefusal(Code.NO_SUBJECT_CONFIG, text)
    return own


@routes.add("PUT", "/config", "/config/{}")
async def update_config(call: RegistryCall, given: str = "") -> Config:
    """Change the settings that the body names, and keep all others."""
    subject, settings = (
        await _subject(call, given, RequiredOperations.CONFIGURE),
        _given_settings(call),
    )
    now = await call.registry.writer.write(
        lambda state: changes.update_config(state, subject, settings)
    )
    return {"compatibility" if name == _LEVEL else name: value for name, value in now.items()}


@routes.add("DELETE", "/config", "/config/{}")
async def delete_config(call: RegistryCall, given: str = "") -> Config:
    """Delete the settings of a subject or context, and return their previous values."""
    subject = await _subject(call, given, RequiredOperations.CONFIGURE)
    return await call.registry.writer.write(lambda state: changes.delete_config(state, subject))


@routes.add("GET", "/mode", "/mode/{}")
async def mode(call: RegistryCall, given: str = "") -> Document:
    """Return a subject's own mode or, with `defaultToGlobal`, the mode that is in effect for it."""
    subject, state = await _subject(call, given, RequiredOperations.READ), await call.current()
    found = (
        state.mode(subject) if call.flag("defaultToGlobal") else changes.own_mode(state, subject)
    )
    if found is None:
        text = f"Subject '{subject}' does not have subject-level mode configured"
        raise RegistryRefusal(Code.NO_SUBJECT_MODE, text)
    return {"mode": found}


@routes.add("PUT", "/mode", "/mode/{}")
async def set_mode(call: RegistryCall, given: str = "") -> Document:
    """Set the mode of a subject or context, or remove the mode if it is null.

    IMPORT lets clients choose ids, which all subjects share, so it also needs the permission to
    configure the whole registry.
    """
    subject = await _subject(call, given, RequiredOperations.CONFIGURE)
    given_mode = call.decoded(_Mode).mode
    name = None if given_mode is None else given_mode.upper()
    if name not in (None, *changes.MODES):
        text = f"Invalid mode. Valid values are {', '.join(changes.MODES)}."
        raise RegistryRefusal(Code.INVALID_MODE, text)
    if name == "IMPORT":
        await call.permissions.require(call.user, RequiredOperations.CONFIGURE, None)
    await call.registry.writer.write(
        lambda state: changes.set_mode(state, subject, name, call.flag("force"))
    )
    return {"mode": name}


@routes.add("DELETE", "/mode", "/mode/{}")
async def delete_mode(call: RegistryCall, given: str = "") -> Document:
    """Delete the mode of a subject or context, and return the previous mode."""
    subject = await _subject(call, given, RequiredOperations.CONFIGURE)
    before = await call.registry.writer.write(
        lambda state: changes.delete_mode(state, subject, call.flag("recursive"))
    )
    return {"mode": before}


@routes.add("GET", "/contexts")
async def contexts(call: RegistryCall) -> list[str]:
    """List the names of the schema contexts that begin with the query's `contextPrefix`.

    A user sees the default context, and those in which it may read a subject. One without subjects
    has the permissions of the registry as a whole.
    """
    state = await call.current()
    existing, subjects = state.context_names(), list(state.subjects)
    empty = {*existing} - {*map(names.context_of, subjects)}
    readable = await call.readable([*subjects, *map(names.joined, empty)])
    shown = {names.DEFAULT, *map(names.context_of, readable)}
    found = [each for each in existing if each in shown]
    return call.page(each for each in found if each.startswith(call.text("contextPrefix")))


@routes.add("DELETE", "/contexts/{}")
async def delete_context(call: RegistryCall, given: str) -> None:
    """Delete a schema context, which must have no versions, not even soft-deleted ones."""
    name = context_name(given)
    await call.permissions.require(call.user, RequiredOperations.DELETE, None)
    await call.registry.writer.write(lambda state: changes.delete_context(state, name))


@routes.add("GET", "/v1/metadata/id")
async def cluster_id(call: RegistryCall) -> Document:
    """Return the id of the Kafka cluster that stores the schemas."""
    cluster = (await call.user.client.metadata([])).cluster_id
    clusters = {"kafka-cluster": cluster, "schema-registry-cluster": "schema-registry"}
    return {"scope": {"path": [], "clusters": clusters}, "id": ""}


@routes.add("GET", "/v1/metadata/version")
async def version(call: RegistryCall) -> Document:
    """Return the version of quorate that serves this registry."""
    return {"version": __version__, "commitId": ""}
