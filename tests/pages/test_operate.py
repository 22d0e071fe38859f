import pytest

from metadata.cluster.feature_levels import LEVEL_MAX
from tests.kits.pages.blocks import Block
from tests.kits.pages.cluster import DESK, OWN_SECRET, checkout, deploy, install
from tests.kits.pages.reader import block_of, follow, numbered, reading, wait_until_shown
from tests.releases import RELEASES, last_release

pytestmark = [pytest.mark.live, pytest.mark.soak]


def fill(desk):
    desk.run("quorate topic create orders --partitions 6; seq 1000 | quorate produce orders")


def check_records(desk):
    printed = desk.run("quorate consume orders --until-end 2> /dev/null")
    assert sorted(map(int, printed.split())) == list(range(1, 1001))


def test_upgrade(site):
    """From the last release in one step, back broker by broker, and up again."""
    former = last_release(site.directory / "former")
    new = checkout(site.directory / "new")
    desk, brokers = deploy(site, former)
    fill(desk)
    bootstrap = desk.run("echo $QUORATE_BOOTSTRAP").strip()
    step = block_of("operate/upgrade.md", "pip install")
    for machine in brokers:
        machine.run(f"cd {new}; export QUORATE_BOOTSTRAP={bootstrap}")
    for command in step.text.splitlines(keepends=True)[1:]:  # stop all, then install, ...
        # On all machines at once, because a start waits for a majority.
        typed = [each.type(numbered(Block(command), each).text) for each in brokers]
        for process in typed:
            assert process.wait() == 0, f"{command}{process.output}"
    for machine in brokers:
        machine.run(f"cd {former}")
        follow(numbered(step, machine), machine)
    check_records(desk)
    for machine in brokers:
        machine.run(f"cd {new}")
    with reading("operate/upgrade.md", desk) as page:
        page.on_each("pip install", brokers)
        if RELEASES[-1].level == LEVEL_MAX:
            page.take("cluster upgrade")  # There is no level to raise.
    check_records(desk)


def add_broker(site, first, source):
    """As the page on adding brokers describes it."""
    machine = site.machine(4)
    install(site, machine, source)
    settings = first.run("cat /etc/quorate/1.toml").partition("controller.quorum.voters")[0]
    own = numbered(Block(settings, "/etc/quorate/1.toml"), machine)
    machine.save(own.file, own.text + block_of("operate/scaling.md", "bootstrap.servers").text)
    *_, formatting = numbered(block_of("operate/deploy.md", "storage format"), machine).commands()
    machine.run(f"{formatting.text}sudo systemctl start quorate@4")


def test_operations(site):
    source = checkout(site.directory / "checkout")
    desk, brokers = deploy(site, source)
    fill(desk)
    follow(block_of("operate/settings.md", "config set"), desk)
    with reading("operate/operating.md", desk) as page:
        for tested_below in ("systemctl stop", "systemctl start"):
            page.take(tested_below)
    with reading("operate/scaling.md", desk) as page:
        page.take("bootstrap.servers")
        add_broker(site, brokers[0], source)
        page.take("voters add $n")  # test_recipes.py begins with one broker
        follow(block_of("operate/zones.md", "broker list"), desk)
        with reading("operate/balancing.md", desk) as balancing:
            balancing.repeat("--leaders-only")
        assert "removed: yes" in page.follow("broker decommission")
    check_records(desk)
    desk.run("quorate cluster status")


def test_lost_disk_and_machine(site):
    source = checkout(site.directory / "checkout")
    desk, brokers = deploy(site, source)
    fill(desk)
    third = brokers[2]
    third.run("systemctl stop quorate@3; mv /var/lib/quorate /var/lib/lost")
    third.run(f"export QUORATE_BOOTSTRAP={desk.run('echo $QUORATE_BOOTSTRAP')}")
    follow(block_of("operate/replace.md", "--directory-id new"), third)
    desk.run("until quorate cluster status; do sleep 1; done")
    third.run("systemctl stop quorate@3")
    add_broker(site, brokers[0], source)
    follow(block_of("operate/replace.md", "broker replace"), desk)
    desk.run("export QUORATE_BOOTSTRAP=broker4.example:9092; quorate cluster status")
    check_records(desk)


@pytest.mark.guard
def test_restore_from_volume_snapshots(site):
    desk, brokers = deploy(site, checkout(site.directory / "checkout"))
    fill(desk)
    for machine in brokers:
        service = f"quorate@{machine.number}"
        machine.run(f"systemctl stop {service}; cp -a /var/lib/quorate /var/lib/snapshot")
        machine.run(f"systemctl start {service}")
        desk.run("until quorate cluster status; do sleep 0.2; done")
        desk.run(f"quorate topic create after-{machine.number}")
    for machine in brokers:
        machine.run(f"systemctl stop quorate@{machine.number}")
    for machine in brokers:
        machine.run("mv /var/lib/quorate /var/lib/lost; mv /var/lib/snapshot /var/lib/quorate")
        follow(numbered(block_of("operate/snapshots.md", "--restored-as"), machine), machine)
    for starting in [each.start(f"systemctl start quorate@{each.number}") for each in brokers[:2]]:
        assert starting.wait() == 0, starting.output
    desk.run("quorate topic create new -r 2 && echo news | quorate produce new")
    brokers[2].run("systemctl start quorate@3")
    desk.run("until quorate cluster status; do sleep 0.2; done")
    check_records(desk)
    assert desk.run("quorate consume new --until-end 2> /dev/null").split() == ["news"]


