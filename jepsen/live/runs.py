"""Carries out a live run from start to report.

A run's directory, such as `store/quorate-queue/TIME/`, holds its history, its verdict and the
nodes' logs. A *figure* is a named statistic or remark in a verdict.
"""

import json
import logging
import shutil
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from jepsen.checkers import crashes
from jepsen.checkers.coverage import CUT, READ_BACK, TIERING, UPLOADED, doubt_tiering
from jepsen.checkers.transactions.isolation import MODELS
from jepsen.checkers.verdict import Verdict
from jepsen.clients.client import Unsuitable
from jepsen.disks.volumes import Volumes
from jepsen.faults import evidence, inconclusive, kind_of, prepare, replays
from jepsen.faults.clients import CLIENT_FAULTS, NOT_SEPARATE
from jepsen.histories import files
from jepsen.histories.injections import SCHEDULE, RecordedSchedule
from jepsen.histories.operation import INFO, NEMESIS, RUN, Op
from jepsen.links.kinds import open_links
from jepsen.links.links import Links
from jepsen.links.proxies import Proxies
from jepsen.live.adapter_calls import AdapterCalls, start_limit_s
from jepsen.live.not_tried import NOT_TRIED
from jepsen.live.roles import WRITERS
from jepsen.live.runner import LivePlan, LiveRun, Watch, has_network
from jepsen.live.user_errors import check_system, explained, failover_of, is_built_in, new_workload
from jepsen.plugins.deadlines import CRASH, INTERRUPTED, Overdue, in_main_thread
from jepsen.plugins.options import configured, recorded, secret_values
from jepsen.remote.logins import Ssh
from jepsen.reports import bug_report, secrets
from jepsen.reports.outcomes import WORDS
from jepsen.reports.report import report
from jepsen.reports.run_directories import (
    HISTORY,
    REPORT,
    RESULTS,
    STAMP,
    directory_in,
    history_of,
    read_results,
    stamp_of,
)
from jepsen.systems import SYSTEMS
from jepsen.systems.brokers import BrokerSystem, ClientSecurity
from jepsen.systems.kafka_compatible import KafkaCompatible
from jepsen.systems.processes import Processes
from jepsen.systems.quorate import Quorate
from jepsen.systems.quorate_nodes import QuorateNodes
from jepsen.systems.system import NODES, System
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.workload import Workload

ADMINISTRATION: Final = "administration"
"""Under this key, a simulation's statistics (`Verdict.figures`) count the administrative requests
of each kind that the cluster accepted and that had something to do."""
LEFT_BEHIND: Final = "left behind"
STOP_FAILED: Final = "stop failed"
NO_UDP: Final = "the proxies carry no UDP: if the nodes need it, use --links namespaces"
ONLY_BY_NAME: Final = {
    "power": "it mounts this system's data directories, so --nemesis has to name it",
    **dict.fromkeys(
        crashes.FOR_EVER, "it damages this system's files, so --nemesis has to name it"
    ),
}
"""The faults that systems other than quorate's own only get on request, with the reasons."""
OF_THE_RUN: Final = (
    STOP_FAILED,
    LEFT_BEHIND,
    inconclusive.NOT_INJECTABLE,
    inconclusive.UNTESTED,
    inconclusive.LEADERS,
    inconclusive.DAMAGED,
    NOT_TRIED,
    "faults",
    evidence.RAN,
    evidence.NOT_RUN,
    "effects",
    "no effect",
    "broken on purpose",
    TIERING,
    ADMINISTRATION,
)
"""Keys of `Verdict.figures` that cannot be derived from the history. When a stored history is
checked again, their values are copied from the stored results."""
log = logging.getLogger(__name__)


class RunOptions(NamedTuple):
    """Everything that defines a live run: the system, the workload, the faults and the machines."""

    system: str
    workload: str
    plan: LivePlan
    nodes: int = NODES
    links: str | None = None
    """How network faults are injected: `namespaces` (Linux network namespaces) or `proxies` (TCP
    proxies). None selects the best one that this machine supports."""
    mutants: Sequence[str] = ()
    """Names of deliberate bugs to add to the nodes."""
    consistency_model: str | None = None
    """The history is checked against this consistency model, such as `strict-serializable`. With
    None, the workload checks its default model."""
    system_options: Mapping[str, str] = MappingProxyType({})
    """The unparsed values of the adapter's own options, by name (see `jepsen.plugins.options`)."""
    ssh: Ssh | None = None
    """How to reach the machines of the nodes; None if the nodes run on this machine."""
    client_security: ClientSecurity | None = None
    """How clients authenticate and encrypt, for brokers that the suite does not configure
    itself."""


