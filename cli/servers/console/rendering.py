"""Turns the data of a view into HTML or JSON."""

import json
import re
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final

import jinja2
import msgspec

from cli.servers.console import advice, plots
from cli.servers.console.routes import Data, url
from cli.servers.console.visit import Visit
from partitions.clients.tools import words
from raftlog import __version__

FOLDER: Final = Path(__file__).parent
NAVIGATION: Final = {
    "Cluster": {"/": "Overview", "/consensus": "Consensus", "/reassignments": "Reassignments"},
    "Data": {
        "/topics": "Topics",
        "/groups": "Groups",
        "/clients": "Clients",
        "/schemas": "Schemas",
        "/queues": "Queues",
        "/transactions": "Transactions",
        "/store": "Store",
    },
    "Access": {"/users": "Users", "/rules": "ACLs", "/quotas": "Quotas"},
}
_OWN_ADDRESS: Final = re.compile(
    r' (?:href|src|action|formaction|data-next|data-status-url)="(?=/)'
)
"""Matches the links in a rendered page, so that the base path can be put before them.

Views and templates write URLs from the console's root. Users' text cannot match, because its quotes
are escaped.
"""


class Templates:
    """Renders the console's Jinja templates. The navigation links only to the given `paths`."""

    def __init__(self, paths: Collection[str]) -> None:
        self._environment = environment = jinja2.Environment(
            loader=jinja2.FileSystemLoader(FOLDER / "templates"),
            autoescape=True,
            undefined=jinja2.StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        filters = (words.number, words.size, words.moment, words.duration, words.age, words.counted)
        environment.filters.update({each.__name__: each for each in filters})
        navigation = {
            section: {path: title for path, title in links.items() if path in paths}
            for section, links in NAVIGATION.items()
        }
        environment.globals.update(
            url=url, drawn=plots.drawn, navigation=navigation, release=__version__
        )

    def html(self, template: str, data: Data, visit: Visit, path: str) -> bytes:
        """Render a template as the page at `path`, which is percent-encoded."""
        path = "/" + path.lstrip("/\\")  # a link must not name another host
        asked = {name: visit.query.getlist(name) for name in visit.query}
        health, target = visit.known_health, visit.target
        is_logged_in = visit.user.authenticator is not None or visit.site.is_login(visit.session)
        frame = {
            "path": path,
            "token": visit.session.token,
            "user": visit.user.name or "token" if is_logged_in else None,
            "principal": visit.session.principal,
            "servers": target.servers,
            "status": None if health is None else advice.status(health, target.servers),
        }

        def here(**changed: object) -> str:
            return url(path, **(asked | changed))

        common = {"frame": frame, "here": here, "query": visit.query, "read_only": visit.read_only}
        ui = self._environment.get_template("ui.html").make_module(common)
        text = self._environment.get_template(template).render({**common, "ui": ui, **data})
        if base := visit.site.base_path:
            text = _OWN_ADDRESS.sub(lambda attribute: attribute[0] + base, text)
        return text.encode(errors="replace")


def as_json(data: Mapping[str, Any]) -> bytes:
    """Serialize a view's data as JSON. Dataclasses become objects, and bytes become base64."""
    try:
        return msgspec.json.encode(data)
    except UnicodeEncodeError:  # half a surrogate pair, which only JSON's escapes can have
        return json.dumps(msgspec.to_builtins(data)).encode()
