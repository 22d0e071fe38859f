"""A real slapd on loopback, with a few users. Only the broker's account may search for them."""

import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import trustme

from cli.shared_options import Address
from cli.terminal.progress import accepts
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

SLAPD: Final = shutil.which("slapd", path="/usr/sbin:/usr/local/sbin:/usr/bin")
SCHEMAS: Final = Path("/etc/ldap/schema")
NEEDED: Final = "slapd is not installed: apt-get install slapd"
READY_S: Final = 20.0
FAILURES_MAX: Final = 100
"""The server locks an account after this many wrong passwords in a row."""
CONFIG: Final = """\
include {schemas}/core.schema
include {schemas}/cosine.schema
include {schemas}/inetorgperson.schema
TLSCACertificateFile {root}/ca.pem
TLSCertificateFile {root}/server.pem
TLSCertificateKeyFile {root}/server.pem
allow bind_anon_cred
moduleload memberof
moduleload ppolicy
database ldif
suffix "dc=example,dc=org"
directory {root}/data
rootdn "cn=admin,dc=example,dc=org"
rootpw owner
overlay memberof
overlay ppolicy
ppolicy_default "cn=policy,dc=example,dc=org"
access to * by dn.exact="cn=broker,dc=example,dc=org" read by anonymous auth
"""
ENTRIES: Final = """\
dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
o: Example
dc: example

dn: cn=broker,dc=example,dc=org
objectClass: organizationalRole
objectClass: simpleSecurityObject
userPassword: searcher

dn: cn=policy,dc=example,dc=org
objectClass: organizationalRole
objectClass: pwdPolicy
pwdAttribute: userPassword
pwdLockout: TRUE
pwdMaxFailure: {failures}

dn: ou=people,dc=example,dc=org
objectClass: organizationalUnit
ou: people

dn: uid=alice,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
cn: Alice
sn: A
userPassword: right

dn: uid=bob,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
cn: Bob
sn: B
userPassword: hunter2

dn: uid=gone,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
cn: Gone
sn: G
userPassword: right
pwdAccountLockedTime: 000001010000Z

dn: cn=Carol,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: carol
uid: twin
sn: C
userPassword: right

dn: cn=Dave,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: twin
sn: D
userPassword: right

dn: cn=Erin,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: twin
sn: E
userPassword: right

dn: ou=R&D (Zürich\\, CH),dc=example,dc=org
objectClass: organizationalUnit

dn: cn=O'Neil\\, Jo (ext),ou=R&D (Zürich\\, CH),dc=example,dc=org
objectClass: inetOrgPerson
uid: José
uid: jo+a~=b
sn: O
seeAlso: cn=a\\, b,dc=example,dc=org
userPassword: right
"""


class DirectoryServer:
    """Its URLs, and the certificate that has signed its own."""

    def __init__(self, root: Path) -> None:
        self.ca = root / "ca.pem"
        self.stop: Callable[[], None] = lambda: None
        self.ports = plain, secure = free_ports.pick(2)
        self.plain = f"ldap://localhost:{plain}"
        self.secure = f"ldaps://localhost:{secure}"


@contextmanager
def directory_server(root: Path) -> Iterator[DirectoryServer]:
    """Run it. It accepts binds without a password as anonymous ones, as some servers do."""
    assert SLAPD is not None
    made = DirectoryServer(root)
    authority = trustme.CA()
    authority.cert_pem.write_to_path(made.ca)
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(
        root / "server.pem"
    )
    (root / "data").mkdir()
    (root / "slapd.conf").write_text(CONFIG.format(root=root, schemas=SCHEMAS))
    (root / "entries").write_text(ENTRIES.format(failures=FAILURES_MAX))
    config = ["-f", str(root / "slapd.conf")]
    subprocess.run([SLAPD, "-Ta", *config, "-l", str(root / "entries")], check=True)
    with subprocess.Popen(
        [SLAPD, "-d0", *config, "-h", f"{made.plain} {made.secure}"], start_new_session=True
    ) as process:
        try:
            there = [Address("localhost", port) for port in made.ports]
            wait_for(lambda: all(map(accepts, there)), READY_S, "slapd to listen")
            made.stop = process.terminate
            yield made
        finally:
            process.terminate()
