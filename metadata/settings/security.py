"""Settings of TLS, authentication, ACLs and quotas.

Those in `LISTENER_CONFIGS` can also be set for a single listener, with the prefix
`listener.name.NAME.`, the name in lower case.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from metadata.settings.definition import (
    Boolean,
    ConfigDef,
    ConfigType,
    Lenient,
    OneOfWords,
    Parsed,
    Pattern,
    Scope,
    SettingParser,
    Whole,
)
from metadata.settings.topics import INT32, INT64

TLS_VERSIONS: Final = ("TLSv1.2", "TLSv1.3")
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI")
AUTHORIZERS: Final = (
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
)
CALLBACK_HANDLERS: Final = (
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
)
_PEM: Final = OneOfWords(
    ("PEM", "JKS"),  # JKS is Kafka's default, also without TLS
    (("PKCS12", "convert it: `openssl pkcs12 -in FILE -out FILE.pem`"),),
)
_PATH: Final = Pattern(r"[^\x00-\x1f]{1,4096}", "the path of a file")
_PEM_TEXT: Final = Pattern(r"(?s)-----BEGIN .{1,30000}", "text in PEM format")
_TEXT: Final = Pattern(r"[^\x00-\x1f]{0,30000}", "text in one line")


def _list_of(words: tuple[str, ...]) -> SettingParser:
    def parse(text: str) -> tuple[str, ...]:
        given = tuple([part.strip() for part in text.split(",") if part.strip()])
        for word in given:
            if word not in words:
                raise ValueError(f"{word!r} is not one of {', '.join(words)}")
        return given

    return Parsed(parse, f"a list of {', '.join(words)}")


def _words(text: str) -> tuple[str, ...]:
    if not "".join(text.split()).isprintable():
        raise ValueError("the value has control characters: remove them")
    return tuple([part.strip() for part in text.split(",") if part.strip()])


def _principals(text: str) -> tuple[str, ...]:
    """Parse a list of principals. As in Kafka, semicolons separate them, because the names in
    certificates contain commas."""
    given = tuple([part.strip() for part in text.split(";") if part.strip()])
    for principal in given:
        if ":" not in principal:
            raise ValueError(f"{principal!r} is not User:NAME")
    return given


def _setting(
    name: str,
    type_: ConfigType,
    default: str | None,
    rule: SettingParser,
    documentation: str,
    kafka_note: str = "",
    *,
    kafka: bool = True,
    side_effects: bool = False,
) -> ConfigDef:
    return ConfigDef(
        name,
        type_,
        default,
        Scope.BROKER,
        rule,
        documentation,
        kafka_note=kafka_note,
        kafka=kafka,
        side_effects=side_effects,
    )


TLS: Final = (
    _setting(
        "ssl.keystore.type",
        ConfigType.STRING,
        "PEM",
        _PEM,
        "Format of the broker's certificate and key.",
        kafka_note="Kafka's default is JKS, a format of Java. A listener with TLS refuses JKS.",
    ),
    _setting(
        "ssl.keystore.location",
        ConfigType.STRING,
        None,
        _PATH,
        "File with the private key and the certificate chain. It is read again when it changes.",
    ),
    _setting(
        "ssl.keystore.certificate.chain",
        ConfigType.PASSWORD,
        None,
        _PEM_TEXT,
        "The certificate chain itself, instead of `ssl.keystore.location`.",
    ),
    _setting(
        "ssl.keystore.key",
        ConfigType.PASSWORD,
        None,
        _PEM_TEXT,
        "The private key itself, with `ssl.keystore.certificate.chain`.",
    ),
    _setting(
        "ssl.key.password",
        ConfigType.PASSWORD,
        None,
        _TEXT,
        "Password of an encrypted private key.",
    ),
    _setting(
        "ssl.truststore.type",
        ConfigType.STRING,
        "PEM",
        _PEM,
        "Format of the trusted certificates.",
        kafka_note="Kafka's default is JKS, a format of Java. A listener with TLS refuses JKS.",
    ),
    _setting(
        "ssl.truststore.location",
        ConfigType.STRING,
        None,
        _PATH,
        "File with the certificates that may sign those of clients. It is read again when it "
        "changes.",
    ),
    _setting(
        "ssl.truststore.certificates",
        ConfigType.PASSWORD,
        None,
        _PEM_TEXT,
        "The trusted certificates themselves, instead of `ssl.truststore.location`.",
    ),
    _setting(
        "ssl.client.auth",
        ConfigType.STRING,
        "none",
        OneOfWords(("none", "requested", "required")),
        "Whether clients present a certificate. On an SSL listener, its subject becomes the "
        "client's principal. A SASL_SSL listener only uses this setting with its prefix, "
        "`listener.name.NAME.`.",
    ),
    _setting(
        "ssl.enabled.protocols",
        ConfigType.LIST,
        "TLSv1.2,TLSv1.3",
        _list_of(TLS_VERSIONS),
        "Accepted versions of TLS.",
    ),
    _setting(
        "ssl.cipher.suites",
        ConfigType.LIST,
        "",
        _TEXT,
        "Accepted cipher suites. Those of TLS 1.2 may have OpenSSL's or Java's names. Empty: the "
        "suites that OpenSSL considers secure. Naming any suite of TLS 1.3 enables all of them. A "
        "version of TLS with no suite in the list is turned off.",
    ),
    _setting(
        "ssl.principal.mapping.rules",
        ConfigType.STRING,
        "DEFAULT",
        Pattern(r"(?:[\t\n\r]|[^\x00-\x1f]){0,30000}", "a list of rules, separated by commas"),
        "Rules that turn the subject of a client's certificate into a user name, such as "
        "`RULE:^CN=(.*?),.*$/$1/L,DEFAULT`.",
    ),
)
SASL: Final = (
    _setting(
        "sasl.enabled.mechanisms",
        ConfigType.LIST,
        "SCRAM-SHA-256,SCRAM-SHA-512",
        _list_of(MECHANISMS),
        "How clients of listeners with SASL authenticate.",
        kafka_note="Kafka's default is GSSAPI.",
    ),
    _setting(
        "sasl.jaas.config",
        ConfigType.PASSWORD,
        None,
        Pattern(
            r"(?is).+\b(required|requisite|sufficient|optional)\b.*",
            "a login module with its options",
        ),
        "Users of PLAIN, as `org.apache.kafka.common.security.plain.PlainLoginModule required "
        'user_alice="..." user_bob="...";`. With the prefix '
        "`listener.name.NAME.plain.`. For GSSAPI, the broker's keytab: see "
        "[authentication](../operate/authentication.md#kerberos).",
    ),
    _setting(
        "sasl.server.callback.handler.class",
        ConfigType.CLASS,
        None,
        OneOfWords(CALLBACK_HANDLERS),
        "Accepted for compatibility, and not needed: the broker always checks credentials as "
        "these classes of Kafka do.",
        kafka_note="Other classes cannot be loaded.",
    ),
    _setting(
        "connections.max.reauth.ms",
        ConfigType.LONG,
        "0",
        Lenient(Whole(0, INT64), Whole(-INT64 - 1, INT64)),
        "Clients of listeners with SASL must re-authenticate after this time. 0 or less: never, "
        "except when their token expires.",
    ),
    _setting(
        "sasl.server.max.receive.size",
        ConfigType.INT,
        "524288",
        Whole(1, INT32),
        "Largest request before authentication. At most 16 KiB, unless the listener has GSSAPI or "
        "OAUTHBEARER.",
    ),
)
KERBEROS: Final = (
    _setting(
        "sasl.kerberos.service.name",
        ConfigType.STRING,
        None,
        Pattern(r"[^\x00-\x20/@]{1,255}", "the first part of the broker's principal"),
        "The Kerberos service name that GSSAPI clients connect to. It need not be set, since it "
        "must equal the first part of the principal in `sasl.jaas.config`.",
    ),
    _setting(
        "sasl.kerberos.principal.to.local.rules",
        ConfigType.LIST,
        "DEFAULT",
        Parsed(_words, "a list of rules, separated by commas"),
        "Rules that turn the principal of a client into a user name, such as "
        "`RULE:[2:$1.$2@$0](.*@EXAMPLE\\.ORG)s/@.*//`. DEFAULT is the first part of principals in "
        "the broker's realm.",
    ),
)
_DN: Final = Pattern(r"[^\x00-\x1f]{1,1000}", "a DN")
LDAP: Final = (
    _setting(
        "sasl.plain.ldap.url",
        ConfigType.STRING,
        None,
        Pattern(
            r"ldaps?://([\w.-]{1,253}|\[[0-9A-Fa-f:.]+\])(:\d{1,5})?/?",
            "ldaps://HOST:PORT or ldap://HOST:PORT",
        ),
        "The LDAP server that checks the passwords of PLAIN. Users in `sasl.jaas.config` have no "
        "effect then.",
        kafka=False,
        side_effects=True,
    ),
    _setting(
        "sasl.plain.ldap.dn",
        ConfigType.STRING,
        None,
        Pattern(r"[^\x00-\x1f{}]{0,1000}\{\}[^\x00-\x1f{}]{0,1000}", "a DN with {} for the name"),
        "The DN with which a user binds to the LDAP server, with `{}` for the user's name, such "
        "as `uid={},ou=people,dc=example,dc=org`. Active Directory also accepts `{}@example.org`.",
        kafka=False,
    ),
    _setting(
        "sasl.plain.ldap.user.search.base",
        ConfigType.STRING,
        None,
        _DN,
        "Search for users below this entry, such as `dc=example,dc=org`, instead of "
        "`sasl.plain.ldap.dn`.",
        kafka=False,
    ),
    _setting(
        "sasl.plain.ldap.user.search.filter",
        ConfigType.STRING,
        "(uid={})",
        Pattern(
            r"\([^\x00-\x1f]{1,1000}\{\}[^\x00-\x1f]{0,1000}\)",
            "a filter in parentheses with {} for the name",
        ),
        "The LDAP filter that finds a user, with `{}` for the user's name. For Active Directory: "
        "`(sAMAccountName={})`.",
        kafka=False,
    ),
    _setting(
        "sasl.plain.ldap.bind.dn",
        ConfigType.STRING,
        None,
        _DN,
        "The DN with which the broker binds to the LDAP server to search for users. Not set: it "
        "searches anonymously.",
        kafka=False,
    ),
    _setting(
        "sasl.plain.ldap.bind.password",
        ConfigType.PASSWORD,
        None,
        Pattern(r"[^\x00-\x1f]{1,1000}", "text in one line"),
        "The password of `sasl.plain.ldap.bind.dn`.",
        kafka=False,
    ),
    _setting(
        "sasl.plain.ldap.starttls",
        ConfigType.BOOLEAN,
        "true",
        Boolean(),
        "Encrypt the connection if the URL begins with ldap://.",
        kafka=False,
    ),
    _setting(
        "sasl.plain.ldap.ca.location",
        ConfigType.STRING,
        None,
        _PATH,
        "File with the CA certificates that verify the LDAP server. Not set: the system's are "
        "used.",
        kafka=False,
    ),
)
_MS: Final = Whole(1, INT64)
_CLAIM: Final = Pattern(r"[^\x00-\x20]{1,256}", "the name of a claim")
OAUTH: Final = (
    _setting(
        "sasl.oauthbearer.jwks.endpoint.url",
        ConfigType.STRING,
        None,
        Pattern(
            r"(https://|file:(//|//localhost)?/(?!/)|http://(127\.0\.0\.1|localhost|\[::1\])[:/])[^\x00-\x20]{1,4096}",
            "a URL that begins with https:// or file:///",
        ),
        "Where the issuer of tokens publishes its keys (JWKS). OAUTHBEARER needs it.",
        side_effects=True,
    ),
    _setting(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        ConfigType.LONG,
        "3600000",
        _MS,
        "How often the issuer's keys are fetched again. A token with an unknown key also triggers "
        "a fetch.",
    ),
    _setting(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        ConfigType.LONG,
        "100",
        _MS,
        "Time until the issuer's keys are fetched again after an error. It doubles with each "
        "further error.",
    ),
    _setting(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        ConfigType.LONG,
        "10000",
        _MS,
        "The longest time between two attempts after errors, and the shortest one between two "
        "fetches because of unknown keys.",
    ),
    _setting(
        "sasl.oauthbearer.expected.issuer",
        ConfigType.STRING,
        None,
        _TEXT,
        "The issuer that tokens must have (`iss`).",
    ),
    _setting(
        "sasl.oauthbearer.expected.audience",
        ConfigType.LIST,
        "",
        Parsed(_words, "a list separated by commas"),
        "A token's audience (`aud`) must include one of these values.",
    ),
    _setting(
        "sasl.oauthbearer.allow.unverified.issuer",
        ConfigType.BOOLEAN,
        "false",
        Boolean(),
        "Accept tokens of any issuer whose key is known, if no issuer is set.",
    ),
    _setting(
        "sasl.oauthbearer.allow.unverified.audience",
        ConfigType.BOOLEAN,
        "false",
        Boolean(),
        "Accept tokens that are meant for other services, if no audience is set.",
    ),
    _setting(
        "sasl.oauthbearer.scope",
        ConfigType.STRING,
        None,
        _TEXT,
        "Scopes that tokens must have, separated by spaces.",
        kafka_note="Kafka's brokers do not check scopes.",
    ),
    _setting(
        "sasl.oauthbearer.scope.claim.name",
        ConfigType.STRING,
        "scope",
        _CLAIM,
        "The name of the claim that holds a token's scopes.",
    ),
    _setting(
        "sasl.oauthbearer.sub.claim.name",
        ConfigType.STRING,
        "sub",
        _CLAIM,
        "The claim with the name of the user.",
    ),
    _setting(
        "sasl.oauthbearer.clock.skew.seconds",
        ConfigType.INT,
        "30",
        Lenient(Whole(0, 3600), Whole(0, INT32)),
        "Tolerated difference between the clocks of the issuer and the broker. More than an hour "
        "counts as an hour.",
    ),
)
FAILED_AUTHENTICATIONS: Final = (
    _setting(
        "connection.failed.authentication.delay.ms",
        ConfigType.INT,
        "100",
        Lenient(Whole(0, 10_000), Whole(0, INT32)),
        "A client whose authentication has failed is answered and disconnected after this time. "
        "More than 10 seconds count as 10.",
    ),
)
AUTHORIZATION: Final = (
    _setting(
        "authorizer.class.name",
        ConfigType.STRING,
        "",
        OneOfWords(("", *AUTHORIZERS)),
        "Empty: every client may do everything. With one of Kafka's authorizers, ACLs "
        "apply (`quorate acl`).",
    ),
    _setting(
        "super.users",
        ConfigType.LIST,
        "",
        Parsed(_principals, "a list of User:NAME, separated by semicolons"),
        "Principals that may do everything.",
    ),
    _setting(
        "allow.everyone.if.no.acl.found",
        ConfigType.BOOLEAN,
        "false",
        Boolean(),
        "Whether everybody may access a resource that has no ACLs.",
    ),
)
SECURITY: Final = (*TLS, *SASL, *KERBEROS, *LDAP, *OAUTH, *FAILED_AUTHENTICATIONS, *AUTHORIZATION)
LISTENER_CONFIGS: Final[Mapping[str, ConfigDef]] = MappingProxyType(
    {definition.name: definition for definition in (*TLS, *SASL, *KERBEROS, *LDAP, *OAUTH)}
)
LISTENER_PREFIX: Final = "listener.name."


def protocols_of(values: Mapping[str, Any]) -> dict[str, str]:
    """Security protocol by listener name."""
    return dict(pair.split(":") for pair in values["listener.security.protocol.map"])


def listener_name(listener: str, name: str, mechanism: str = "") -> str:
    """Return the name under which a setting applies to one listener, and optionally one SASL
    mechanism."""
    own = f"{mechanism.lower()}.{name}" if mechanism else name
    return f"{LISTENER_PREFIX}{listener.lower()}.{own}"


def listener_value(values: Mapping[str, Any], listener: str, name: str, mechanism: str = "") -> Any:
    """Return a setting's value for a listener and a SASL mechanism. The most specific name wins."""
    for key in (listener_name(listener, name, mechanism), listener_name(listener, name)):
        if key in values:
            return values[key]
    return values[name]