class _Observed(NamedTuple):
    """What a run has found out besides its history."""

    left_out: dict[str, str]
    """The faults that could not be injected, with the reasons."""
    figures: dict[str, Any]
    """Statistics on the effects of the other faults, and on tiered storage."""
    client_nodes: list[int]
    """The node that each client process used."""
    began: datetime
    """The moment from which the history's times count."""
    schedule: RecordedSchedule


def _ask_class[T](adapter: type[System], method: str, argument: object, default: T) -> T:
    """Call an optional class method of an adapter. Return `default` if it has none."""
    if not hasattr(adapter, method):
        return default
    ask: Callable[[], T] = partial(getattr(adapter, method), argument)
    return in_main_thread(f"{method}()", start_limit_s(), ask)


def adapter_of(system: str, system_options: Mapping[str, str]) -> type[System]:
    """Return the system's adapter class with these options set. Raise Unsuitable if one is
    invalid."""
    return configured(SYSTEMS[system], system_options)


def node_count(adapter: type[System], asked: int | None) -> int:
    """Return how many nodes to run. An adapter with its own `node_count` may overrule the user."""
    return _ask_class(adapter, "node_count", asked, asked or NODES)


def promised_model(adapter: type[System], workload: str) -> str | None:
    """Return the consistency model that the system promises for a workload, or None if it names
    none.

    Raise Unsuitable if the adapter names an unknown model.
    """
    model: str | None = _ask_class(adapter, "promised_model", _kind_needed_by(workload), None)
    if model is not None and model not in MODELS:
        raise Unsuitable(f"The system promises {model!r}, which is not one of {', '.join(MODELS)}.")
    return model


def _kind_needed_by(workload: str) -> str:
    return new_workload(workload, WORKLOADS[workload]).client


def _kinds_of(system: str) -> frozenset[str]:
    """Return the names of the kinds of clients, such as `queue` or `register`, that the adapter of
    a system under test can create.

    An adapter may give a single kind as a string. That is wrapped in a set, because `in` would
    match substrings.
    """
    check_system(system, SYSTEMS[system])
    kinds: Iterable[str] = SYSTEMS[system].kinds
    return frozenset([kinds] if isinstance(kinds, str) else kinds)


def workloads_of(system: str) -> list[str]:
    """List the workloads that can run on this system, because its adapter has the clients that they
    need. The adapter's `default_workload` comes first."""
    kinds, first = _kinds_of(system), getattr(SYSTEMS[system], "default_workload", None)
    names = [name for name, workload in WORKLOADS.items() if workload().client in kinds]
    return sorted(names, key=lambda name: name != first)


def new_directory(store: Path, options: RunOptions) -> Path:
    """Create the directory of a new run, and link `latest` to it.

    Raise Unsuitable if the system does not support the workload or the mutants.
    """
    if _kind_needed_by(options.workload) not in _kinds_of(options.system):
        raise Unsuitable(_mismatch(options.system, options.workload))
    if options.mutants and not issubclass(SYSTEMS[options.system], QuorateNodes):
        raise Unsuitable(f"{options.system} cannot have mutants: it does not run quorate")
    broken = "broken-" if options.mutants else ""
    return directory_in(store, f"{broken}{options.system}-{options.workload}")


def _mismatch(system: str, workload: str) -> str:
    """Return the error message for a workload that this system cannot run. It lists the systems
    that can run the workload, and the workloads that this system can run."""
    parts = [f"{system} does not support the workload {workload}."]
    if able := [name for name in SYSTEMS if workload in workloads_of(name)]:
        parts.append(f"It runs with --system {' or '.join(able)}.")
    if own := workloads_of(system):
        parts.append(f"{system} supports {', '.join(own)}.")
    return " ".join(parts)


def make(options: RunOptions, directory: Path, watch: Watch) -> Verdict:
    """Start the system, run the workload, stop the system, check the history, and write the report.

    Raise Unsuitable if the run is not possible, or if a user's adapter or workload has a mistake.
    """
    # Results without a verdict come first, so that even a run that is killed is listed, as
    # unfinished.
    write_results(directory, options, None)
    users = SYSTEMS[options.system], WORKLOADS[options.workload]
    unhealed: list[str] = []
    try:
        with explained(users, directory), _links(options) as links:
            options = options._replace(links=links.kind)
            observed = _run(options, directory, links, watch, unhealed)
    except BaseException as error:
        reason = str(error) or type(error).__name__
        write_results(directory, options, None, "; ".join([reason, *unhealed]))
        raise
    return _conclude(options, directory, observed)


