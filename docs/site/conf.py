"""Sphinx's configuration for `make docs`.

The source folder is the repository's root, so that a relative link means the same on the site as in
a checkout. Links to source files become downloads.
"""

import builtins
import inspect
import re
import sys
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import quorate
from docutils import nodes
from markdown_it import MarkdownIt
from pygments.lexers.special import TextLexer
from sphinx.addnodes import desc, desc_signature, document, pending_xref
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.ext.napoleon.docstring import GoogleDocstring

HERE = Path(__file__).resolve().parent
GENERATED = ("Alias for field number", "Create new instance of")
"""How the docstrings begin that Python gives to named tuples. They tell a reader nothing."""
FIRST_NAMES = (
    *("open", "connect", "Store", "kafka", "kafka_broker", "Kafka", "read_table"),
    *("SyncObj", "format_quorum", "RaftHost", "StateMachine", "Processes"),
)
"""What a user calls first. Each section of an API page begins with these, in this order."""
DEVELOPERS = "docs/internals/README"
"""The index of the pages for developers."""
OLD_RELEASES = "docs/operate/old-releases"
FULL_PAGES = {
    "docs/reference/apis": "docs.generators.apis:document",
    "docs/reference/cli": "docs.generators.commands:reference",
}
"""Pages that are committed in a short form, and the functions that also write the full one."""

sys.path += [str(HERE), str(HERE.parents[1])]

project = "quorate"
release = quorate.__version__
extensions = ["myst_parser", "sphinx.ext.autodoc", "sections"]
root_doc = "docs/README"
include_patterns = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "bench/README.md", "docs/**.md"]
exclude_patterns = [".*", "build"]

myst_heading_anchors = 4
highlight_language = "none"
smartquotes = False  # It would turn the two hyphens of an option into a dash.

default_role = "literal"
autoclass_content = "both"
autodoc_member_order = "groupwise"
autodoc_preserve_defaults = True
autodoc_default_options = {
    "members": True,
    "undoc-members": True,
    "show-inheritance": True,
    "inherited-members": "object, BaseException, OSError, int, str, tuple, dict, Mapping",
}
python_maximum_signature_line_length = 90
python_use_unqualified_type_names = True
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"quorate {release}"
html_copy_source = False
html_show_copyright = False
html_static_path = ["narrow.css"]
html_css_files = ["narrow.css"]
html_extra_path = ["index.html"]
html_search_scorer = str(HERE / "scorer.js")
html_show_search_summary = False  # The scorer gives excerpts, which also work offline.


