"""A Kubernetes of one node: the control plane, kubelet, kube-proxy, containerd and CoreDNS.

Unlike in a usual cluster, all of them are processes and administrators, and volumes are folders.
CoreDNS has kubeadm's times: its records live for 30 s, and it caches them as long.
"""

import json
import os
import resource
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests.interop.chart import images
from tests.kits.live.waiting import wait_for
from tests.kits.programs import conda, kubernetes
from tests.kits.programs.containers import CHECKOUT

PROGRAMS = {
    "kube-apiserver": "kubernetes-server",
    "kube-controller-manager": "kubernetes-server",
    "kube-scheduler": "kubernetes-server",
    "kubelet": "kubernetes-node",
    "kube-proxy": "kubernetes-node",
    "kubectl": "kubernetes-client",
    "helm": "kubernetes-helm",
    "etcd": "etcd",
    "coredns": "coredns",
}
"""The package of conda-forge that has each."""
CNI_PLUGINS = "/usr/lib/cni"
CGROUPS = Path("/sys/fs/cgroup")
ADDRESS, PODS, SERVICES = "10.200.0.1", "10.244.0.0/24", "10.96.0.0/24"
PATIENCE_S = 400
"""Less than the 600 s after which a pod's hook gives up, so a hook that hangs fails its step."""
KUBELET_SYSCTLS = (
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys",
    "kernel/keys/root_maxbytes",
)
"""The kubelet sets these when it starts. No namespace has its own."""
CONTAINERD = """
version = 2
root = "{directory}/containerd"
[plugins."io.containerd.internal.v1.opt"]
path = "{directory}/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "{plugins}", conf_dir = "{directory}/cni"}}
"""
COREFILE = """
cluster.local {{
    bind {address}
    errors
    kubernetes {{
        kubeconfig {kubeconfig} test
        ttl 30
    }}
    cache 30
}}
"""


def program(name: str) -> Path:
    return conda.program(PROGRAMS[name], name)


@contextmanager
def isolated(directory: Path, *command: str) -> Iterator[subprocess.Popen[str]]:
    """A process that may start the node. Its namespaces end with it, and it with this process.

    It has a session of its own, so that Ctrl-C reaches only this process, which then cleans up.
    """
    unshare = ["unshare", "--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child"]
    with ExitStack() as stack:
        for hierarchy in {each.parent.resolve() for each in CGROUPS.glob("*/cgroup.procs")}:
            (hierarchy / directory.name).mkdir()
            stack.callback(_remove_cgroup, hierarchy / directory.name)
        for name in ("cpuset.cpus", "cpuset.mems"):  # a new cpuset is empty
            inherited = (CGROUPS / "cpuset" / name).read_text()
            (CGROUPS / "cpuset" / directory.name / name).write_text(inherited)
        child = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *unshare, "catatonit", "--", *command],
            cwd=CHECKOUT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        stack.enter_context(child)
        stack.callback(child.kill)
        yield child


def _remove_cgroup(root: Path) -> None:
    def is_removed() -> bool:
        try:
            for folder, _, _ in os.walk(root, topdown=False):
                os.rmdir(folder)
        except OSError:  # its processes are still dying
            return False
        return True

    wait_for(is_removed, PATIENCE_S, f"the end of the processes in {root}")


