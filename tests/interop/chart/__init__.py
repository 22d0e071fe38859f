"""The Helm chart on a real Kubernetes of one node, under load from librdkafka.

This process builds the `images`, and prints the rows. The `node`, the `steps` and their `load` run
in a child, in namespaces of their own: it has no route out, and all its processes end with it.
"""

import json
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from jepsen.systems.kafka_jars import MissingTool
from tests.interop.chart import images, node
from tests.interop.chart.steps import STEPS
from tests.interop.results import FAILED, Result
from tests.kits.programs import podman

PREFIX = "kubernetes: "
PACKAGES = "containerd containernetworking-plugins conntrack catatonit"
OPTIONAL = "it takes 10 to 15 minutes, and runs only with ONLY=kubernetes"


def install() -> None:
    """Raises MissingTool."""
    podman.require()
    for name in ("containerd", "conntrack", "catatonit", f"{node.CNI_PLUGINS}/bridge"):
        if shutil.which(name) is None:
            raise MissingTool(f"there is no {name} (Debian: {PACKAGES})")
    if not (node.CGROUPS / "cpuset").is_dir():
        raise MissingTool("the node needs cgroups v1 or hybrid ones, and this machine has neither")
    for name in node.PROGRAMS:
        node.program(name)


def run() -> Iterator[tuple[str, list[Result]]]:
    """After a step that has failed, the others are not begun."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up as after Ctrl-C
    left = list(STEPS)
    with tempfile.TemporaryDirectory(prefix="quorate-node-") as name:
        images.build(Path(name))
        with node.isolated(Path(name), sys.executable, "-m", __name__, name) as child:
            for line in child.stdout:
                result = Result(*json.loads(line))
                yield PREFIX + left.pop(0), [result]
                if result.state != FAILED and result.output:
                    print(f"    {result.output}", flush=True)
    for step in left:
        yield PREFIX + step, [Result(FAILED, "not begun")]
