"""`python -m docs.generators.settings`: docs/reference/configuration.md, from the table."""

import sys
from collections.abc import Iterable, Mapping

from metadata.cluster.settings.definition import ConfigDef, Scope
from metadata.cluster.settings.groups import OF_ONE_GROUP
from metadata.cluster.settings.ignored import GROUPS, NO_EFFECT
from metadata.cluster.settings.rows import UnreadSetting
from metadata.cluster.settings.table import CONFIGS
from metadata.cluster.settings.unsupported import HARMLESS, UNAVAILABLE

_INTRODUCTION = """\
# Configuration

Every setting, generated from `metadata/cluster/settings` by
`make generate`.

A broker reads a TOML file, then the environment, then flags; the later one wins. A setting's
variable is `QUORATE_` and its name in capitals with `_` for `.`: `log.dirs` is `QUORATE_LOG_DIRS`.
In a listener's name, `__` stands for `_` and `___` for `-`. The variables that Kubernetes sets for
Services are ignored, and `KAFKA_*` are applied only by the [image](../operate/containers.md).
In TOML `log.dirs = "/var/lib/quorate"` may also be written as `dirs` in a table `[log]`; a name
that another name begins with needs quotes (`"max.connections" = 100`). Unknown names are refused.

The file may also be Kafka's `server.properties`. Settings without effect get a warning, and
security settings that cannot be honoured are refused. `config lint` shows both.

Durations, sizes and rates take [units](values.md) in the file, the environment, flags and quorate's
commands: `7d`, `512MiB`, `10MB/s`. They are stored and shown as Kafka's numbers, and other Kafka
clients must send those.

Every setting of Apache Kafka 4.4 is known, except those for Kafka's own tests. Some are [accepted
without effect](#accepted-without-effect). Others would promise a protection that is not
implemented, and [only their defaults are accepted](#not-available).

`quorate config lint FILE` checks a file without a broker. It warns of
[likely mistakes](troubleshooting.md#warnings-about-the-settings), and of values that do
less here than in Kafka.

Names and defaults are Kafka's unless a note says otherwise. *Dynamic* settings can change while
brokers run, for one broker or for all, by `quorate config set` or any Kafka client
(IncrementalAlterConfigs). A dynamic value takes precedence over the broker's file, and a value for
one broker over the value for all. Other settings can only change in the file, with a restart. A
topic's settings can change at any time, unless their description says otherwise. One that is not
set defaults to the broker's setting beside it.
Defaults of new topics (`num.partitions`, `default.replication.factor`) are those of the broker that
is the controller, so set them for all brokers.
"""

_GROUPS = """\
## Groups

Single groups can have these: `quorate config set --group NAME`, `kafka-configs --entity-type
groups`, or any client that can send IncrementalAlterConfigs. Those that begin with `consumer` are
for groups of the protocol `consumer`.
"""

_NO_EFFECT = """\
## Accepted without effect

Scripts, operators and tools that were written for Kafka set these. They are checked, stored and
shown like any other, but have no effect. quorate's commands say so when you set, lint or list one,
and a broker logs those of its file. The exit code does not change.
"""

_UNAVAILABLE = """\
## Not available

Only Kafka's defaults are accepted for these. Accepting another value would suggest, for example,
that a port is secured or that records are kept when they are not.
"""

_OURS = "quorate's own"

_UNITS = {
    "log.cleaner.dedupe.buffer.size": "bytes",
    "log.dirs.free.bytes.min": "bytes",
    "log.dirs.sync.ms.max": "ms",
    "offset.metadata.max.bytes": "",
    "sasl.server.max.receive.size": "bytes",
}
"""Settings whose names do not end with their unit. Empty: the description names it."""

_PLURALS = (
    ("This setting is", "These settings are"),
    ("this limit is", "these limits are"),
    ("this setting", "these settings"),
)
"""Reasons are worded for messages about a single setting."""


def document() -> str:
    """Render docs/reference/configuration.md."""
    topics = [d for d in CONFIGS if d.scope is not Scope.BROKER]
    brokers = [d for d in CONFIGS if d.scope is Scope.BROKER]
    parts = [_INTRODUCTION, "## Topics\n", *_topic_table(topics), ""]
    parts += ["## Brokers\n", *_broker_table(brokers), ""]
    parts += [_GROUPS, *_topic_table(OF_ONE_GROUP), ""]
    parts += [_NO_EFFECT, *_by_reason(NO_EFFECT), *_by_reason(HARMLESS)]
    parts += [*_by_reason({"Single groups work without these settings": GROUPS})]
    parts += [_UNAVAILABLE, *_by_reason(UNAVAILABLE)]
    return "\n".join(parts)


def _topic_table(definitions: Iterable[ConfigDef]) -> Iterable[str]:
    yield "| name | broker's name | type | default | allowed | |"
    yield "|---|---|---|---|---|---|"
    for d in definitions:
        broker = ", ".join(f"`{name}`" for name in (d.broker_name, *(a.name for a in d.aliases)))
        yield _row(
            f"`{d.name}`", broker, d.type.name.lower(), _default(d), d.rule.allowed, _text(d)
        )


def _broker_table(definitions: Iterable[ConfigDef]) -> Iterable[str]:
    yield "| name | type | default | dynamic | allowed | |"
    yield "|---|---|---|---|---|---|"
    for d in definitions:
        names = ", ".join(f"`{name}`" for name in (d.name, *(a.name for a in d.aliases)))
        dynamic = "yes" if d.dynamic else "no"
        yield _row(names, d.type.name.lower(), _default(d), dynamic, d.rule.allowed, _text(d))


def _by_reason(table: Mapping[str, Iterable[UnreadSetting]]) -> Iterable[str]:
    for reason, rows in table.items():
        text = reason.rstrip(".")
        for singular, plural in _PLURALS:
            text = text.replace(singular, plural)
        yield f"{text[0].upper()}{text[1:]}:\n"
        for row in rows:
            name = f"`{row.name}`"
            if row.broker and row.broker != row.name:
                name += f" (a broker's: `{row.broker}`)"
            yield f"- {name}, {row.type.name.lower()}, {_shown(row.default)}"
        yield ""


def _default(d: ConfigDef) -> str:
    if d.required:
        return "required"
    if d.kafka_default is not None:
        return f"{_shown(d.default)}; {_shown(d.kafka_default)} with `unsafe.kafka.defaults`"
    return _shown(d.default)


def _shown(default: str | None) -> str:
    return f"`{default}`" if default else "not set"


def _text(d: ConfigDef) -> str:
    unit = {"ms": " Milliseconds.", "bytes": " Bytes."}.get(_UNITS.get(d.name, d.unit), "")
    notes = ([f"*{d.kafka_note}*"] if d.kafka_note else []) + ([] if d.kafka else [f"*{_OURS}*"])
    return " ".join([d.documentation + unit, *notes])


def _row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


if __name__ == "__main__":
    sys.stdout.write(document())
