"""Sum up the cluster's health in a sentence, and suggest a command if something is wrong."""

from dataclasses import dataclass

from cli.servers.console.health import DOWN, Health
from metadata.input.text import shell_word
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.health import DEGRADED, OK, UNAVAILABLE, ClusterStatus
from partitions.clients.tools.words import counted, sentence

TITLES = {OK: "Healthy", DEGRADED: "Degraded", UNAVAILABLE: "Partly unavailable", DOWN: "Down"}


@dataclass(frozen=True)
class Status:
    """Every page of the console shows this summary of the cluster's health."""

    verdict: str
    title: str
    sentence: str
    advice: str = ""
    command: str = ""
    reasons: tuple[str, ...] = ()
    """All problems and warnings that `quorate cluster status` would list."""


def status(health: Health, servers: str) -> Status:
    """Sum up the health. `servers` is the value of `--bootstrap` for the suggested command."""
    text, advice, command = _worst(health)
    summary = health.summary
    reasons = summary["reasons"] if summary else []
    reasons = reasons or [f"{a}: {told(e)}" for a, e in health.errors.items()]
    verdict = health.verdict
    if health.slow and verdict == OK:
        verdict, text = DEGRADED, f"Waiting for a response from {', '.join(map(str, health.slow))}."
    if command.startswith("quorate cluster"):
        command += f" -b {shell_word(servers)}"
    warnings = [f"warning: {each}" for each in summary["warnings"]] if summary else []
    listed = tuple(map(sentence, [*([] if health.verdict == OK else reasons), *warnings]))
    return Status(verdict, TITLES[verdict], text, advice, command, listed)


def _worst(health: Health) -> tuple[str, str, str]:
    """Return a sentence about the most serious problem, advice, and a command to run."""
    summary = health.summary
    if not summary:
        advice = "Start the brokers, or check the address and the settings of TLS:"
        return "No broker responds.", advice, "quorate cluster status"
    if health.verdict == OK:
        up = len(summary["brokers"])
        serve = "The broker serves" if up == 1 else f"All {up} brokers serve"
        return f"{serve}, and every partition has a leader and all its replicas.", "", ""
    down = [row["id"] for row in summary["brokers"] if row["reason"] and row["id"] is not None]
    effect = _effect(health.verdict, summary)
    if not down:
        text = sentence(f"{summary['reasons'][0]}; {effect}")
        return text, "If this persists, look at the details:", "quorate cluster status"
    who = f"Broker {down[0]} is" if len(down) == 1 else f"Brokers {_listed(down)} are"
    them = "it" if len(down) == 1 else "them"
    if not health.is_quorate:
        return f"{who} down; {effect}.", f"Start {them} again, and check:", "quorate cluster status"
    if health.returning.issuperset(down):
        return f"{who} coming back; {effect}.", "", ""
    if any(view.closing.issuperset(down) for view in health.views):
        advice = f"Look at {'its log' if len(down) == 1 else 'their logs'}, and check:"
        return f"{who} down; {effect}.", advice, "quorate cluster status"
    they_are, their = ("it is", "its") if len(down) == 1 else ("they are", "their")
    advice = f"Unless {they_are} starting already, start {them} with {their} own settings:"
    return f"{who} down; {effect}.", advice, "quorate broker start --config broker.toml"


def _effect(verdict: str, summary: ClusterStatus) -> str:
    if verdict == DEGRADED:
        return "everything can still be read and written"
    if summary["leaderless"]:
        return f"{counted(len(summary['leaderless']), 'partition')} cannot be read or written"
    if summary["controller"] is None:
        return "without a controller, nothing can be created or changed"
    if summary["outages"]:
        return "some requests of clients fail"
    return "the store has no leader"


def _listed(numbers: list[int]) -> str:
    return f"{', '.join(map(str, numbers[:-1]))} and {numbers[-1]}"