def _conclude(options: RunOptions, directory: Path, observed: _Observed) -> Verdict:
    """Check the history of a run that has ended, and write its results and its report."""
    left_out, seen, client_nodes, began, schedule = observed
    with explained((SYSTEMS[options.system], WORKLOADS[options.workload]), directory):
        verdict = judge(history_of(directory), options.workload, options.consistency_model)
    if left_out:
        verdict.figures[inconclusive.NOT_INJECTABLE] = left_out
    verdict.figures |= seen
    doubt_tiering(verdict)
    _doubt_faults(verdict, options.plan.faults)
    if options.plan.faults and not verdict.figures["availability"]:
        verdict.figures["faults"] = "none was injected"
    if options.mutants:
        verdict.figures["broken on purpose"] = ", ".join(options.mutants)
    write_results(directory, options, verdict, client_nodes=client_nodes, schedule=schedule)
    write_report(directory)
    if verdict.valid and STOP_FAILED not in seen:  # Otherwise a node may still use its files.
        _forget_disks(directory)
    if not verdict.valid:
        _write_bug_report(options, directory, began)
    return verdict


def _write_bug_report(options: RunOptions, directory: Path, began: datetime) -> None:
    """Copy what explains the verdict into one folder. A failure is only logged, as for a report."""
    folder, security = directory / bug_report.FOLDER, options.client_security or ClientSecurity()
    known = [
        *secret_values(SYSTEMS[options.system], options.system_options),
        *secrets.among(recorded(SYSTEMS[options.system], options.system_options)),
        *secrets.among(security.settings),
        *secrets.in_environment(),
    ]
    try:
        results = read_results(directory)
        results = bug_report.write(directory / HISTORY, results, began, secrets.Secrets(known))
        (folder / RESULTS).write_text(json.dumps(results, indent=1) + "\n")
    except Exception:
        log.exception("the bug report of %s failed", directory)
    else:
        if (folder / HISTORY).exists():
            write_report(folder)


def _links(options: RunOptions) -> AbstractContextManager[Links]:
    adapter = adapter_of(options.system, options.system_options)
    faults = [name for name in options.plan.faults if not _refusal(adapter, name)]
    wanted = set(filter(None, (kind_of(name).effect for name in faults)))
    if options.ssh is None:
        return open_links(options.links, options.nodes, wanted) if wanted else nullcontext(Links())
    from jepsen.remote.machines import open_machines  # it needs an extra

    if len(options.ssh.logins) != options.nodes:
        raise Unsuitable(f"{options.system} needs {options.nodes} machines, one for each node")
    return open_machines(options.ssh, wanted)


def _start(system: System, calls: AdapterCalls) -> None:
    """Start the system. Behind proxies, warn if it uses UDP, or if that may be why it has not
    started. Our own systems use only TCP."""
    links = getattr(system, "links", None)
    if not isinstance(links, Proxies) or type(system).__module__.startswith("jepsen.systems."):
        calls.start()
        return
    try:
        calls.start()
    except Exception:
        log.warning(NO_UDP)
        raise
    if links.nodes_use_udp():
        log.warning(NO_UDP)


def _refusal(adapter: type[System], fault: str) -> str:
    """Return the adapter's reason for refusing a fault, or "" if it has none."""
    return _ask_class(adapter, "refuses", fault.partition(":")[0], "")


def _doubt_faults(verdict: Verdict, faults: Sequence[str]) -> None:
    """Mark the verdict as unknown if the faults have tested too little, for example because none
    was injected or none had an effect."""
    figures = verdict.figures
    if inconclusive.DAMAGED in figures and "stuck" in verdict.anomalies:
        _excuse_outage(verdict)
    effects = {row["had_effect"] for row in figures.get(evidence.EFFECTS, ())}
    if faults and set(faults) <= set(figures.get(inconclusive.NOT_INJECTABLE, ())):
        verdict.doubt(inconclusive.NO_FAULT)
    elif faults and not effects and not figures.get("availability"):
        verdict.doubt(inconclusive.NONE_INJECTED)
    elif effects and True not in effects:
        verdict.doubt(inconclusive.NO_EFFECT_SEEN if None in effects else inconclusive.NO_EFFECT)
    for reason in figures.get(inconclusive.UNTESTED, ()):
        verdict.doubt(reason)


def _excuse_outage(verdict: Verdict) -> None:
    """Drop the anomalies that only say that a system with damaged files has not served again."""
    for name in ("stuck", "unseen"):
        verdict.anomalies.pop(name, None)
        verdict.figures.get("anomalies", {}).pop(name, None)
    if not verdict.anomalies:
        verdict.valid, verdict.losses = None, []
    verdict.doubt(inconclusive.NO_SERVICE)