def add_navigation(app: Sphinx, page: str, source: list[str]) -> None:
    """Build the sidebar from the sections of the two indexes, so that pages are listed once."""
    if page not in (root_doc, DEVELOPERS):
        return
    for section in source[0].split("\n## ")[1:]:
        caption = section.partition("\n")[0]
        links = re.findall(r"^- \[(.+?)\]\((.+?)\.md\)", section, re.MULTILINE)
        entries = "".join(f"{title.replace('`', '')} <{path}>\n" for title, path in links)
        source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {caption}\n\n{entries}```\n"


def limit_search(app: Sphinx, env: BuildEnvironment) -> None:
    """Keep the pages for developers, and that of old releases, out of the users' search."""
    for page in (DEVELOPERS, *env.toctree_includes[DEVELOPERS], OLD_RELEASES):
        env.metadata[page]["no-search"] = ""
    env.metadata[OLD_RELEASES]["orphan"] = ""  # The page on upgrades links to it; the sidebar not.


def write_in_full(app: Sphinx, page: str, source: list[str]) -> None:
    """Add the help of all commands, and the fields of our own requests."""
    if page in FULL_PAGES:
        source[0] = resolve_name(FULL_PAGES[page])(full=True)


def expand_tables(app: Sphinx, page: str, source: list[str]) -> None:
    """Turn each row of the tables of settings and metrics into an entry with its own link.

    The tables are too wide for the page, and the search cannot find a row by its name.
    """

    def entries(table: re.Match[str]) -> str:
        header, _, *rows = (re.split(r"(?<!\\)\|", row)[1:-1] for row in table[0].splitlines())
        text = ""
        for names, *cells, meaning in rows:
            facts = [
                f"*{label.strip()}:* {cell.strip()}"
                for label, cell in zip(header[1:-1], cells, strict=True)
                if cell.strip()
            ]
            body = f"{meaning.strip()}\n\n{'; '.join(facts)}"
            for name in re.findall(r"`(.+?)`", names):
                is_repeated = ("entry", name) in app.env.domains.standard_domain.objects
                option = ":no-index:" if is_repeated else ""
                text += f"```{{entry}} {name}\n{option}\n\n{body}\n```\n\n"
        return text

    source[0] = re.sub(r"^\| name \|.*\n(?:\|.*\n)+", entries, source[0], flags=re.MULTILINE)


def load_exports(app: Sphinx, page: str, source: list[str]) -> None:
    """Show autodoc the public names of the modules on this page.

    By itself it misses names that are loaded on first use. In a module without `__all__` that is
    imported under an alias, it also mistakes every definition for an import.
    """
    for alias in re.findall(r"automodule:: (\S+)", source[0]):
        module = import_module(alias)
        members = vars(module)
        defined = [
            name
            for name, thing in members.items()
            if callable(thing)
            and getattr(thing, "__module__", "") == module.__name__
            and not name.startswith("_")
        ]
        for name in members.setdefault("__all__", defined):
            members[name] = getattr(module, name)


def adapt_docstring(
    app: Sphinx, kind: str, name: str, thing: object, options: Any, lines: list[str]
) -> None:
    """Mark a docstring's indented examples as code, which reStructuredText would show as quotes.

    The docstrings of modules are left out, because they describe the source for contributors.
    PySyncObj's own docstrings are not valid markup, and are shown as they are written.
    """
    if kind == "module" or "".join(lines).startswith(GENERATED):
        lines.clear()
    if kind == "exception" and _is_of_inherited_init(thing, lines):
        lines.clear()
    if any(line.lstrip().startswith(":param ") for line in lines):
        lines[:] = ["::", "", *(f"    {line}" for line in lines)]
        return
    for token in reversed(MarkdownIt().parse("\n".join(lines))):
        if token.type == "code_block" and token.map:
            start = token.map[0]
            lines[start:start] = [".. code-block:: python", ""]
    # reStructuredText needs an escaped space between a name and its plural, as in `Ready`s.
    lines[:] = [re.sub(r"(`\w+`)s\b", r"\1\\ s", line) for line in lines]
    if "Args:" in lines:
        lines[:] = GoogleDocstring(lines).lines()


def _is_of_inherited_init(owner: Any, lines: list[str]) -> bool:
    text = inspect.getdoc(owner.__init__) or ""
    return "__init__" not in vars(owner) and text.split() == " ".join(lines).split()


def order_api(app: Sphinx, page: document) -> None:
    """Begin each section of an API page with `FIRST_NAMES`, and put the exceptions last."""
    if not app.env.docname.startswith("docs/api/"):
        return
    sections = list(page.findall(nodes.section))
    exceptions = nodes.section("", nodes.title(text="Exceptions"), ids=["exceptions"])
    for section in sections:
        entries = [each for each in section.children if isinstance(each, desc)]
        for entry in sorted(entries, key=_rank):
            section.remove(entry)
            if entry["objtype"] == "exception":
                exceptions.append(entry)
            else:
                section.insert(
                    section.first_child_matching_class(nodes.section) or len(section), entry
                )
    if len(exceptions) > 1:
        sections[0].append(exceptions)


def _rank(entry: desc) -> int:
    name = next(entry.findall(desc_signature)).get("fullname")
    return FIRST_NAMES.index(name) if name in FIRST_NAMES else len(FIRST_NAMES)


def keep_builtins_unlinked(app: Sphinx, page: document) -> None:
    """Keep Sphinx from linking a type such as `bytes` to some class's field of the same name."""
    for reference in page.findall(pending_xref):
        if hasattr(builtins, reference["reftarget"]):
            reference.attributes.pop("refspecific", None)


def setup(app: Sphinx) -> None:
    app.add_lexer("mermaid", TextLexer)  # Drawing these diagrams needs a script from the network.
    app.connect("doctree-read", keep_builtins_unlinked)
    app.connect("doctree-read", order_api, priority=400)  # before the contents are collected
    app.connect("source-read", write_in_full)
    app.connect("source-read", add_navigation)
    app.connect("env-updated", limit_search)
    app.add_object_type("entry", "entry", objname="reference")
    app.connect("source-read", expand_tables)
    app.connect("source-read", load_exports)
    app.connect("autodoc-process-docstring", adapt_docstring)