def client_auth(values: Mapping[str, Any], listener: str) -> str:
    """`ssl.client.auth` of a listener. Clients that authenticate with SASL need a certificate only
    if it is set for their listener, as in Kafka."""
    name = "ssl.client.auth"
    is_own = listener_name(listener, name) in values
    if protocols_of(values).get(listener) == "SASL_SSL" and not is_own:
        return "none"
    return str(listener_value(values, listener, name))


def cipher_suites(text: str) -> list[str]:
    """The names in `ssl.cipher.suites`, separated as in Kafka or as in OpenSSL."""
    return [each for each in re.split(r"[,:\s]+", text) if each]


def listener_config(name: str) -> ConfigDef | None:
    """The definition of a single listener's setting; None if listeners have no such setting.

    The settings of authentication may also have the name of the mechanism:
    `listener.name.x.plain.sasl...`.
    """
    _, _, rest = name.removeprefix(LISTENER_PREFIX).partition(".")
    mechanism, _, own = rest.partition(".")
    if mechanism.upper() in MECHANISMS and own.startswith(("sasl.", "connections.")):
        rest = own
    return LISTENER_CONFIGS.get(rest)


QUOTAS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "quota.window.num",
        ConfigType.INT,
        "1",
        Scope.BROKER,
        Lenient(Whole(1, 10_000), Whole(1, INT32)),
        "A client may save up unused quota for this many windows (`quota.window.size.seconds`), "
        "and use it in one burst. Over a longer time, it never gets more than its quota. At most "
        "10,000 windows count.",
        kafka_note="Kafka's default is 11: a client may send as much as in eleven seconds at once, "
        "and then has to wait for as long.",
    ),
    ConfigDef(
        "quota.window.size.seconds",
        ConfigType.INT,
        "1",
        Scope.BROKER,
        Whole(1, INT32),
        "The length of each window of `quota.window.num`.",
    ),
    ConfigDef(
        "controller.quota.window.num",
        ConfigType.INT,
        "11",
        Scope.BROKER,
        Lenient(Whole(1, 10_000), Whole(1, INT32)),
        "The same as quota.window.num, for quotas of created and deleted partitions.",
    ),
    ConfigDef(
        "controller.quota.window.size.seconds",
        ConfigType.INT,
        "1",
        Scope.BROKER,
        Whole(1, INT32),
        "The same as quota.window.size.seconds, for quotas of created and deleted partitions.",
    ),
)
