"""What the chart makes of values, as users write them."""

import json
import re
import subprocess
import textwrap
import tomllib

import pytest
import yaml

from cli.commands.console import console
from cli.container.settings import INTERNAL_FACTORS, read_container
from cli.container.uninstall import _HEADLESS
from cli.monitoring.alerts import as_yaml, rule_file
from jepsen.systems.kafka_jars import MissingTool
from partitions.clients.tools.provisioning import lint
from tests.containers.release import CHART
from tests.kits.programs import conda
from tests.kits.programs.containers import PACKAGING, PATIENCE_S

pytestmark = pytest.mark.soak

PAGE = PACKAGING.parent / "docs/operate/kubernetes.md"
SECRET = "a" * 40
"""As long as the one that the chart draws."""


def template(values="", *flags, image=None):
    """The installation of the manual, with these values; the objects, or else the error."""
    try:
        helm = conda.program("kubernetes-helm", "helm")
    except MissingTool as missing:
        pytest.skip(str(missing))
    documented = re.search(r"helm install quorate \S+ (.*)", PAGE.read_text())[1].split()
    done = subprocess.run(
        [helm, "template", "quorate", CHART, "-f", "-", *(image or documented), *flags],
        input=values,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    )
    return done.stderr if done.returncode else done.stdout


def settings(objects):
    return tomllib.loads(textwrap.dedent(re.search(r"broker.toml: \|\n((    .*\n)+)", objects)[1]))


def test_the_hook_can_tell_the_services_from_its_variable():
    objects = template("{fullnameOverride: logs, clusterDomain: k8s.test}", "--namespace=ns")
    hosts = re.search(r"QUORATE_CLUSTER_HOSTS\n +value: (.*)", objects)[1]
    assert _HEADLESS.fullmatch(hosts).groups() == ("logs", "ns", "k8s.test")
    services = re.findall(r"kind: Service\nmetadata:\n  name: (.*)", objects)
    assert sorted(services) == ["logs", "logs-headless"]


@pytest.mark.parametrize(
    "values",
    [
        *("", "{replicas: 1}", "{replicas: 5}"),
        "{external: {enabled: true, domain: kafka.test, unsafeNoLogins: true}}",
    ],
)
def test_the_settings_of_the_pods_get_no_warning(values, tmp_path, monkeypatch):
    monkeypatch.setattr(lint, "RESOLVE_S", 0)  # as before Kubernetes has published the names
    text = template(values)
    objects = {each["kind"]: each for each in yaml.safe_load_all(text) if each}
    pods = objects["StatefulSet"]["spec"]
    file = tmp_path / "broker.toml"
    file.write_text("".join(f'"{k}" = {json.dumps(v)}\n' for k, v in settings(text).items()))
    for index in range(pods["replicas"]):
        variables = {
            each["name"]: each.get("value", SECRET).replace("$(POD_NAME)", f"quorate-{index}")
            for each in pods["template"]["spec"]["containers"][0]["env"]
        }
        found = read_container(file, variables | {"QUORATE_NODE_ID": str(index)}).settings
        assert [*found.warnings, *lint.setup_warnings(found)] == []


def test_the_tag_may_be_a_number():
    assert 'image: "registry.example/quorate:1"' in template()
    assert 'quorate:20261226"' in template(
        "image: {tag: 20261226}", image=["--set=image.repository=quorate"]
    )


@pytest.mark.parametrize("users", ['"User:a;User:b"', '["User:a", "User:b"]'])
def test_further_super_users_do_not_lock_the_admin_out(users):
    found = template(f"{{logins: {{enabled: true}}, settings: {{super.users: {users}}}}}")
    assert settings(found)["super.users"] == "User:admin;User:a;User:b"


def test_acls_are_turned_off_explicitly_and_the_admin_still_manages_users():
    found = settings(template("{logins: {enabled: true, accessRules: false}}"))
    assert (found["authorizer.class.name"], found["super.users"]) == ("", "User:admin")
    assert "authorizer.class.name" not in settings(template("{}"))


@pytest.mark.parametrize("replicas", [1, 4])
def test_internal_topics_need_no_more_brokers_than_there_are(replicas):
    found = settings(template(f"{{replicas: {replicas}, voters: 1}}"))
    assert {found[name] for name in INTERNAL_FACTORS} == {min(replicas, 3)}


def test_only_a_new_installation_balances_itself_unasked():
    name = "auto.replica.rebalance.enable"
    assert settings(template())[name] is True
    assert settings(template(f"settings: {{{name}: false}}"))[name] is False
    assert name not in settings(template("", "--is-upgrade"))


def test_settings_may_be_nested():
    found = settings(
        template("settings: {log.retention.ms: 3d}", "--set=settings.num.partitions=3")
    )
    assert (found["num.partitions"], found["log.retention.ms"]) == (3, "3d")
    assert "set by the chart" in template("", "--set=settings.node.id=3")


def test_a_number_that_helm_rounds_is_refused():
    assert "in quotes" in template("settings: {log.roll.ms: 9223372036854775807}")


def test_no_key_of_a_pod_is_written_twice():
    found = template('podAnnotations: {prometheus.io/scrape: "false"}')
    assert re.findall("prometheus.io/scrape: (.*)", found) == ['"false"']
    assert "set by the chart" in template("podLabels: {app.kubernetes.io/name: kafka}")


