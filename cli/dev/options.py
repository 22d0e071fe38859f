"""Define the options of the `quorate dev` supervisor, and the command that starts a broker."""

from dataclasses import dataclass
from pathlib import Path

from cli.dev.plan import BrokerPlan
from cli.supervision.processes import GRACE_S, start_command


@dataclass(frozen=True, slots=True)
class DevOptions:
    """The options of `quorate dev` that its supervisor needs."""

    restart: bool = True
    ready_file: Path | None = None
    ready_timeout_s: float = 60.0
    grace_s: float = GRACE_S
    stop_with_stdin: bool = False
    for_fixture: bool = False
    """Whether standard input has commands of the pytest fixture."""
    registry: bool = False
    console_port: int | None = None
    """None selects the console's usual port if that is free, and 0 selects any free port."""
    registry_port: int | None = None


def broker_command(broker: BrokerPlan) -> list[str]:
    """Return the `quorate broker start` command line for one broker of a dev cluster."""
    return start_command(["--config", str(broker.config)])
