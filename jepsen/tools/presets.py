"""Presets that reproduce known failures of other systems, such as those in Jepsen's analyses:
`quorate jepsen run --preset NAME`.

A preset is a set of the command's options; options on the command line override it. Timing varies
between runs, so a failure sometimes only shows with another random seed.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple


class Preset(NamedTuple):
    """A known failure of another system (`finding`), the URL that describes it (`published`), and
    the options of `quorate jepsen run` that reproduce it.

    The keys of `options` are the names of the command's Python parameters.
    """

    finding: str
    published: str
    options: Mapping[str, Any]


PRESETS: Final[dict[str, Preset]] = {
    "etcd-lock": Preset(
        "etcd's lock has two holders at once, and the first one does not notice",
        "https://jepsen.io/analyses/etcd-3.4.3",
        {"system": "etcd", "workload": "lock", "nemeses": "pause:one", "time_limit": 60},
    ),
    "kafka-acks-1": Preset(
        "Apache Kafka loses records that only the leader has acknowledged",
        "https://kafka.apache.org/documentation/#producerconfigs_acks",
        {"system": "kafka-acks-1", "workload": "queue", "nemeses": "partition:one", "each_s": 20},
    ),
    "pysyncobj": Preset(
        "PySyncObj loses acknowledged writes when a majority of nodes is killed",
        "https://github.com/bakwc/PySyncObj/issues/84",
        {
            "system": "pysyncobj",
            "workload": "register",
            "nemeses": "kill:majority",
            "time_limit": 15,
        },
    ),
    "redis-sentinel": Preset(
        "Redis loses acknowledged entries when Sentinel elects another primary",
        "https://aphyr.com/posts/283-jepsen-redis",
        {"system": "redis", "workload": "queue", "nemeses": "partition:one", "time_limit": 20},
    ),
}
