"""Derives the settings that can be set for an individual group, such as
`consumer.session.timeout.ms`, from the broker-level settings that they override."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from metadata.cluster.settings.definition import INT32, ConfigDef, Scope, Whole

PREFIX = "group."


def overrides(brokers: Iterable[ConfigDef], *names: str) -> Iterator[ConfigDef]:
    """Derive the definitions of the named per-group settings from the brokers' settings that they
    override. Each is limited by the brokers' matching `min` and `max` settings."""
    known = {definition.name: definition for definition in brokers}
    for name in names:
        kind, _, rest = name.partition(".")
        least, most = (known[f"{PREFIX}{kind}.{limit}.{rest}"] for limit in ("min", "max"))
        overridden = known[PREFIX + name]
        yield replace(
            overridden,
            name=name,
            scope=Scope.GROUP,
            values=overridden.values._replace(rule=Whole(_low(least), INT32)),
            documentation=f"Like the broker's setting, from `{least.name}` to `{most.name}`.",
            synonym=PREFIX + name,
            bounds=(least.name, most.name),
            kafka_note="",
        )


def _low(definition: ConfigDef) -> int:
    return definition.rule.low if isinstance(definition.rule, Whole) else 0
