"""Settings with which brokers check that records name a registered schema (Confluent's names)."""

from typing import Final

from metadata.cluster.settings.definition import (
    ConfigDef,
    OneOfWords,
    Pattern,
    Scope,
    boolean,
    string,
)

_CLASSES: Final = "io.confluent.kafka.serializers.subject."
TOPIC_NAME: Final = f"{_CLASSES}TopicNameStrategy"
RECORD_NAME: Final = f"{_CLASSES}RecordNameStrategy"
TOPIC_RECORD_NAME: Final = f"{_CLASSES}TopicRecordNameStrategy"


def _of_field(field: str) -> tuple[ConfigDef, ConfigDef]:
    return (
        ConfigDef(
            f"confluent.{field}.schema.validation",
            boolean(default=False),
            f"Refuse records whose {field} does not name a schema that its subject has in the "
            f"schema registry. A null {field} passes. After an upgrade, the setting is refused "
            "until `quorate cluster upgrade`.",
            scope=Scope.TOPIC,
            dynamic=True,
            kafka=False,
        ),
        ConfigDef(
            f"confluent.{field}.subject.name.strategy",
            string(TOPIC_NAME, OneOfWords((TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME))),
            f"Which subject must have the schema of a {field}: `TOPIC-{field}`, the full name of "
            "the schema's record, or `TOPIC-` and that name.",
            scope=Scope.TOPIC,
            dynamic=True,
            kafka=False,
        ),
    )


SCHEMAS: Final[tuple[ConfigDef, ...]] = (
    *_of_field("key"),
    *_of_field("value"),
    ConfigDef(
        "schema.registry.topic",
        string("_schemas", Pattern(r"[a-zA-Z0-9._-]{1,249}", "a topic's name")),
        "The topic of the schema registry, in which brokers look up the schemas that records name. "
        "It cannot be deleted while its `cleanup.policy` is `compact`.",
        kafka=False,
    ),
)
