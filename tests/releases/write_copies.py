"""Has a release begin a backup and a mirror, and packs them with the directories of their clusters.

    python -m tests.releases.write_copies COMMIT [backups] [mirrors]

The brokers run the last release. Their clock is a year behind, so a test that depends on the date
fails at once, and not when a delay or a retention has passed.
"""

import json
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from tests.kits.live.waiting import wait_for
from tests.releases import check_out, last_release, pack
from tests.releases.broker import PATIENCE_S, Broker
from tests.releases.clients import send
from tests.releases.write_directories import format_directory

LEVEL = 9
"""The level whose settings the brokers get."""


def a_year_ago() -> float:
    return time.time() - 365 * 86_400


def formatted(data: Path, code: Path, level: int = LEVEL) -> Broker:
    broker = Broker(data, level, code)
    format_directory(broker, broker)
    return broker


def described(broker: Broker, delay_topic: str) -> dict[str, Any]:
    (partition,) = json.loads(broker.quorate("delay", "describe", delay_topic, "-o", "json"))
    return partition


def send_mails(broker: Broker, due: bytes, waiting: bytes) -> None:
    """Send two delayed records, and wait until the first is delivered."""
    count = described(broker, "mails")["waiting"] + 1
    send(broker, "delay.mails", due, b"0s")
    send(broker, "delay.mails", waiting, b"1h")
    wait_for(lambda: described(broker, "mails")["waiting"] == count, PATIENCE_S, "the delivery")


def mirror_once(source: Broker, target: Broker) -> None:
    """Kill the mirror after its first cycle. It is a command of the target's packages."""
    log = target.data.with_name("mirror.log")
    with target.in_background(f"mirror run --from {source.address}", log):
        wait_for(log.read_text, 2 * PATIENCE_S, "the first cycle")


def write_backup(root: Path, code: Path, brokers_code: Path) -> dict[str, Any]:
    """The backup has an ACL, and a delay topic that has delivered one of two records."""
    source = formatted(root / "source", brokers_code)
    with source.running(a_year_ago()):
        source.run("topic create mails -p 1 -r 1")
        source.run("delay create mails")
        source.run("acl create shop --produce mails")
        send_mails(source, b"a", b"b")
        made = source.using(code).run(f"backup create {root / 'backup'} --no-store -o json")
    return {"time": source.now_s(), "bytes": json.loads(made.stdout)["bytes"]}


def write_mirror(root: Path, code: Path, brokers_code: Path) -> dict[str, Any]:
    """The mirror has copied topics, a half delivered delay topic, groups' offsets and ACLs."""
    source, target = (formatted(root / name, brokers_code) for name in ("source", "target"))
    with source.running(a_year_ago()), target.running(source.now_s()):
        source.run("topic create clicks -p 1")
        source.run("produce clicks", "1")
        assert source.run("consume clicks --group readers --until-end").stdout == "1\n"
        source.run("produce clicks", "2")
        source.run("topic create orders -p 1")
        source.run("delay create orders")
        source.run("produce orders --delay 0s", "arrived")
        source.run("produce orders --delay 12h", "waits")
        assert source.run("consume orders --group shop --max-messages 1").stdout == "arrived\n"
        source.run("acl create shop --consume orders --group shop")
        source.run("acl create revoked --produce clicks")
        mirror_once(source, target.using(code))
    return {"time": source.now_s()}


WRITERS = {"backups": write_backup, "mirrors": write_mirror}


def main(commit: str, *folders: str) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        code, last = check_out(commit, Path(scratch, "code")), last_release(Path(scratch, "last"))
        for folder in folders or WRITERS:
            root = Path(scratch, folder)
            root.mkdir()
            pack(commit, root, WRITERS[folder](root, code, last), folder)


if __name__ == "__main__":
    main(*sys.argv[1:])
