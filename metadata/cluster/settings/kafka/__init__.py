"""Translates the settings of an Apache Kafka broker to those of quorate.

Most names and values are the same. A setting that has no effect here is ignored with a warning, and
one that protects something in Kafka but would not here is refused. The caller reads the files and
the environment.

- `translation` decides what becomes of each setting, and `result` holds the outcome.
- `listeners` turns the controller's listener into the peer listener.
- `variables` reads the `KAFKA_*` variables of Kafka's container images.
- `java_options` follows KAFKA_OPTS to a JAAS file, in which `jaas_file` finds the sections.
"""

from metadata.cluster.settings.kafka.result import Translation
from metadata.cluster.settings.kafka.translation import translate

__all__ = ["Translation", "translate"]
