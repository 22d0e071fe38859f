"""What an operator does with the chart. `main` prints each step's result as JSON."""

import json
import sys
import time
import traceback
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from raftlog import __version__
from tests.interop.chart import images, node
from tests.interop.chart.load import BOOTSTRAP, PARTITIONS, TOPIC, SteadyLoad
from tests.interop.chart.node import attempt, run, until, until_success
from tests.interop.results import ERRORS, FAILED, PASSED, Result
from tests.kits.live.clients.confluent_client import silent
from tests.kits.programs.containers import CHECKOUT
from tests.releases import RELEASES

CHART = "packaging/helm/quorate"
PODS = "--selector=app.kubernetes.io/instance=quorate"
VALUES = f"image.repository={images.REPOSITORY},antiAffinity=preferred,resources.requests.cpu=200m"
IN_POD = ("kubectl", "exec", "quorate-0", "--")


class Operator:
    """Each public method is a step, which needs those before it. It returns its figures."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self._load: SteadyLoad

    def start_node(self):
        node.start(self._directory, self._stack)
        return f"{run('kubelet', '--version').strip()}; the brokers are not compiled"

    def install(self):
        self._helm("install", images.earlier_source(self._directory), images.EARLIER)
        until_success(*IN_POD, "true")
        run(*IN_POD, "quorate", "container", "bootstrap")
        self._wait_for_pods(but=set())
        assert RELEASES[-1].version in run(*IN_POD, "quorate", "--version")
        run(*IN_POD, "quorate", "topic", "create", TOPIC, "--partitions", PARTITIONS)
        self._load = SteadyLoad()
        self._settle()
        return ""

    def upgrade(self):
        former = self._pods()
        self._helm("upgrade", CHECKOUT, images.CURRENT)
        self._wait_for_pods(but=former)
        assert __version__ in run(*IN_POD, "quorate", "--version")
        return self._settle()

    def restart(self):
        former = self._pods()
        run("kubectl", "rollout", "restart", "statefulset/quorate")
        self._wait_for_pods(but=former)
        return self._settle()

    def delete_pods(self):
        former = self._pods()
        run("kubectl", "delete", "pod", PODS, "--wait=false")
        self._wait_for_pods(but=former)
        return self._settle()

    def uninstall(self):
        began = time.monotonic()
        run("helm", "uninstall", "quorate")
        until(lambda: not self._pods(), "the end of all pods")
        took_s = time.monotonic() - began
        self._helm("install", CHECKOUT, images.CURRENT)
        self._wait_for_pods(but=set())
        return f"the pods ended in {took_s:.0f} s; with the new installation, {self._settle()}"

    def check_records(self):
        self._load.check()
        return f"{self._load.sent} records, each once and in order"

    def scale_to_zero(self):
        """Two hooks wait for the first pod, until the manual's command ends them."""
        run("kubectl", "scale", "statefulset/quorate", "--replicas=0")
        until(lambda: len(self._pods()) == 2, "the end of the first pod")
        for pod in run("kubectl", "get", "pod", PODS, "--output=name").split():
            attempt("kubectl", "exec", pod, "--", "sh", "-c", "kill 1")  # it may die with the pod
        until(lambda: not self._pods(), "the end of all pods")
        return ""

    def _helm(self, verb, source, tag):
        run("helm", verb, "quorate", source / CHART, f"--set={VALUES},image.tag={tag}")

    def _pods(self):
        """Whether each is ready, by its uid."""
        pods = json.loads(run("kubectl", "get", "pod", PODS, "--output=json"))["items"]
        states = {pod["metadata"]["uid"]: pod["status"].get("containerStatuses") for pod in pods}
        crashed = [
            each for found in states.values() for each in found or () if each["restartCount"]
        ]
        assert not crashed, crashed
        return {uid: bool(found and found[0]["ready"]) for uid, found in states.items()}

    def _wait_for_pods(self, but):
        def are_ready():
            return sum(ready for uid, ready in self._pods().items() if uid not in but) == 3

        until(are_ready, "three new pods that are ready")

    def _settle(self):
        """A restart is over only when the leaderships have returned, which may stall too."""
        admin = AdminClient({"bootstrap.servers": BOOTSTRAP, "logger": silent})

        def have_returned():
            try:
                partitions = admin.list_topics(TOPIC, timeout=5).topics[TOPIC].partitions.values()
            except KafkaException:
                return False
            return sum([each.leader] == each.replicas[:1] for each in partitions) == PARTITIONS

        until(have_returned, "the preferred leaders")
        sent = self._load.sent
        until(lambda: self._load.sent > sent + 10 * PARTITIONS, "records for these leaders")
        write_s, read_s = self._load.longest_stalls()
        return f"longest stall: {write_s:.1f} s for a write, {read_s:.1f} s for the consumer"


STEPS = {
    "the node starts": Operator.start_node,
    "the last release is installed": Operator.install,
    "upgrade to this checkout": Operator.upgrade,
    "rolling restart": Operator.restart,
    "deletion of all pods": Operator.delete_pods,
    "uninstall, and install again": Operator.uninstall,
    "no record is lost or repeated": Operator.check_records,
    "scaling to 0, the quick way": Operator.scale_to_zero,
}


def print_logs(directory: Path) -> None:
    """The ends of the logs, which are deleted with the node."""
    for log in (*directory.glob("*.log"), *Path("/var/log/pods").glob("*/*/*.log")):
        lines = log.read_text(errors="replace").splitlines()[-10:]
        print(f"--- {log}", *[line[:300] for line in lines], sep="\n", file=sys.stderr)


def main(directory: Path) -> None:
    with ExitStack() as stack:
        operator = Operator(directory, stack)
        for step in STEPS.values():
            try:
                result = Result(PASSED, step(operator))
            except ERRORS:
                print_logs(directory)
                result = Result(FAILED, traceback.format_exc())
            print(json.dumps(result), flush=True)
            if result.state == FAILED:
                return
