"""A real Kerberos server on loopback, with a broker and a user."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import pytest

from raftlog import free_ports
from tests.kits.live.waiting import wait_for

REALM: Final = "EXAMPLE.ORG"
BROKER: Final = f"kafka/localhost@{REALM}"
READY_S: Final = 20.0
_PATH: Final = "/usr/sbin:/usr/bin:/usr/local/sbin:/usr/local/bin"
_PROGRAMS: Final = {
    "krb5kdc": "krb5-kdc",
    "kadmin.local": "krb5-admin-server",
    "kinit": "krb5-user",
}
MISSING: Final = [
    package for name, package in _PROGRAMS.items() if shutil.which(name, path=_PATH) is None
]
"""Debian's packages that have to be installed."""
CONFIG: Final = """\
[libdefaults]
default_realm = {realm}
dns_lookup_kdc = false
dns_canonicalize_hostname = false
rdns = false
udp_preference_limit = 1
default_rcache_name = file2:{root}/replays
[realms]
{realm} = {{
  kdc = 127.0.0.1:{port}
}}
[domain_realm]
localhost = {realm}
"""
KDC_CONFIG: Final = """\
[kdcdefaults]
kdc_listen = ""
kdc_tcp_listen = 127.0.0.1:{port}
[realms]
{realm} = {{
  database_name = {root}/principal
  key_stash_file = {root}/stash
  acl_file = {root}/acl
}}
"""


def _run(program: str, *arguments: str) -> None:
    path = shutil.which(program, path=_PATH)
    assert path is not None
    subprocess.run([path, *arguments], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def key_distribution_center(root: Path, env: pytest.MonkeyPatch) -> Iterator[Path]:
    """Run it, with alice authenticated; the path of the keytab of `BROKER`."""
    values = {"root": root, "realm": REALM, "port": free_ports.pick(1)[0]}
    (root / "krb5.conf").write_text(CONFIG.format(**values))
    (root / "kdc.conf").write_text(KDC_CONFIG.format(**values))
    env.setenv("KRB5_CONFIG", str(root / "krb5.conf"))
    env.setenv("KRB5_KDC_PROFILE", str(root / "kdc.conf"))
    env.setenv("KRB5CCNAME", f"FILE:{root}/tickets")
    _run("kdb5_util", "create", "-s", "-P", "master")
    for principal, keytab in ((BROKER, "broker.keytab"), ("alice", "alice.keytab")):
        _run("kadmin.local", "addprinc", "-randkey", principal)
        _run("kadmin.local", "ktadd", "-k", str(root / keytab), principal)
    kdc = shutil.which("krb5kdc", path=_PATH)
    assert kdc is not None
    ready = root / "kdc.pid"
    with subprocess.Popen([kdc, "-n", "-P", str(ready)], start_new_session=True) as process:
        try:
            wait_for(ready.exists, READY_S, "krb5kdc to start")
            _run("kinit", "-k", "-t", str(root / "alice.keytab"), "alice")
            yield root / "broker.keytab"
        finally:
            process.terminate()
