"""The recipes for a secured cluster, with generated secrets.

LDAP and Kerberos have real servers. The identity provider is a mock.
"""

import re

import pytest

from tests.kits.live import directory_server, key_distribution_center
from tests.kits.live.waiting import wait_for
from tests.kits.pages.blocks import DOCS, blocks
from tests.kits.pages.cluster import OWN_SECRET, checkout, deploy
from tests.kits.pages.lone_broker import ALONE, LOCAL, start
from tests.kits.pages.reader import SOON_S, block_of, follow, numbered
from tests.kits.store import real_etcd as etcd
from tests.pages.identity_provider import start_provider

pytestmark = [pytest.mark.live, pytest.mark.soak, pytest.mark.timeout(900)]

SECURITY, TLS, LOGINS = (f"operate/{name}.md" for name in ("security", "tls", "authentication"))
GENERATED = ALONE.replace("of-the-brokers-only", OWN_SECRET["YOUR-SECRET"])
BOOTSTRAP = "export QUORATE_BOOTSTRAP=broker1.example:9093"
SASL = "-X security.protocol=SASL_SSL -X ssl.ca.location=ca.pem"


def settings_of(page, *texts):
    return "".join(block_of(page, text).text for text in texts)


def merged(old, new):
    """Return the settings `old`, after an operator has changed those that `new` names."""
    names = {line.partition(" =")[0] for line in new.splitlines()}
    kept = [line for line in old.splitlines() if line.partition(" =")[0] not in names]
    return "\n".join([*kept, new])


def client_file(user, password):
    own = {"=admin": f"={user}", "=...": f"={password}"}
    return block_of(LOGINS, "sasl.username=admin").replaced(own).text


def test_securing_a_running_cluster_and_mirroring_it(site):
    desk, brokers = deploy(site, checkout(site.directory / "checkout"))
    desk.run("quorate topic create orders; seq 9 | quorate produce orders")

    def change(text):
        for machine in brokers:
            file = f"/etc/quorate/{machine.number}.toml"
            new = numbered(block_of(SECURITY, text), machine).text
            new = new.replace('SECURE:SASL_SSL"', 'SECURE:SASL_SSL,ADMIN:SSL"')
            machine.save(file, merged(machine.run(f"cat {file}"), new))
        follow(block_of("operate/operating.md", "for n in 2 3 1; do\n    quorate broker"), desk)

    first, *_, last = blocks(DOCS / SECURITY)
    assert desk.type(first.text).wait() == 1
    follow(block_of(TLS, "openssl req"), desk)
    for command in block_of(SECURITY, "user create").commands():
        user, password = re.findall(r"(?:user|password):\s+(\S+)", desk.run(command.text))[-2:]
        desk.save(f"{user}.properties", client_file(user, password))
    change("User:ANONYMOUS")
    for text in ("acl create", "export QUORATE_BOOTSTRAP"):
        follow(block_of(SECURITY, text), desk)
    desk.run("seq 10 12 | quorate produce orders --client-config shop.properties")
    assert [follow(block_of(SECURITY, "ss -Htn"), each) for each in brokers] == [""] * 3
    change("security.inter.broker.protocol")
    follow(last, desk)

    target = site.machine(4)
    for name in ("ca.pem", "admin.properties"):
        target.save(name, desk.run(f"cat {name}"))
    source = "--from broker1.example:9093 --from-config admin.properties -b 127.0.0.1:9092"
    broker = start(target, GENERATED + LOCAL)
    refused = target.type(f"quorate mirror run {source} -r 1")
    assert refused.wait() == 1 and "authorizer.class.name" in refused.output
    broker.interrupt()
    acls = block_of("operate/acls.md", "authorizer.class.name").replaced({"admin": "ANONYMOUS"})
    start(target, GENERATED + LOCAL + acls.text)
    mirror = target.start(f"quorate mirror run {source} -r 1")
    wait_for(lambda: "mirroring" in mirror.output or not mirror.runs, SOON_S, "the mirror")
    target.run("until quorate acl list -b 127.0.0.1:9092 | grep shop; do sleep 1; done")
    target.run(f"quorate mirror promote {source}")
    printed = target.run("quorate consume orders --until-end -b 127.0.0.1:9092 2> /dev/null")
    assert sorted(map(int, printed.split())) == list(range(1, 13))