def attempt(*command: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    words = [str(program(command[0]) if command[0] in PROGRAMS else command[0])]
    words += map(str, command[1:])
    options = {"capture_output": True, "text": True, "timeout": PATIENCE_S}
    return subprocess.run(words, input=stdin, check=False, **options)


def run(*command: object, stdin: str = "") -> str:
    """What it prints. It has to succeed."""
    done = attempt(*command, stdin=stdin)
    assert done.returncode == 0, f"{shlex.join(done.args)}\n{done.stdout}{done.stderr}"
    return done.stdout


def until(look, what: str):
    """Like `wait_for`, but seldom: a look starts a process, which would slow the brokers."""
    return wait_for(look, PATIENCE_S, what, poll_s=2)


def until_success(*command: object) -> None:
    until(lambda: attempt(*command).returncode == 0, " ".join(map(str, command)))


def start(directory: Path, stack: ExitStack) -> None:
    """Return when the node runs pods. From then on, helm and kubectl talk to it."""
    assert os.getppid() == 1 and not run("ip", "route"), "the node must be run by `isolated`"
    _cover_machine(directory)
    _make_network()
    etcd = stack.enter_context(kubernetes.etcd(directory))
    by_address = ["--kubelet-preferred-address-types=InternalIP"]
    config = stack.enter_context(kubernetes.api_server(directory, [etcd], by_address)).kubeconfig
    os.environ.update(KUBECONFIG=str(config), HOME=str(directory))
    _configure(directory, config)

    def serve(name: str, *flags: str) -> None:
        command = [program(name) if name in PROGRAMS else name, *flags]
        stack.enter_context(kubernetes.process(command, directory / f"{name}.log"))

    client, alone = f"--kubeconfig={config}", ("--leader-elect=false", "--secure-port=0")
    serve("containerd", f"--config={directory}/containerd.toml")
    serve("kube-controller-manager", client, *alone, f"--flex-volume-plugin-dir={directory}/flex")
    serve("kube-scheduler", client, *alone)
    serve("coredns", f"-conf={directory}/Corefile")
    until_success("ctr", "version")
    run("ctr", "--namespace=k8s.io", "images", "import", images.archive(directory))
    own = (f"--config={directory}/kubelet.json", f"--root-dir={directory}/kubelet")
    serve("kubelet", client, *own, f"--node-ip={ADDRESS}")
    unchanged = ("--conntrack-max-per-core=0", "--oom-score-adj=0")
    serve("kube-proxy", client, f"--cluster-cidr={PODS}", *unchanged)
    until_success("kubectl", "wait", "--for=condition=Ready", "node/node", "--timeout=1s")
    until_success("kubectl", "get", "serviceaccount", "default")
    for number in range(3):
        run("kubectl", "create", "--filename=-", stdin=_volume(directory / f"volume-{number}"))


def _cover_machine(directory: Path) -> None:
    """Mount over whatever the node would change of the machine.

    The kubelet sets copies of its sysctls, and all others but the network's are read-only. So the
    machine's own keep their values, however the run ends.
    """
    bind = partial(run, "mount", "--bind")
    for each in Path("/proc/sys").iterdir():
        if each.name != "net":
            bind("--read-only", each, each)
    for name in KUBELET_SYSCTLS:
        copy, sysctl = directory / name.replace("/", "."), Path("/proc/sys", name)
        copy.write_text(sysctl.read_text())
        bind(copy, sysctl)
    resolver = Path("/etc/resolv.conf").resolve()
    for folder in ("/run", "/var/lib", "/var/log"):
        run("mount", "--types=tmpfs", "tmpfs", folder)
    if not resolver.exists():  # it was a link into /run
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()
    (directory / "resolv.conf").write_text(f"nameserver {ADDRESS}\n")
    bind(directory / "resolv.conf", resolver)
    run("mount", "--make-rshared", "/")  # unshare has cut the ties to the machine's mounts
    run("hostname", "node")


def _make_network() -> None:
    commands = [
        "link set lo up",
        "link add node0 up type bridge",
        f"address add {ADDRESS}/24 dev node0",
        f"route add {SERVICES} dev node0",
    ]
    run("ip", "-batch", "-", stdin="\n".join(commands))
    run("sysctl", "net.ipv4.ip_forward=1", "net.bridge.bridge-nf-call-iptables=1")


def _configure(directory: Path, kubeconfig: Path) -> None:
    addresses = {"type": "host-local", "subnet": PODS, "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupRoot": f"/{directory.name}",
        "failCgroupV1": False,
        "failSwapOn": False,
        "oomScoreAdj": 0,
        "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
        "volumePluginDir": f"{directory}/flex",
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi"},
    }
    files = {
        "cni/pods.conflist": json.dumps(
            {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}
        ),
        "kubelet.json": json.dumps(kubelet),
        "containerd.toml": CONTAINERD.format(
            directory=directory, pause=images.PAUSE, plugins=CNI_PLUGINS
        ),
        "Corefile": COREFILE.format(address=ADDRESS, kubeconfig=kubeconfig),
    }
    (directory / "cni").mkdir()
    for name, text in files.items():
        (directory / name).write_text(text)


def _volume(folder: Path) -> str:
    """A PersistentVolume that looks like a new file system."""
    folder.mkdir()
    (folder / "lost+found").mkdir(mode=0o700)
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    spec = {
        "capacity": {"storage": "1Ti"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
    }
    head = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}}
    return json.dumps(head | {"spec": spec})