def test_certificates_and_quotas(site):
    desk, brokers = deploy(site, checkout(site.directory / "checkout"))
    follow(block_of("operate/tls.md", "openssl req"), desk)
    for machine in brokers:
        file = f"/etc/quorate/{machine.number}.toml"
        settings = machine.run(f"grep -v ^listeners {file}")
        for text in ("ssl.keystore.location", "security.inter.broker.protocol"):
            settings += numbered(block_of("operate/tls.md", text), machine).text
        machine.save(file, settings)
        machine.run(f"systemctl stop quorate@{machine.number}")
    for starting in [each.start(f"systemctl start quorate@{each.number}") for each in brokers]:
        assert starting.wait() == 0, starting.output
    desk.run("export QUORATE_BOOTSTRAP=broker1.example:9093")
    tls = "-X security.protocol=SSL -X ssl.ca.location=ca.pem"
    desk.run(f"until quorate cluster status {tls}; do sleep 1; done")
    desk.run("export QUORATE_BOOTSTRAP=broker1.example:9092")
    follow(block_of("operate/quotas.md", "quota set"), desk)


def test_tiered_storage(site):
    with reading("operate/tiered-storage.md", site.machine(DESK)) as page:
        page.start("quorate dev --tiered")
        page.machine.run("until quorate cluster status; do sleep 0.2; done")
        page.repeat("topic describe")
    follow(block_of("operate/tiered-recovery.md", "topic restore"), page.machine)


def test_a_new_secret_and_new_addresses(site):
    desk, brokers = deploy(site, checkout(site.directory / "checkout"))
    desk.run("quorate topic create orders --partitions 6")
    numbers = "n=0; until [ -e enough ]; do n=$((n + 1)); echo $n; sleep 0.05; done; echo $n > sent"
    writing = desk.start(f"({numbers}) | quorate produce orders")
    follow(block_of("operate/secrets.md", "restart_with").replaced(OWN_SECRET), desk)
    desk.run("touch enough")
    assert writing.wait() == 0, writing.output
    (secret,) = {each.run(f"grep secret /etc/quorate/{each.number}.toml") for each in brokers}
    assert secret.count("\n") == 1 and OWN_SECRET["YOUR-SECRET"] not in secret

    follow(block_of("operate/operating.md", "systemctl stop"), desk)
    for machine in brokers:
        name, address = f"broker{machine.number}.new", f"10.0.0.{machine.number + 10}"
        (site.directory / name).symlink_to(machine.home)
        machine.run(f"ip address add {address}/24 dev eth0")
        for each in (desk, *brokers):
            each.run(f"echo {address} {name}.example >> /etc/hosts")
    assert "warning" not in follow(block_of("operate/operating.md", "systemctl start"), desk)
    printed = desk.run("quorate consume orders --until-end 2> /dev/null")
    assert sorted(map(int, printed.split())) == list(range(1, int(desk.run("cat sent")) + 1))


def test_a_new_secret_of_a_store(site):
    desk, members = site.machine(DESK), [site.machine(number) for number in (1, 2, 3)]
    block = block_of("operate/secrets.md", "meta serve")

    def start(machine, secret, alternate):
        values = {
            "SECRET=old": f"SECRET={secret}",
            "SECRET=new quorate": f"SECRET={alternate} quorate",
        }
        (command,) = numbered(block.replaced(values), machine).commands()
        return command, machine.start(command.text)

    running = [start(machine, "old", "") for machine in members]
    for each in running:
        wait_until_shown(*each)
    desk.run("export QUORATE_META=10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001")
    for secrets in (("old", "new"), ("new", "old"), ("new", "")):
        for at, machine in enumerate(members):
            running[at][1].interrupt()
            desk.run(f"export QUORATE_META_SECRET={secrets[0]}")
            desk.run(f"quorate meta put key {at}")  # The other two are the majority.
            running[at] = start(machine, *secrets)
            wait_until_shown(*running[at])
            desk.run("until quorate meta status; do sleep 1; done")
    assert not any("different secret" in process.output for _, process in running)


def test_backup_drill(site):
    with reading("operate/restore-drill.md", site.machine(DESK)) as page:
        (lost,) = page.start("quorate dev --registry --store")
        page.follow("backup list")
        lost.interrupt()
        page.start("quorate dev --store --registry")
        before = page.machine.run("cat before")
    restore = block_of("operate/restore.md", "backup restore").text
    assert restore in block_of("operate/restore-drill.md", "diff before after").text
    pruning = block_of("operate/backup.md", "backup prune")
    follow(pruning.replaced({"s3://backups/prod": "./backup"}), page.machine)
    for text in ('"value": "refunded"', '"n": 100', '"offset": 60', "alice", "compact"):
        assert text in before
    assert '"value": "refused"' not in before
