"""Checks that each SASL mechanism of a listener has the settings that it needs."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from metadata.cluster.settings.authentication.jaas import kerberos_login, plain_passwords
from metadata.cluster.settings.authentication.java_regex import JavaPattern
from metadata.cluster.settings.authentication.kerberos_names import NameRules
from metadata.cluster.settings.security import listener_name, listener_value

SASL_PROTOCOLS: Final = ("SASL_PLAINTEXT", "SASL_SSL")


def authentication_problems(values: Mapping[str, Any], listener: str) -> Iterator[str]:
    """Yield a message for each missing or invalid setting of the listener's SASL mechanisms."""
    mechanisms = listener_value(values, listener, "sasl.enabled.mechanisms")
    if not mechanisms:
        yield f"sasl.enabled.mechanisms: clients of {listener} would have no way to authenticate"
    if "GSSAPI" in mechanisms:
        yield from _kerberos(values, listener)
    if "PLAIN" in mechanisms:
        if listener_value(values, listener, "sasl.plain.ldap.url", "PLAIN") is None:
            text = listener_value(values, listener, "sasl.jaas.config", "PLAIN")
            yield from _plain(listener, text)
        else:
            yield from _ldap(values, listener)
    if "OAUTHBEARER" in mechanisms:
        yield from _oauth(values, listener)


def _oauth(values: Mapping[str, Any], listener: str) -> Iterator[str]:
    def value(name: str) -> Any:
        return listener_value(values, listener, f"sasl.oauthbearer.{name}", "OAUTHBEARER")

    if value("jwks.endpoint.url") is None:
        yield "sasl.oauthbearer.jwks.endpoint.url: OAUTHBEARER needs the keys of the tokens' issuer"
    for expected, allowed in (
        ("expected.issuer", "allow.unverified.issuer"),
        ("expected.audience", "allow.unverified.audience"),
    ):
        if not value(expected) and not value(allowed):
            yield (
                f"sasl.oauthbearer.{expected} is not set: the broker would accept tokens that are "
                f"not meant for it (sasl.oauthbearer.{allowed} permits this)"
            )


def _kerberos(values: Mapping[str, Any], listener: str) -> Iterator[str]:
    def value(name: str) -> Any:
        return listener_value(values, listener, name, "GSSAPI")

    try:
        NameRules(value("sasl.kerberos.principal.to.local.rules"))
    except ValueError as error:
        yield f"sasl.kerberos.principal.to.local.rules: {error}"
    name = listener_name(listener, "sasl.jaas.config", "GSSAPI")
    try:
        jaas = kerberos_login(value("sasl.jaas.config") or "")
    except ValueError as error:
        yield f"{name}: {error}"
        return
    service = value("sasl.kerberos.service.name")
    if service is not None and service != jaas.principal.partition("/")[0]:
        yield f"sasl.kerberos.service.name: the principal in {name} names another service"


def _ldap(values: Mapping[str, Any], listener: str) -> Iterator[str]:
    def value(name: str) -> Any:
        return listener_value(values, listener, f"sasl.plain.ldap.{name}", "PLAIN")

    def is_set(name: str) -> bool:
        return value(name) is not None

    if is_set("dn") == is_set("user.search.base"):
        yield (
            "sasl.plain.ldap.url needs exactly one of two settings: sasl.plain.ldap.dn if the DN "
            "follows from the user's name, or sasl.plain.ldap.user.search.base to search for it"
        )
    if is_set("bind.dn") != is_set("bind.password"):
        yield (
            "sasl.plain.ldap.bind.dn and sasl.plain.ldap.bind.password: set both, or neither to "
            "search anonymously"
        )
    if is_set("user.memberof.attribute") and not is_set("user.search.base"):
        yield (
            "sasl.plain.ldap.user.memberof.attribute: groups are read by a search, so set "
            "sasl.plain.ldap.user.search.base instead of sasl.plain.ldap.dn"
        )
    pattern = "user.memberof.attribute.pattern"
    if is_set(pattern):
        if not is_set("user.memberof.attribute"):
            yield f"sasl.plain.ldap.{pattern} needs sasl.plain.ldap.user.memberof.attribute"
        try:
            JavaPattern(value(pattern)).replacement("$1", strict=True)
        except ValueError as error:
            yield f"sasl.plain.ldap.{pattern}: {error}"
    elif is_set("user.memberof.attribute"):
        yield (
            f"sasl.plain.ldap.{pattern} is not set, so groups with the same name in different "
            "parts of the directory would share their permissions. Say where the groups are, as in "
            "(?i)cn=([^,]*),ou=groups,dc=example,dc=org"
        )


def _plain(listener: str, text: str | None) -> Iterator[str]:
    name = listener_name(listener, "sasl.jaas.config", "PLAIN")
    try:
        if text is None or not plain_passwords(text):
            yield (
                f'{name} has no users: add options such as user_alice="..." for PLAIN, or remove '
                "it from sasl.enabled.mechanisms"
            )
    except ValueError as error:
        yield f"{name}: {error}"
