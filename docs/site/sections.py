"""A Sphinx extension that writes the text of every section, in which `scorer.js` searches."""

import json
import tomllib
from collections.abc import Iterator
from pathlib import Path

from docutils import nodes
from sphinx.addnodes import desc
from sphinx.application import Sphinx
from sphinx.util.logging import getLogger

SCRIPT = "sections.js"
PHRASES = Path(__file__).with_name("phrases.toml")


def sections_of(app: Sphinx, page: str) -> Iterator[dict[str, str]]:
    """Yield each section without its subsections, and each setting, metric or Python name."""
    title = app.env.titles[page].astext()

    def found(heading: str, anchor: str, parts: list[nodes.Node]) -> dict[str, str]:
        text = "\n".join(" ".join(part.astext().split()) for part in parts)
        return {"page": page, "title": title, "heading": heading, "anchor": anchor, "text": text}

    for section in app.env.get_doctree(page).findall(nodes.section):
        heading, *children = section.children
        own: list[nodes.Node] = []
        for child in children:
            if isinstance(child, desc):
                signature = child.children[0]
                assert isinstance(signature, nodes.Element)
                for anchor in signature["ids"][:1]:
                    name = signature.get("fullname") or signature.astext()
                    yield found(name, anchor, child.children[1:])
            elif isinstance(child, nodes.table):
                own += child.findall(nodes.row)
            elif not isinstance(child, nodes.section | nodes.raw):
                own.append(child)
        if own:
            yield found(heading.astext(), section["ids"][0], own)


def with_phrases(sections: list[dict[str, str]]) -> list[dict[str, object]]:
    """Give each section its readers' phrases, and warn of those whose section is gone."""
    phrases = {
        (f"docs/{page}", anchor): own
        for page, anchors in tomllib.loads(PHRASES.read_text(encoding="utf-8")).items()
        for anchor, own in anchors.items()
    }
    found: list[dict[str, object]] = [
        {**each, "phrases": phrases.pop((each["page"], each["anchor"]), [])} for each in sections
    ]
    for page, anchor in phrases:
        getLogger(__name__).warning(f"{PHRASES.name}: {page} has no section {anchor}")
    return found


def write_sections(app: Sphinx, error: Exception | None) -> None:
    """Write a script, because a page that is opened as a file may not fetch JSON."""
    if error is None:
        pages = [page for page in app.env.found_docs if "no-search" not in app.env.metadata[page]]
        found = [each for page in sorted(pages) for each in sections_of(app, page)]
        script = f"const SECTIONS = {json.dumps(with_phrases(found))};\n"
        Path(app.outdir, "_static", SCRIPT).write_text(script, encoding="utf-8")


def load_on_search_page(app: Sphinx, page: str, *_: object) -> None:
    if page == "search":
        app.add_js_file(SCRIPT)


def setup(app: Sphinx) -> None:
    app.connect("html-page-context", load_on_search_page)
    app.connect("build-finished", write_sections)
