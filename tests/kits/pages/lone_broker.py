"""Starts a broker with small files on a machine of the manual."""

from tests.kits.live.waiting import wait_for
from tests.kits.pages.reader import SOON_S

SMALL = "wal.part.bytes = 2097152\noffsets.topic.num.partitions = 3\n"
ALONE = f"""
node.id = 1
log.dirs = "/var/lib/quorate"
peer.listener = "127.0.0.1:9192"
peer.secret = "of-the-brokers-only"
controller.quorum.voters = ["1@127.0.0.1:9192:{1:032x}"]
offsets.topic.replication.factor = 1
"""
LOCAL = 'listeners = "PLAINTEXT://127.0.0.1:9092"\n'


def start(machine, settings, formatting=""):
    machine.save("broker.toml", SMALL + settings)
    options = f"--cluster-id c {formatting}"
    machine.run(f"[ -e /var/lib/quorate ] || quorate storage format --config broker.toml {options}")
    broker = machine.start("quorate broker start --config broker.toml")
    wait_for(lambda: "] serving clients" in broker.output or not broker.runs, SOON_S, "the broker")
    assert broker.runs, broker.output
    return broker
