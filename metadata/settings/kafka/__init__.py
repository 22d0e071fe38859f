"""Translates the settings of an Apache Kafka broker to those of quorate.

Most names and values are the same. `translation` sorts out the others: what has no effect here is
ignored and named, and what protects something in Kafka and would not here is refused. `listeners`
turns the controller's listener into the peer listener. `variables` reads the `KAFKA_*` variables of
Kafka's container images. Pure: the caller reads files and the environment.
"""

from __future__ import annotations

from metadata.settings.kafka.result import Translation
from metadata.settings.kafka.translation import translate

__all__ = ["Translation", "translate"]
