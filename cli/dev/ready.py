"""`quorate dev` writes a ready file, which gives scripts the cluster's addresses and processes."""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from cli.dev.plan import DevPlan
from cli.dev.security import client_config
from partitions.clients.tools.provisioning.security import USERS


def document(
    plan: DevPlan,
    pids: Mapping[int, int],
    down: Mapping[int, str],
    urls: Mapping[str, str] | None = None,
) -> dict[str, Any]:
    """Return the JSON content of `--ready-file`, which gives scripts a dev cluster's addresses and
    process ids.

    `pid` is null for a broker that is not running. `down` is the reason why a broker is not started
    or restarted, and null for the others. `bootstrap` has all brokers, since a client tries one
    after another. `client_configs` has the client settings file of each user of a `--secure`
    cluster.

    `urls` has the addresses of the web console and the schema registry. In the result, `console` is
    null if its Python extra is not installed, `schema_registry` is null without `--registry`, and
    `store` is null without `--store`.
    """
    return {
        "bootstrap": plan.bootstrap,
        "cluster_id": plan.cluster_id,
        "console": None,
        "schema_registry": None,
        "store": plan.store,
        **(urls or {}),
        "client_configs": {
            user: str(client_config(plan, user)) for user in (USERS if plan.secure else ())
        },
        "brokers": [
            {
                "id": broker.id,
                "pid": pids.get(broker.id),
                "kafka": str(broker.kafka),
                "peer": str(broker.peer),
                "admin": str(broker.admin),
                "config": str(broker.config),
                "log": str(broker.log),
                "down": down.get(broker.id),
            }
            for broker in plan.brokers
        ],
    }


def write(path: Path, content: dict[str, Any]) -> None:
    """Write the JSON file of `quorate dev --ready-file` atomically, so that a script never reads a
    partial one."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    temporary.write_text(json.dumps(content, indent=1) + "\n", encoding="utf-8")
    temporary.replace(path)


def remove(path: Path) -> None:
    """Remove the ready file when the cluster has stopped."""
    path.unlink(missing_ok=True)
