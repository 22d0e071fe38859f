"""The pages of `quorate console`, for a broker of Apache Kafka with what `groups.prepare` made."""

import re

from tests.kits.cli.console_process import get, serving

PAGES = {
    "/": r"(?s)The broker serves.*Plots need the metrics.*Controller",
    "/consensus": r'(?s)In Apache Kafka.*data-key="t-0" data-leader="1"',
    "/topics": 'href="/topics/t[/"]',
    "/topics/t": "Leader",
    "/topics/t/settings": "retention.ms",
    "/topics/t/records": "/topics/t/records/0/0",
    "/groups": "(?s)classic.*consumer.*share.*streams",
    "/groups/classic": "Lag",
    "/groups/consumer/members": "Members",
    "/groups/share": "Share",
    "/groups/streams": "Streams",
    "/queues": "Queues",
    "/transactions": "till",
    "/reassignments": "Reassignments",
    "/users": "Users",
    "/rules": "ACLs",
    "/quotas": "Quotas",
    "/store": "Store",
}
"""With a pattern for each."""


def failures(bootstrap: str) -> str:
    """The pages that are not as they should be."""
    with serving("--bootstrap", bootstrap) as url:
        found = {path: get(url + path) for path in PAGES}
    return "".join(
        f"GET {path}: {status}\n{text.partition('<main')[2][:1000]}\n"
        for path, (status, text) in found.items()
        if status != 200 or not re.search(PAGES[path], text)
    )
