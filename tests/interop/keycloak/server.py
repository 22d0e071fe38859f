"""Installs Keycloak from Maven, and starts it at https://id.example on a machine of the manual."""

import os
import shutil
import subprocess
from pathlib import Path

import trustme

from jepsen.systems import kafka_jars
from tests.kits.live.waiting import wait_for
from tests.kits.pages.machines import PATIENCE_S, Machine

HOST = "id.example"
ADMIN, PASSWORD = "keycloak-admin", "of-keycloak-admin"
CACHE = kafka_jars.CACHE / "quorate" / "keycloak"
BUILT = CACHE / "built"
QUICK_START = "-XX:TieredStopAtLevel=1"
NO_BUS = {"DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={CACHE}/no-bus"}
"""Keycloak and Chromium would otherwise look for services on the machine's own D-Bus."""


def install() -> None:
    """Fetch it, and do once what it would do at each first start. Raises MissingTool."""
    kafka_jars.install(Path(__file__).with_name("pom.xml"), CACHE)
    if BUILT.exists():
        return
    (archive,) = CACHE.glob("*.zip")
    unpacked = CACHE / "unpacked"
    shutil.rmtree(unpacked, ignore_errors=True)
    shutil.unpack_archive(archive, unpacked)
    (home,) = unpacked.iterdir()
    for script in home.glob("bin/*.sh"):
        script.chmod(0o755)
    subprocess.run(
        [home / "bin/kc.sh", "build", "--db=dev-file"],
        env=os.environ | NO_BUS | {"JAVA_OPTS_APPEND": QUICK_START},
        stdout=subprocess.DEVNULL,
        timeout=PATIENCE_S,
        check=True,
    )
    home.rename(BUILT)


def start(machine: Machine, authority: trustme.CA) -> None:
    """Start a copy with an empty realm `company`, and log the machine's `kcadm.sh` in.

    The machine's shell gets the CA in `SSL_CERT_FILE`.
    """
    shutil.copytree(BUILT, machine.home / "keycloak")
    certificate = authority.issue_cert(HOST)
    certificate.cert_chain_pems[0].write_to_path(machine.home / "id.crt")
    certificate.private_key_pem.write_to_path(machine.home / "id.key")
    authority.cert_pem.write_to_path(machine.home / "id-ca.pem")
    bus = " ".join(f"{name}={value}" for name, value in NO_BUS.items())
    machine.run(f"""
        export {bus} SSL_CERT_FILE=~/id-ca.pem PATH=~/keycloak/bin:$PATH
        export KC_OPTS="{" ".join(kafka_jars.SHORT_LIVED)} -Duser.home=$HOME"
    """)
    server = machine.start(f"""
        export KC_BOOTSTRAP_ADMIN_USERNAME={ADMIN} KC_BOOTSTRAP_ADMIN_PASSWORD={PASSWORD}
        export JAVA_OPTS_APPEND={QUICK_START}
        kc.sh start --optimized --cache=local --hostname=https://{HOST} --https-port=443 \\
            --https-certificate-file=$HOME/id.crt --https-certificate-key-file=$HOME/id.key
    """)
    wait_for(lambda: "Listening on" in server.output or not server.runs, PATIENCE_S, "Keycloak")
    assert server.runs, server.output
    machine.run(f"""
        keytool -importcert -noprompt -file id-ca.pem -keystore id-ca.p12 -storepass public
        kcadm.sh config truststore --trustpass public ~/id-ca.p12
        kcadm.sh config credentials --server https://{HOST} --realm master \\
            --user {ADMIN} --password {PASSWORD}
        kcadm.sh create realms -s realm=company -s enabled=true
    """)