def is_disposable(verdict: Verdict) -> bool:
    """Return whether a run is valid, and has nothing to tell about its cleanup."""
    return bool(verdict.valid) and verdict.figures.keys().isdisjoint((STOP_FAILED, LEFT_BEHIND))


def _forget_disks(directory: Path) -> None:
    """Delete the nodes' data directories from a test run's directory. They take hundreds of
    megabytes, and are of no use once the history has been found valid."""
    for path in directory.iterdir():
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)


def write_report(directory: Path) -> None:
    """Write the run's HTML report. A failure is only logged, so that it does not hide the
    verdict."""
    try:
        (directory / REPORT).write_bytes(draw(directory))
    except Exception:
        log.exception("the report of %s failed", directory)


def draw(directory: Path) -> bytes:
    """Render the HTML report of a run, even an unfinished one. Raise Unsuitable if it has no
    results."""
    history = directory / HISTORY
    linked = [each.name for each in (history, *sorted(directory.glob("*.log"))) if each.exists()]
    ops = files.Recording(history) if history.exists() else ()
    return report(read_results(directory), ops, linked)


def injectable(
    plan: LivePlan, system: System, workload: Workload
) -> tuple[LivePlan, dict[str, str]]:
    """Prepare the system for the planned faults, and drop those that cannot be injected.

    Return the reduced plan, and the reason for each dropped fault.
    """
    limit_s = start_limit_s(plan.start_timeout_s)
    reasons = {
        name: _refusal(type(system), name)
        or (ONLY_BY_NAME.get(name, "") if _volumes(system) and not plan.are_named else "")
        or in_main_thread(f"call to prepare {name}", limit_s, partial(prepare, name, system))
        for name in plan.faults
    }
    if getattr(workload, "needs_all_nodes", False):
        for name in crashes.FOR_EVER.intersection(reasons):
            reasons[name] = "it can damage a node permanently, and the workload needs all nodes"
    if workload.client not in system.separate_clients:
        reasons |= dict.fromkeys(CLIENT_FAULTS.intersection(reasons), NOT_SEPARATE)
    left_out = {name: reason for name, reason in reasons.items() if reason}
    reduced = replace(
        plan,
        faults=[name for name in plan.faults if name not in left_out],
        may_pause="power" not in plan.faults or not _refusal(type(system), "pause"),
        replay=plan.replay and replays.without(plan.replay, left_out),
    )
    return reduced, left_out


def _volumes(system: System) -> Volumes | None:
    """Return the volumes that the system needs for the fault `power`, if it needs any."""
    return system.disks.volumes if isinstance(system, Processes) else None


def _run(
    options: RunOptions, directory: Path, links: Links, watch: Watch, unhealed: list[str]
) -> _Observed:
    """Start the system, run the workload, and stop the system.

    However that ends, `unhealed` gets a sentence for each fault that may still be in force.
    """
    workload = WORKLOADS[options.workload]()
    adapter = adapter_of(options.system, options.system_options)
    create = partial(adapter, directory, links, range(1, options.nodes + 1))
    system = in_main_thread("constructor", start_limit_s(options.plan.start_timeout_s), create)
    if isinstance(system, QuorateNodes):
        system.mutants = options.mutants
    if isinstance(system, BrokerSystem) and options.client_security is not None:
        system.client_security = options.client_security
    if isinstance(system, Processes) and options.plan.start_timeout_s is not None:
        system.start_timeout_s = options.plan.start_timeout_s
    failover_of(system)  # a wrong value is refused before the start
    calls = AdapterCalls(system, options.plan.start_timeout_s)
    observed: _Observed | None = None
    is_interrupted = False

    def save_verdict(error: Overdue) -> int:
        """Return the exit code for a process that has to end because `stop` hangs."""
        if observed is None:
            return INTERRUPTED if is_interrupted else CRASH
        observed.figures[STOP_FAILED] = str(error)
        valid = _conclude(options, directory, observed).valid
        sys.stderr.write(f"verdict: {WORDS[valid]}; see {directory / REPORT}\n")
        return {True: 0, False: 1, None: 2}[valid]

    try:
        observed = _observe(options.plan, system, workload, calls, directory, watch, unhealed)
    except KeyboardInterrupt:
        is_interrupted = True
        raise
    finally:
        stop_failure = calls.stop(save_verdict)
        if volumes := _volumes(system):
            volumes.close()
        if left_behind := list(getattr(system, "left_behind", ())):
            log.warning("left behind: %s", "; ".join(left_behind))
    if stop_failure:
        observed.figures[STOP_FAILED] = stop_failure
    if left_behind:
        observed.figures[LEFT_BEHIND] = unhealed + left_behind
    return observed


