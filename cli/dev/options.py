"""The brokers' command, and options of `quorate dev` for the supervisor."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from cli.dev.plan import BrokerPlan
from cli.supervision.processes import GRACE_S, start_command


@dataclass(frozen=True, slots=True)
class DevOptions:
    """Options of `quorate dev` for the supervisor."""

    restart: bool = True
    ready_file: Path | None = None
    ready_timeout_s: float = 60.0
    grace_s: float = GRACE_S
    stop_with_stdin: bool = False
    registry: bool = False
    console_port: int | None = None
    """None: the usual one if that is free. 0: any free one."""
    registry_port: int | None = None


def broker_command(broker: BrokerPlan) -> list[str]:
    """The command that runs the broker."""
    return start_command(["--config", str(broker.config)])