@pytest.fixture
def machine(site):
    """It has the certificate of broker 1."""
    site.environment["PATH"] = f"{etcd.PROGRAM.parent}:{site.environment['PATH']}:/usr/sbin"
    made = site.machine(1)
    made.run(f"mkdir /etc/quorate; {BOOTSTRAP}")
    own = {"1 2 3": "1", "scp": "# scp", "ssh broker$n.example sudo": "", "-o quorate": ""}
    follow(block_of(TLS, "openssl req").replaced(own), made)
    return made


def start_with_logins(machine, more, mechanism):
    settings = GENERATED + settings_of(LOGINS, "super.users")
    settings += settings_of("operate/acls.md", "authorizer.class.name").splitlines()[0] + "\n"
    if mechanism:
        settings += f'sasl.enabled.mechanisms = "SCRAM-SHA-256,{mechanism}"\n'
    admin = "--add-scram 'SCRAM-SHA-256=[name=admin,password=of-admin]'"
    machine.save("admin.properties", client_file("admin", "of-admin"))
    return start(machine, settings + more, admin)


def is_known_as(machine, broker, user, options):
    """Without ACLs, a user is refused, and the audit log has its name."""
    refused = machine.type(f"quorate topic create mine {options}")
    assert refused.wait() != 0
    assert f"principal=User:{user} " in "".join(re.findall("access refused.*", broker.output)), (
        refused.output + broker.output[-2000:]
    )


def plain(user, password):
    return f"{SASL} -X sasl.mechanism=PLAIN -X sasl.username={user} -X sasl.password={password}"


def test_client_certificates_and_the_ports_of_the_store(machine):
    settings = settings_of(TLS, "ssl.keystore.location", "principal.mapping", "inter.broker")
    settings = merged(settings, settings_of(TLS, "store.listener"))
    settings = settings.replace("ETCD:SSL", "ETCD:SSL,ADMIN:SSL")
    settings += 'ssl.client.auth = "required"\nadmin.listener = "broker1.example:9644"\n'
    settings += 'listener.name.admin.ssl.client.auth = "required"\n'
    broker = start(
        machine, GENERATED + settings + settings_of("operate/acls.md", "authorizer.class.name")
    )
    machine.run("""
        openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /O=Example/CN=alice \
            -keyout client.key -out client.csr
        openssl x509 -req -in client.csr -CA ca.pem -CAkey ca.key -days 1 > client.pem
    """)
    tls = "-X security.protocol=SSL -X ssl.ca.location=ca.pem"
    assert machine.type(f"quorate topic list --timeout 2 {tls}").wait() != 0
    own = "-X ssl.certificate.location=client.pem -X ssl.key.location=client.key"
    is_known_as(machine, broker, "alice", f"{tls} {own}")
    follow(block_of("operate/temporary-access.md", "openssl req"), machine)
    brief = own.replace("client.", "auditor.")
    is_known_as(machine, broker, "auditor", f"{tls} {brief}")
    follow(block_of(TLS, "etcdctl"), machine)
    curl = "curl -sf --noproxy '*' --cacert ca.pem https://broker1.example:9644/livez"
    assert machine.type(curl).wait() != 0
    machine.run(f"{curl} --cert client.pem --key client.key")