def _observe(
    plan: LivePlan,
    system: System,
    workload: Workload,
    calls: AdapterCalls,
    directory: Path,
    watch: Watch,
    unhealed: list[str],
) -> _Observed:
    """Start the system, and run the workload. If the adapter hangs during the faults, the history
    ends there: it can still show anomalies, but is not valid."""
    plan, left_out = injectable(plan, system, workload)
    _start(system, calls)
    if volumes := _volumes(system):
        volumes.sync()
    untested = []
    with files.Recorder(directory / HISTORY) as history:
        run = LiveRun(plan, system, workload, history.append, directory, calls)
        history.append(Op(INFO, NEMESIS, RUN))
        try:
            run.go(watch)
        except Overdue as error:
            untested.append(f"{error} (--start-timeout gives it more)")
        else:
            run.record(INFO, NEMESIS, (RUN, "done"))
        finally:  # before `stop`, which may have to end the process
            unhealed += run.unhealed()
            for sentence in unhealed:
                log.warning("%s", sentence)
    if isinstance(system, KafkaCompatible):  # A failed restart fails the run, unlike a failed stop.
        system.await_starts()
    seen = run.figures() | ({LEFT_BEHIND: unhealed} if unhealed else {})
    # An aborted run has left out faults, so the advice on those would mislead.
    untested = untested or seen.get(inconclusive.UNTESTED, [])
    # An adapter that refuses partitions has not put its network in the suite's hands.
    owns_network = has_network(plan, system) and not _refusal(type(system), "partition")
    if plan.replay is not None and left_out:
        untested.append(inconclusive.PARTLY_REPLAYED)
    elif owns_network and "partition" in left_out:
        untested.append(inconclusive.CANNOT_PARTITION)
    if volumes and volumes.are_unused:
        untested.append(inconclusive.NO_DATA.text(is_built_in=is_built_in(system)))
    if untested:
        seen[inconclusive.UNTESTED] = untested
    if isinstance(system, Quorate) and system.tiered:
        seen[TIERING] = dict(zip((UPLOADED, READ_BACK), system.tiering(), strict=True))
    if run.stuck:
        calls.dump()
    return _Observed(left_out, seen, run.client_nodes, run.began, run.schedule)


def judge(history: Iterable[Op], workload: str, model: str | None = None) -> Verdict:
    """Check a history for violations of the named workload's guarantees, for a system that did not
    recover after its faults ended, and for nodes that crashed."""
    return judging.judge(history, WORKLOADS[workload](), model)


def add_stored(verdict: Verdict, results: dict[str, Any]) -> None:
    """Complete the verdict from checking a stored history again with what only the original run
    could observe: its statistics in `results`, and its reasons for calling the outcome unknown."""
    if not results["ended"]:
        verdict.doubt(CUT)
        return
    figures, anomalies = results["verdict"]["figures"], results["verdict"]["anomalies"]
    verdict.figures |= {name: figures[name] for name in OF_THE_RUN if name in figures}
    doubt_tiering(verdict)
    if results["system"] == "simulated":
        if CUT in verdict.doubts() and anomalies:  # an exception has ended the run
            verdict.valid, verdict.anomalies = False, anomalies | verdict.anomalies
    else:
        _doubt_faults(verdict, results["faults"])


def write_results(
    directory: Path,
    options: RunOptions,
    verdict: Verdict | None,
    reason: str | None = None,
    client_nodes: Sequence[int] = (),
    schedule: RecordedSchedule | None = None,
) -> None:
    """Write `results.json`. A run without a verdict is unfinished, or has failed for `reason`."""
    found = None if verdict is None else asdict(verdict)
    document = {
        "system": options.system,
        "system_options": recorded(SYSTEMS[options.system], options.system_options),
        "workload": options.workload,
        "consistency_model": options.consistency_model,
        "nodes": options.nodes,
        "links": options.links,
        "ssh": options.ssh and options.ssh.arguments(),
        "mutants": options.mutants,
        **asdict(options.plan),
        "clients": options.plan.clients or WRITERS,
        "clients_given": options.plan.clients is not None,
        "ended": verdict is not None,
        "verdict": found,
        "reason": reason,
        "began": (directory / HISTORY).exists(),
        "client_nodes": client_nodes,
        "directory": str(directory),
        STAMP: stamp_of(directory),
        "has_client_config": options.client_security is not None,
        SCHEDULE: schedule and asdict(schedule),
    }
    (directory / RESULTS).write_text(json.dumps(document, indent=1) + "\n")
