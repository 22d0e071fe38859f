"""Logs the mistakes in setting up a cluster that show only once its brokers have met."""

from typing import NoReturn

import structlog
import trio

from partitions.broker.assembly.broker import Broker

log = structlog.get_logger()

LOOK_S = 5.0


async def log_setup_problems(broker: Broker) -> NoReturn:
    """Log each problem once, when it appears. Begin this when the broker has caught up with the
    metadata, whose history may have problems that were solved long ago."""
    logged: set[str] = set()
    while True:
        problems = broker.setup_problems()
        for problem in problems:
            if problem not in logged:
                log.warning("check the setup of the brokers", problem=problem)
        logged = set(problems)
        await trio.sleep(LOOK_S)
