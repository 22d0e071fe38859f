"""The chart in a real control plane. Kubernetes' controller makes the pods; this runs them."""

import json
import re
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from jepsen.systems.kafka_jars import MissingTool
from tests.kits.live.waiting import wait_for
from tests.kits.programs import conda, kubernetes
from tests.kits.programs.containers import PACKAGING, PATIENCE_S, Spec

CHART = PACKAGING / "helm/quorate"
IMAGE = {"image": {"repository": "registry.example/quorate", "tag": "1"}}


@contextmanager
def control_plane(directory: Path) -> Iterator[kubernetes.ApiServer]:
    """Skips the test, with the reason, if a program is missing."""
    try:
        manager = conda.program("kubernetes-server", "kube-controller-manager")
        conda.program("kubernetes-helm", "helm")
        conda.program("etcd")
    except MissingTool as missing:
        pytest.skip(str(missing))
    with kubernetes.etcd(directory) as url, kubernetes.api_server(directory, [url]) as server:
        command = [manager, f"--kubeconfig={server.kubeconfig}", "--secure-port=0"]
        command += ["--leader-elect=false", "--controllers=statefulset,serviceaccount"]
        with kubernetes.process(command, directory / "manager.log"):
            yield server


class Release:
    """The release `quorate`, in a namespace that admits only restricted pods."""

    def __init__(self, server: kubernetes.ApiServer, namespace: str) -> None:
        self._server, self._namespace = server, namespace
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        body = {"metadata": {"name": namespace, "labels": labels}}
        assert server.request("POST", "/api/v1/namespaces", body)[0] == 201

    def helm(self, verb: str, values: dict, *flags: str) -> subprocess.CompletedProcess[str]:
        return self._run(verb, "quorate", CHART, "-f", "-", *flags, text=json.dumps(IMAGE | values))

    def uninstall(self) -> None:
        self._run("uninstall", "quorate").check_returncode()

    def _run(self, *words: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [conda.program("kubernetes-helm", "helm"), *words, "-n", self._namespace],
            env={"KUBECONFIG": self._server.kubeconfig, "HOME": self._server.kubeconfig.parent},
            input=text,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )

    def apply(self, values: dict) -> str:
        """Install or upgrade; the notes."""
        done = self.helm("upgrade", values, "--install")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def request(self, method: str, path: str, body: object = None, group: str = "api/v1") -> dict:
        """Empty if there is no such object."""
        url = f"/{group}/namespaces/{self._namespace}/{path}"
        status, found = self._server.request(method, url, body)
        assert status in (200, 201, 404), found
        return {} if status == 404 else found

    def pod(self, index: int) -> dict:
        """A new one, of the present revision."""

        def is_observed() -> bool:
            found = self.request("GET", "statefulsets/quorate", group="apis/apps/v1")
            return found["status"].get("observedGeneration") == found["metadata"]["generation"]

        wait_for(is_observed, PATIENCE_S, "the controller")
        self.request("DELETE", f"pods/quorate-{index}")
        return wait_for(lambda: self.request("GET", f"pods/quorate-{index}"), PATIENCE_S, "a pod")

    def spec(self, index: int) -> Spec:
        """What a kubelet would run, with the variables of Services as well."""
        pod = self.pod(index)
        (container,) = pod["spec"]["containers"]
        variables = self._links()
        for each in container["env"]:
            text = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], each.get("value", ""))
            variables[each["name"]] = text or self._value(pod, each["valueFrom"])
        sources = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        volumes, files = {}, {}
        for mount in container["volumeMounts"]:
            source, at = sources[mount["name"]], mount["mountPath"]
            if claim := source.get("persistentVolumeClaim"):
                volumes[at] = claim["claimName"]
            files |= {f"{at}/{name}": text for name, text in self._files(source).items()}
        return Spec(
            pod["spec"]["hostname"], variables, volumes, files, container.get("command", ())
        )

    def secret(self, name: str) -> dict[str, str]:
        data = self.request("GET", f"secrets/{name}")["data"]
        return {key: b64decode(text).decode() for key, text in data.items()}

    def _links(self) -> dict[str, str]:
        address = self.request("GET", "services/quorate")["spec"]["clusterIP"]
        link = f"tcp://{address}:9092"
        return {
            "QUORATE_SERVICE_HOST": address,
            "QUORATE_PORT": link,
            "QUORATE_PORT_9092_TCP": link,
        }

    def _value(self, pod: dict, source: dict) -> str:
        if key := source.get("secretKeyRef"):
            return self.secret(key["name"])[key["key"]]
        path, metadata = source["fieldRef"]["fieldPath"], pod["metadata"]
        return (
            metadata["name"] if path == "metadata.name" else metadata["labels"][path.split("'")[1]]
        )

    def _files(self, source: dict) -> dict[str, str]:
        if "configMap" in source:
            return self.request("GET", f"configmaps/{source['configMap']['name']}")["data"]
        if "secret" not in source:
            return {}
        data, items = self.secret(source["secret"]["secretName"]), source["secret"].get("items")
        return {item["path"]: data[item["key"]] for item in items} if items else data