def test_usual_spellings():
    values = '{enabled: true, listenHost: "::", image: {pullSecrets: [a, {name: b}]}}'
    found = template(values, "--namespace=123")
    assert '"[::]:9192"' in found
    assert '- {"name":"a"}' in found and '- {"name":"b"}' in found
    assert set(re.findall("namespace: (.*)", found)) == {'"123"'}


def test_the_registry_is_as_protected_as_the_brokers_and_none_of_their_pods():
    assert "quorate-registry" not in template()
    found = template("registry: {enabled: true}", "--show-only=templates/registry.yaml")
    assert set(re.findall("app.kubernetes.io/name: (.*)", found)) == {"quorate-registry"}
    assert "--unsafe-no-tls" in found and "--unsafe-no-authentication" in found
    secure = "logins: {enabled: true}, tls: {enabled: true, issuerRef: {name: ca}}"
    found = template(f"{{registry: {{enabled: true}}, networkPolicy: {{enabled: true}}, {secure}}}")
    assert "--unsafe" not in found and "--tls-cert=/etc/quorate/tls/tls-combined.pem" in found
    assert "    - quorate-registry.default.svc\n" in found
    assert found.count("kind: NetworkPolicy") == 2


def test_the_console_has_single_sign_on_and_no_credentials_of_the_cluster():
    assert "quorate-console" not in template()
    assert "needs logins.enabled" in template("console: {enabled: true}")
    values = """
        logins: {enabled: true}
        tls: {enabled: true, existingSecret: brokers}
        registry: {enabled: true}
        networkPolicy: {enabled: true}
        console:
          enabled: true
          url: https://tools.example:8443/kafka/
          oidc:
            issuer: https://id.example
            clientId: ui
            existingSecret: sso
            scopes: [a, b]
            parameters: [prompt=consent]
    """
    assert "needs console.tlsSecret" in template(values)
    flags = ["--set=console.tlsSecret=web", "--show-only=templates/console.yaml"]
    assert "needs both" in template(values, *flags, "--set=console.oidc.clientId=")
    found = template(values, *flags)
    arguments = re.findall(r'- "?(--[^"\n]*)', found)
    assert {name.partition("=")[0] for name in arguments} <= {
        name for option in console.params for name in option.opts
    }
    assert set(arguments) >= {
        *("--base-path=/kafka", "--allow-host=tools.example", "--oidc-issuer=https://id.example"),
        *("--oidc-client-id=ui", "--oidc-scope=a", "--oidc-scope=b"),
        "--oidc-parameter=prompt=consent",
        "--oidc-redirect-url=https://tools.example:8443/kafka/oidc/callback",
        "--oidc-client-secret-file=/etc/quorate/oidc/client-secret",
    }
    assert re.findall(r'secretName: "?(\w+)', found) == ["brokers", "web", "sso"]
    assert 'key: "ca.crt"' in found and "--unsafe" not in found
    for policy in ("networkpolicy", "registry"):
        objects = template(values, flags[0], f"--show-only=templates/{policy}.yaml")
        assert "app.kubernetes.io/name: quorate-console" in objects


def test_the_rules_are_those_of_this_release():
    assert "podMonitor" in template("metrics: {rules: {enabled: true}}")
    values = "metrics: {podMonitor: {enabled: true}, rules: {enabled: true, runbookUrl: /t}}"
    found = template(values, "--namespace=shop", "--show-only=templates/prometheusrule.yaml")
    rules = textwrap.dedent(found.partition("spec:\n")[2])
    assert rules.strip() == as_yaml(rule_file("shop/quorate", "/t")).strip()


def test_the_wait_before_a_stop_leaves_the_shutdown_its_time():
    assert "terminationGracePeriodSeconds: 660" in template()
    for values in ("canStopSeconds: 0", "maintenance: true"):
        assert "terminationGracePeriodSeconds: 60\n" in template(values)
        assert "preStop" not in template(values)


def test_values_of_an_earlier_chart_may_be_reused():
    missing = "{rack: null, canStopSeconds: null, metrics: {rules: null, dashboards: null}}"
    assert "kind: StatefulSet" in template(missing)


def test_the_rack_has_one_source():
    assert "set by the chart" in template("{rack: {enabled: true}, settings: {broker.rack: a}}")


def test_an_external_listener_needs_logins_or_certificates():
    external = "external: {enabled: true, domain: kafka.test}"
    tls = ["--set=tls.enabled=true,tls.existingSecret=mine"]
    certificates = [*tls, "--set=settings.ssl.client.auth=required"]
    exception = "--set=settings.listener.name.external.ssl.client.auth=none"
    for flags in ([], tls, certificates[1:], [*certificates, exception]):
        assert "external.enabled needs logins.enabled" in template(external, *flags)
    for flags in (["--set=logins.enabled=true"], certificates):
        assert template(external, *flags).count("type: LoadBalancer") == 3


def test_with_acls_the_scrapes_and_the_console_have_the_token_of_the_brokers():
    def sources(*flags):
        found = template("metrics: {podMonitor: {enabled: true}}", *flags)
        assert "kind: PodMonitor" in found
        return re.findall(r'name: "(\w+)", key: admin-token', found)

    console = "console.enabled=true,console.url=http://c.test,console.unsafeNoTls=true"
    secure, own = f"--set=logins.enabled=true,{console}", "--set=existingSecret=mine"
    assert sources() == sources(secure, own) == []
    assert sources(secure) == ["quorate"] * 3
    assert sources(secure, own, "--set=metrics.tokenSecret=scrapes") == ["scrapes"] * 3