def test_scram_plain_and_tokens(machine):
    start_provider(machine)
    own = {"https://id.example/keys": "http://127.0.0.1:8000", '"..."': '"a-password"'}
    own["https://id.example"] = "http://127.0.0.1:8000/realms/company"
    more = "".join(block_of(LOGINS, each).replaced(own).text for each in ("user_bob", "jwks"))
    broker = start_with_logins(machine, more, "PLAIN,OAUTHBEARER")
    is_known_as(machine, broker, "bob", plain("bob", "a-password"))
    token = {"method": "oidc", "token.endpoint.url": "http://127.0.0.1:8000"}
    token |= {"client.id": "app", "client.secret": "of-app"}
    options = " ".join(f"-X sasl.oauthbearer.{name}={value}" for name, value in token.items())
    is_known_as(machine, broker, b"app".hex(), f"{SASL} -X sasl.mechanism=OAUTHBEARER {options}")
    machine.run("export QUORATE_CLIENT_CONFIG=admin.properties")
    printed = follow(block_of(LOGINS, "user create alice"), machine)
    machine.save("alice.properties", client_file("alice", printed.split()[-1]))
    is_known_as(machine, broker, "alice", "--client-config alice.properties")
    follow(block_of(LOGINS, "user passwd"), machine)


@pytest.mark.skipif(directory_server.SLAPD is None, reason=directory_server.NEEDED)
def test_ldap(machine):
    config = directory_server.CONFIG.format(root=machine.home, schemas=directory_server.SCHEMAS)
    machine.save("slapd.conf", config)
    machine.save("entries", directory_server.ENTRIES)
    machine.save(
        "groups",
        "dn: ou=groups,dc=example,dc=org\nobjectClass: organizationalUnit\n\n"
        "dn: cn=kafka,ou=groups,dc=example,dc=org\nobjectClass: groupOfNames\n"
        "member: uid=bob,ou=people,dc=example,dc=org\n",
    )
    machine.run("""
        mkdir data; cp 1.pem server.pem; cp ca.pem /etc/quorate/ldap-ca.pem
        slapd -Ta -f slapd.conf -l entries
    """)
    machine.start("slapd -d0 -f slapd.conf -h 'ldap://127.0.0.1 ldaps://broker1.example'")
    owner = "-x -H ldap://127.0.0.1 -D cn=admin,dc=example,dc=org -w owner"
    machine.run(f"until ldapwhoami {owner}; do sleep 0.2; done; ldapadd {owner} -f groups")
    own = {"ldap.example": "broker1.example", "quorate,ou=services": "broker", "...": "searcher"}
    by_name = block_of(LOGINS, "ldap.url").replaced(own).text
    broker = start_with_logins(machine, by_name, "PLAIN")
    is_known_as(machine, broker, "alice", plain("alice", "right"))
    broker.interrupt()
    by_search = re.sub(r".*ldap\.dn.*\n", "", by_name)
    by_search += block_of(LOGINS, "search.base").replaced(own).text
    by_search += settings_of("operate/acls.md", "memberof.attribute").partition("\n")[2]
    start_with_logins(machine, by_search, "PLAIN")
    for line in ("topic create mine", "acl create Group:kafka --produce mine"):
        machine.run(f"quorate {line} --client-config admin.properties")
    machine.run(f"echo record | quorate produce mine {plain('bob', 'hunter2')}")
    assert machine.type(f"quorate topic list {plain('alice', 'right')}").wait() != 0


@pytest.mark.skipif(bool(key_distribution_center.MISSING), reason="Kerberos is not installed")
def test_kerberos(machine):
    values = {"root": machine.home, "realm": key_distribution_center.REALM, "port": 88}
    machine.save("/etc/krb5.conf", key_distribution_center.CONFIG.format(**values))
    machine.save("kdc.conf", key_distribution_center.KDC_CONFIG.format(**values))
    machine.run("""
        export KRB5_KDC_PROFILE=~/kdc.conf KRB5CCNAME=FILE:$HOME/tickets
        kdb5_util create -s -P master
        kadmin.local addprinc -randkey kafka/broker1.example
        kadmin.local ktadd -k /etc/quorate/kafka.keytab kafka/broker1.example
        kadmin.local addprinc -pw of-alice alice/host
    """)
    machine.start("krb5kdc -n")
    machine.run("until echo of-alice | kinit alice/host; do sleep 0.2; done")
    broker = start_with_logins(machine, settings_of(LOGINS, "Krb5LoginModule"), "")
    is_known_as(machine, broker, "alice", f"{SASL} -X sasl.mechanism=GSSAPI")
