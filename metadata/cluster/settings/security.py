"""Settings of TLS, authentication, ACLs and quotas.

Those in `LISTENER_CONFIGS` can also be set for a single listener, with the prefix
`listener.name.NAME.`, the name in lower case.
"""

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from metadata.cluster.settings.definition import (
    INT32,
    INT64,
    ConfigDef,
    ConfigType,
    Lenient,
    OneOfWords,
    Parsed,
    Pattern,
    SettingParser,
    Values,
    Whole,
    boolean,
    int32,
    password,
    string,
)

TLS_VERSIONS: Final = ("TLSv1.2", "TLSv1.3")
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI")
ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
AUTHORIZER: Final = "authorizer.class.name"
SHARED_NAMES: Final = "unsafe.shared.user.names"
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


TLS: Final = (
    ConfigDef(
        "ssl.keystore.type",
        string("PEM", _PEM),
        "Format of the broker's certificate and key.",
        kafka_note="Kafka's default is JKS, a format of Java. A listener with TLS refuses JKS.",
    ),
    ConfigDef(
        "ssl.keystore.location",
        string(None, _PATH),
        "File with the private key and the certificate chain. It is read again when it changes.",
    ),
    ConfigDef(
        "ssl.keystore.certificate.chain",
        password(_PEM_TEXT),
        "The certificate chain itself, instead of `ssl.keystore.location`.",
    ),
    ConfigDef(
        "ssl.keystore.key",
        password(_PEM_TEXT),
        "The private key itself, with `ssl.keystore.certificate.chain`.",
    ),
    ConfigDef("ssl.key.password", password(_TEXT), "Password of an encrypted private key."),
    ConfigDef(
        "ssl.truststore.type",
        string("PEM", _PEM),
        "Format of the trusted certificates.",
        kafka_note="Kafka's default is JKS, a format of Java. A listener with TLS refuses JKS.",
    ),
    ConfigDef(
        "ssl.truststore.location",
        string(None, _PATH),
        "File with the certificates that may sign those of clients. It is read again when it "
        "changes.",
    ),
    ConfigDef(
        "ssl.truststore.certificates",
        password(_PEM_TEXT),
        "The trusted certificates themselves, instead of `ssl.truststore.location`.",
    ),
    ConfigDef(
        "ssl.client.auth",
        string("none", OneOfWords(("none", "requested", "required"))),
        "Whether clients present a certificate. On an SSL listener, its subject becomes the "
        "client's principal. A SASL_SSL listener only uses this setting with its prefix, "
        "`listener.name.NAME.`.",
        kafka_note="A broker does not start if `required` would be ignored.",
    ),
    ConfigDef(
        "ssl.enabled.protocols",
        Values(ConfigType.LIST, "TLSv1.2,TLSv1.3", _list_of(TLS_VERSIONS)),
        "Accepted versions of TLS.",
    ),
    ConfigDef(
        "ssl.cipher.suites",
        Values(ConfigType.LIST, "", _TEXT),
        "Accepted cipher suites. Those of TLS 1.2 may have OpenSSL's or Java's names. Empty: the "
        "suites that OpenSSL considers secure. Naming any suite of TLS 1.3 enables all of them. A "
        "version of TLS with no suite in the list is turned off.",
    ),
    ConfigDef(
        "ssl.principal.mapping.rules",
        string(
            "DEFAULT",
            Pattern(r"(?:[\t\n\r]|[^\x00-\x1f]){0,30000}", "a list of rules, separated by commas"),
        ),
        "Rules that turn the subject of a client's certificate into a user name, such as "
        "`RULE:^CN=(.*?),.*$/$1/L,DEFAULT`.",
    ),
)
SASL: Final = (
    ConfigDef(
        "sasl.enabled.mechanisms",
        Values(ConfigType.LIST, "SCRAM-SHA-256,SCRAM-SHA-512", _list_of(MECHANISMS)),
        "How clients of listeners with SASL authenticate.",
        kafka_note="Kafka's default is GSSAPI.",
    ),
    ConfigDef(
        "sasl.jaas.config",
        password(
            Pattern(
                r"(?is).+\b(required|requisite|sufficient|optional)\b.*",
                "a login module with its options",
            )
        ),
        "Users of PLAIN, as `org.apache.kafka.common.security.plain.PlainLoginModule required "
        'user_alice="..." user_bob="...";`. With the prefix '
        "`listener.name.NAME.plain.`. For GSSAPI, the broker's keytab: see "
        "[authentication](../operate/authentication.md#kerberos).",
    ),
    ConfigDef(
        "sasl.server.callback.handler.class",
        Values(ConfigType.CLASS, None, OneOfWords(CALLBACK_HANDLERS)),
        "Accepted for compatibility, and not needed: the broker always checks credentials as "
        "these classes of Kafka do.",
        kafka_note="Other classes cannot be loaded.",
    ),
    ConfigDef(
        "connections.max.reauth.ms",
        Values(ConfigType.LONG, "0", Lenient(Whole(0, INT64), Whole(-INT64 - 1, INT64))),
        "Clients of listeners with SASL must re-authenticate after this time. 0 or less: never, "
        "except when their token expires.",
    ),
    ConfigDef(
        "sasl.server.max.receive.size",
        int32(524_288, low=1),
        "Largest request before authentication. At most 16 KiB, unless the listener has GSSAPI or "
        "OAUTHBEARER.",
    ),
)
KERBEROS: Final = (
    ConfigDef(
        "sasl.kerberos.service.name",
        string(None, Pattern(r"[^\x00-\x20/@]{1,255}", "the first part of the broker's principal")),
        "The Kerberos service name that GSSAPI clients connect to. It need not be set, since it "
        "must equal the first part of the principal in `sasl.jaas.config`.",
    ),
    ConfigDef(
        "sasl.kerberos.principal.to.local.rules",
        Values(ConfigType.LIST, "DEFAULT", Parsed(_words, "a list of rules, separated by commas")),
        "Rules that turn the principal of a client into a user name, such as "
        "`RULE:[2:$1.$2@$0](.*@EXAMPLE\\.ORG)s/@.*//`. DEFAULT is the first part of principals in "
        "the broker's realm.",
    ),
)
_DN: Final = Pattern(r"[^\x00-\x1f]{1,1000}", "a DN")
LDAP: Final = (
    ConfigDef(
        "sasl.plain.ldap.url",
        string(
            None,
            Pattern(
                r"ldaps?://([\w.-]{1,253}|\[[0-9A-Fa-f:.]+\])(:\d{1,5})?/?",
                "ldaps://HOST:PORT or ldap://HOST:PORT",
            ),
        ),
        "The LDAP server that checks the passwords of PLAIN. Users in `sasl.jaas.config` have no "
        "effect then.",
        kafka=False,
        side_effects=True,
    ),
    ConfigDef(
        "sasl.plain.ldap.dn",
        string(
            None,
            Pattern(
                r"[^\x00-\x1f{}]{0,1000}\{\}[^\x00-\x1f{}]{0,1000}", "a DN with {} for the name"
            ),
        ),
        "The DN with which a user binds to the LDAP server, with `{}` for the user's name, such "
        "as `uid={},ou=people,dc=example,dc=org`. Active Directory also accepts `{}@example.org`.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.user.search.base",
        string(None, _DN),
        "Search for users below this entry, such as `dc=example,dc=org`, instead of "
        "`sasl.plain.ldap.dn`.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.user.search.filter",
        string(
            "(uid={})",
            Pattern(
                r"\([^\x00-\x1f]{1,1000}\{\}[^\x00-\x1f]{0,1000}\)",
                "a filter in parentheses with {} for the name",
            ),
        ),
        "The LDAP filter that finds a user, with `{}` for the user's name. For Active Directory: "
        "`(sAMAccountName={})`.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.user.memberof.attribute",
        string(None, Pattern(r"[A-Za-z][A-Za-z0-9-]{0,255}", "the name of an attribute")),
        "The attribute of a user's entry that names its [groups](../operate/acls.md#groups-of-"
        "users), usually `memberOf`. It needs `sasl.plain.ldap.user.search.base`, and the "
        "pattern below. Not set: users have no groups.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.user.memberof.attribute.pattern",
        string(None, Pattern(r"[^\x00-\x1f]{1,1000}", "a regular expression")),
        "Only the values of that attribute that this Java regular expression matches count, and "
        "`$1` is the group's name: `(?i)cn=([^,]*),ou=groups,dc=example,dc=org`. For an attribute "
        "with plain names, use `(.*)`.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.bind.dn",
        string(None, _DN),
        "The DN with which the broker binds to the LDAP server to search for users, or to see "
        "whether an account is locked. Not set: it searches anonymously.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.bind.password",
        password(Pattern(r"[^\x00-\x1f]{1,1000}", "text in one line")),
        "The password of `sasl.plain.ldap.bind.dn`.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.starttls",
        boolean(default=True),
        "Encrypt the connection if the URL begins with ldap://.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.plain.ldap.ca.location",
        string(None, _PATH),
        "File with the CA certificates that verify the LDAP server. Not set: the system's are "
        "used.",
        kafka=False,
    ),
)
_MS: Final = Whole(1, INT64)
_CLAIM: Final = Pattern(r"[^\x00-\x20]{1,256}", "the name of a claim")
OAUTH: Final = (
    ConfigDef(
        "sasl.oauthbearer.jwks.endpoint.url",
        string(
            None,
            Pattern(
                r"(https://|file:(//|//localhost)?/(?!/)|http://(127\.0\.0\.1|localhost|\[::1\])[:/])[^\x00-\x20]{1,4096}",
                "a URL that begins with https:// or file:///",
            ),
        ),
        "Where the issuer of tokens publishes its keys (JWKS). OAUTHBEARER needs it.",
        side_effects=True,
    ),
    ConfigDef(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        Values(ConfigType.LONG, "3600000", _MS),
        "How often the issuer's keys are fetched again. A token with an unknown key also triggers "
        "a fetch.",
    ),
    ConfigDef(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        Values(ConfigType.LONG, "100", _MS),
        "Time until the issuer's keys are fetched again after an error. It doubles with each "
        "further error.",
    ),
    ConfigDef(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        Values(ConfigType.LONG, "10000", _MS),
        "The longest time between two attempts after errors, and the shortest one between two "
        "fetches because of unknown keys.",
    ),
    ConfigDef(
        "sasl.oauthbearer.expected.issuer",
        string(None, _TEXT),
        "The issuer that tokens must have (`iss`).",
    ),
    ConfigDef(
        "sasl.oauthbearer.expected.audience",
        Values(ConfigType.LIST, "", Parsed(_words, "a list separated by commas")),
        "A token's audience (`aud`) must include one of these values.",
    ),
    ConfigDef(
        "sasl.oauthbearer.allow.unverified.issuer",
        boolean(default=False),
        "Accept tokens of any issuer whose key is known, if no issuer is set.",
    ),
    ConfigDef(
        "sasl.oauthbearer.allow.unverified.audience",
        boolean(default=False),
        "Accept tokens that are meant for other services, if no audience is set.",
    ),
    ConfigDef(
        "sasl.oauthbearer.scope",
        string(None, _TEXT),
        "Scopes that tokens must have, separated by spaces.",
        kafka_note="Kafka's brokers do not check scopes.",
    ),
    ConfigDef(
        "sasl.oauthbearer.scope.claim.name",
        string("scope", _CLAIM),
        "The name of the claim that holds a token's scopes.",
    ),
    ConfigDef(
        "sasl.oauthbearer.sub.claim.name",
        string("sub", _CLAIM),
        "The claim with the name of the user.",
    ),
    ConfigDef(
        "sasl.oauthbearer.groups.claim.name",
        string(
            None,
            Pattern(
                r"(?![$.])[^\x00-\x20\[\]]{1,256}", "names of claims, joined by dots, without $"
            ),
        ),
        "The claim with the user's [groups](../operate/acls.md#groups-of-users), such as `groups` "
        "or `realm_access.roles`. Not set: users have no groups.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.oauthbearer.groups.claim.delimiter",
        string(",", Pattern(r"[^\w\s\x00-\x1f]|space|none", "a punctuation mark, space or none")),
        "What separates the groups if their claim is a string, and not a list. With `none`, a "
        "string is one group.",
        kafka=False,
    ),
    ConfigDef(
        "sasl.oauthbearer.clock.skew.seconds",
        Values(ConfigType.INT, "30", Lenient(Whole(0, 3600), Whole(0, INT32))),
        "Tolerated difference between the clocks of the issuer and the broker. More than an hour "
        "counts as an hour.",
    ),
)
FAILED_AUTHENTICATIONS: Final = (
    ConfigDef(
        "connection.failed.authentication.delay.ms",
        Values(ConfigType.INT, "100", Lenient(Whole(0, 10_000), Whole(0, INT32))),
        "A client whose authentication has failed is answered and disconnected after this time. "
        "More than 10 seconds count as 10.",
    ),
)
AUTHORIZATION: Final = (
    ConfigDef(
        AUTHORIZER,
        string("", OneOfWords(("", *AUTHORIZERS))),
        "With one of Kafka's authorizers, ACLs apply (`quorate acl`). Without one, every client "
        "may use all topics and groups. If the cluster has ACLs, a broker only runs without an "
        "authorizer if this is explicitly set to the empty string.",
        kafka_note="Kafka ignores the stored ACLs if it is not set.",
    ),
    ConfigDef(
        "super.users",
        Values(
            ConfigType.LIST, "", Parsed(_principals, "a list of User:NAME, separated by semicolons")
        ),
        "Principals that may do everything. Without an authorizer, they are the only users who "
        "may change other users after logging in.",
    ),
    ConfigDef(
        SHARED_NAMES,
        Values(ConfigType.LIST, "", Parsed(_words, "a list of user names, or *")),
        "Users with a SCRAM password who may also log in by a token, LDAP or Kerberos, while they "
        "[move from one to the other](../operate/authentication.md#one-name-is-one-user). `*`: "
        "all.",
        kafka=False,
    ),
    ConfigDef(
        ALLOW_EVERYONE,
        boolean(default=False),
        "Whether everybody may access a resource that has no ACLs.",
    ),
)
RENEWALS: Final = (
    ConfigDef(
        "ssl.allow.san.changes",
        boolean(default=False),
        "Whether a renewed certificate may lack [names that clients may be using]"
        "(../operate/tls.md#renew-or-rotate-a-certificate). It applies to all ports.",
        dynamic=True,
        kafka_note="In Kafka it needs a restart.",
    ),
)
SECURITY: Final = (
    *TLS,
    *RENEWALS,
    *SASL,
    *KERBEROS,
    *LDAP,
    *OAUTH,
    *FAILED_AUTHENTICATIONS,
    *AUTHORIZATION,
)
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
        Values(ConfigType.INT, "1", Lenient(Whole(1, 10_000), Whole(1, INT32))),
        "A client may save up unused quota for this many windows (`quota.window.size.seconds`), "
        "and use it in one burst. Over a longer time, it never gets more than its quota. At most "
        "10,000 windows count.",
        kafka_note="Kafka's default is 11: a client may send as much as in eleven seconds at once, "
        "and then has to wait for as long.",
    ),
    ConfigDef(
        "quota.window.size.seconds",
        int32(1, low=1),
        "The length of each window of `quota.window.num`. Under `request_percentage`, only Produce "
        "requests pause for longer.",
    ),
    ConfigDef(
        "controller.quota.window.num",
        Values(ConfigType.INT, "11", Lenient(Whole(1, 10_000), Whole(1, INT32))),
        "The same as quota.window.num, for quotas of created and deleted partitions.",
    ),
    ConfigDef(
        "controller.quota.window.size.seconds",
        int32(1, low=1),
        "The same as quota.window.size.seconds, for quotas of created and deleted partitions.",
    ),
)
