import secrets

import pytest

from tests.kits.live.cluster import ROOT
from tests.kits.pages.cluster import DESK
from tests.kits.pages.reader import block_of, follow, reading
from tests.kits.store import real_etcd as etcd

pytestmark = [pytest.mark.live, pytest.mark.soak]

SECRET = secrets.token_hex(16)


@pytest.fixture
def desk(site):
    machine = site.machine(DESK)
    machine.run(f"ln -s {ROOT / 'docs'} docs")
    return machine


@pytest.mark.guard
def test_store(site, desk):
    members = [site.machine(number) for number in (1, 2, 3)]
    with reading("embed/store.md", desk) as page:
        page.on_each("member.py", members)
        for machine in (desk, *members):
            machine.run(f"export QUORATE_META_SECRET={SECRET}")
        page.start("python member.py", members)


@pytest.mark.guard
def test_the_recipes_of_the_store(desk):
    """The pages begin with the same command, so one store serves them all."""
    with reading("embed/transactions.md", desk) as page:
        page.start("meta serve")
    with reading("embed/watches.md", desk) as page:
        page.take("meta serve")
    with reading("embed/locks.md", desk) as page:
        page.take("meta serve")
    desk.run("quorate meta del --prefix ''")
    with reading("embed/namespaces.md", desk) as page:
        page.take("meta serve")
    with reading("embed/elections.md", desk) as page:
        page.take("meta serve")
        page.start("shards.py")


@pytest.mark.guard
def test_members(desk):
    with reading("embed/members.md", desk) as page:
        page.start("quorate dev")


def test_etcd(site, desk):
    site.environment["PATH"] = f"{etcd.PROGRAM.parent}:{site.environment['PATH']}"
    url = "http://10.0.0.1:2379"
    site.machine(1).start(f"etcd --listen-client-urls {url} --advertise-client-urls {url}")
    with reading("embed/etcd.md", desk) as page:
        page.start("meta serve")
        page.follow("etcdctl put")
        desk.run("until etcdctl --endpoints 10.0.0.1:2379 put origin etcd; do sleep 1; done")
        page.machine = site.machine(2)
        page.start("moving.db")
        desk.run("etcdctl --endpoints 10.0.0.2:2379 put detour store")
        page.machine = site.machine(3)
        page.start("back.db")
    moved = page.machine.run("etcdctl get --prefix ''")
    assert moved.split() == ["detour", "store", "origin", "etcd"]


def test_recovery(site):
    site.environment["QUORATE_META_SECRET"] = SECRET
    members = [site.machine(number) for number in (1, 2, 3)]
    with reading("embed/recovery.md", members[0]) as page:
        page.take("backup.snapshot")  # It needs the store that the page starts next.
        survivor, *lost = page.start("--peer=", members)
        page.follow("put precious")
        follow(block_of("embed/recovery.md", "backup.snapshot"), members[0])
        for machine, process in zip(members[1:], lost, strict=True):
            process.interrupt()
            machine.run("rm -r data")
        page.follow("rescue.snapshot")
        survivor.interrupt()
        (recovered,) = page.start("meta recover")
        page.machine = site.machine(4)
        page.start("member add")
        page.follow("get precious")
        recovered.interrupt()
        page.machine = members[0]
        page.follow("--salvage")


def test_security(site, desk):
    site.environment["PATH"] = f"{etcd.PROGRAM.parent}:{site.environment['PATH']}"
    members = [site.machine(number) for number in (1, 2, 3)]
    with reading("embed/security.md", desk) as page:
        page.follow("openssl req")
        for name in ("ca.pem", "member.pem"):
            for machine in members:
                machine.save(name, desk.run(f"cat {name}"))
        page.start("meta serve", members)


def test_pysyncobj(desk):
    with reading("embed/pysyncobj.md", desk):
        pass


def test_testing(desk):
    with reading("embed/testing.md", desk):
        pass


def test_raftlog(desk):
    with reading("embed/raftlog.md", desk):
        pass


def test_servers(desk):
    with reading("embed/servers.md", desk) as page:
        servers = page.start("gunicorn --bind")
        desk.save("service.py", block_of("embed/service.md", "async def lifespan").text)
        servers += page.start("python main.py")
    desk.run("rm -r gunicorn-store uvicorn-store")
    for server in servers:
        assert server.wait() == 1 and "were deleted" in server.output.splitlines()[-1]


def test_a_service_ends_with_its_own_member(desk):
    service = block_of("embed/service.md", "async def lifespan").text
    desk.save("service.py", service.replace("aio.connect(", 'aio.open("data", '))
    server = desk.start("STORE=127.0.0.1:7001 uvicorn service:app")
    desk.run("curl -s --retry 60 --retry-delay 1 --retry-connrefused 127.0.0.1:8000; rm -r data")
    assert server.wait() == 1 and "were deleted" in server.output


def test_service(desk):
    with reading("embed/service.md", desk) as page:
        page.start("meta serve")
        page.start("uvicorn service")
        page.repeat("curl")
