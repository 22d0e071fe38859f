"""`python -m raftlog.testing` simulates Raft clusters from random seeds, and exits with 1 when an
invariant breaks.

The first failure is reduced to the options that matter and, if possible, to a *schedule*: a short
list of inputs that reproduces it. --save writes the schedule to a file, and --replay runs it.
"""

import argparse
import os
import sys
from pathlib import Path

from raftlog.errors import Misconfigured
from raftlog.testing.livelock import Livelock
from raftlog.testing.shrinking.player import play
from raftlog.testing.shrinking.schedule import parse
from raftlog.testing.shrinking.shrink import shrink
from raftlog.testing.simulation.cluster import RaftSimulation
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.overrides import add_to, count, overridden, override
from raftlog.testing.simulation.probes import SWEEP_SEEDS, missing
from raftlog.testing.simulation.progress import SweepProgress
from raftlog.testing.simulation.runner import FailedSeed, Summary, failure, run_many
from raftlog.whole_writes import complete_short_writes

MONTH_S = 30 * 24 * 3600

SCHEDULE_MIB_MAX = 64


def main(arguments: list[str] | None = None) -> int:
    """Run the command line, and return the exit code."""
    parser = _parser()
    given = parser.parse_args(arguments)
    if given.trace and given.seed is None:
        parser.error("--trace needs --seed")
    if given.state is not None and (given.seed is not None or given.replay is not None):
        parser.error("--state needs --seeds")
    if given.replay is not None:
        return _replay(given.replay)
    if given.seed is not None:
        try:
            drawn = SimOptions.draw(given.seed, seconds=given.seconds)
            options = override(drawn, given)
        except (ValueError, Misconfigured) as error:
            parser.error(str(error))
        return _run_one(options, given)
    if overridden(given):
        parser.error("options that override what a seed draws need --seed")
    try:
        return _run_many(given)
    except Misconfigured as error:
        parser.error(str(error))


def _run_many(given: argparse.Namespace) -> int:
    progress = None
    if given.state is not None:
        sweep = {"first": given.first, "seconds": given.seconds}
        progress = SweepProgress(given.state, sweep)

    def on_progress(summary: Summary) -> None:
        if summary.seeds % 25 == 0:
            print(f"... {summary.seeds} seeds, {summary.commits} entries committed", flush=True)
            if progress is not None and not summary.failures:
                progress.save()

    summary = progress.summary if progress is not None else Summary()
    run_many(
        range(given.first + summary.seeds, given.first + given.seeds),
        seconds=given.seconds,
        processes=given.processes or os.process_cpu_count() or 1,
        on_progress=on_progress,
        summary=summary,
    )
    if progress is not None and not summary.failures:
        progress.save()
    for line in summary.lines():
        print(line)
    for failed in summary.failures:
        print(failed.report, file=sys.stderr)
    for failed in summary.failures[:1]:
        drawn = SimOptions.draw(failed.seed, seconds=given.seconds)
        _shrink(drawn, failed, given)
    if summary.failures:
        return 1
    return _unreached(summary)


def _unreached(summary: Summary) -> int:
    """Return the exit code 1 if some rare code path was never reached although enough seeds were
    simulated to reach them all, and 0 otherwise."""
    never = missing(summary.probes)
    if not never or summary.seeds < SWEEP_SEEDS:
        return 0
    print(f"never reached in {summary.seeds} seeds: {', '.join(never)}", file=sys.stderr)
    return 1


def _run_one(options: SimOptions, given: argparse.Namespace) -> int:
    cluster = RaftSimulation(options, whole_trace=True)
    failed: FailedSeed | None = None
    try:
        result = cluster.run()
    except Exception as error:
        failed = failure(cluster, error)
    if given.trace:
        sys.stdout.writelines(line + "\n" for line in cluster.trace.lines())
    if failed is not None:
        print(failed.report, file=sys.stderr)
    else:
        summary = Summary()
        summary.add(result)
        for line in summary.lines():
            print(line)
    print(f"trace {cluster.trace.digest()}")
    if failed is not None and not given.trace:
        _shrink(options, failed, given)
    return 1 if failed else 0


def _shrink(options: SimOptions, failed: FailedSeed, given: argparse.Namespace) -> None:
    """Reduce a failed simulation to a minimal reproduction, print that, and write it to the file
    that --save names, if any."""
    if given.no_shrink or failed.invariant == Livelock.__name__:  # each try would take minutes
        return
    print(f"shrinking seed {failed.seed} ...", file=sys.stderr, flush=True)
    shrunk = shrink(options, failed)
    print(shrunk.text, end="")
    if given.save is not None:
        given.save.write_text(shrunk.text)
        print(f"saved to {given.save}; replay: python -m raftlog.testing --replay {given.save}")


def _read_schedule(path: Path) -> str:
    """Read a file with the saved inputs of a simulation."""
    with open(os.path.expanduser(path), "rb") as file:
        data = file.read(SCHEDULE_MIB_MAX * 2**20 + 1)
    if len(data) > SCHEDULE_MIB_MAX * 2**20:
        raise Misconfigured(
            f"the file is larger than {SCHEDULE_MIB_MAX} MiB, the limit for a schedule; "
            "is it the right file?"
        )
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise Misconfigured("the file is not UTF-8; save it as UTF-8") from None


def _replay(path: Path) -> int:
    """Replay the simulation inputs that are saved at `path`, and return the exit code: 1 if an
    invariant breaks, and 2 if the file cannot be read or parsed."""
    try:
        schedule = parse(_read_schedule(path))
    except (OSError, Misconfigured) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        print(f"{path}: {reason}", file=sys.stderr)
        return 2
    played = play(schedule)
    done = f"{len(played.events)} of {len(schedule.events)} events had an effect"
    if played.invariant:
        print(f"{path}: broken: {played.detail} ({done})", file=sys.stderr)
        return 1
    print(f"{path}: holds ({done})")
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m raftlog.testing", description=__doc__)
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--seeds", type=count, default=100, help="how many seeds to run (100)")
    what.add_argument("--seed", type=int, help="run this one seed and print its trace's hash")
    what.add_argument("--replay", type=Path, help="replay a saved schedule instead of seeds")
    parser.add_argument("--first", type=int, default=1, help="the seed at which --seeds begins (1)")
    parser.add_argument(
        "--seconds",
        type=_seconds,
        default=10.0,
        help="how many virtual seconds of faults each seed runs (10)",
    )
    parser.add_argument(
        "--processes", type=count, help="how many processes run seeds (one per core)"
    )
    parser.add_argument(
        "--state",
        type=Path,
        help="for long runs: save the progress to this file, and continue from it",
    )
    parser.add_argument(
        "--trace",
        action="store_true",
        help="with --seed: print every event: virtual microseconds, node, what happened",
    )
    parser.add_argument("--no-shrink", action="store_true", help="do not shrink a failure")
    parser.add_argument("--save", type=Path, help="write the shrunk failure to this file")
    add_to(parser)
    return parser


def _seconds(text: str) -> float:
    number = float(text)
    if not 0 < number < MONTH_S:
        raise argparse.ArgumentTypeError(
            f"{text} is out of range: give more than 0 and less than {MONTH_S} seconds"
        )
    return number


if __name__ == "__main__":
    complete_short_writes()
    try:
        code = main()
        sys.stdout.flush()
    except BrokenPipeError:  # the reader has closed the pipe, for example `head`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        code = 0
    sys.exit(code)
