"""Builds HTML and SVG as element trees, so that all text is escaped on output."""

import json
from collections.abc import Iterable
from typing import Any, Final
from xml.etree.ElementTree import Element, tostring

POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'"
"""Reports have this Content-Security-Policy in case their HTML escaping misses something: browsers
then run no script and load nothing, whatever the page contains."""
STYLE: Final = """
body { font: 14px/1.5 system-ui, sans-serif; color: #24292f; max-width: 1100px; margin: 24px auto;
  padding: 0 16px }
h1 { font-size: 24px; margin: 0 0 12px } h2 { font-size: 18px; margin: 32px 0 8px }
h3 { font-size: 14px; margin: 20px 0 4px } p { margin: 4px 0 } a { color: #0969da }
table { border-collapse: collapse } th { text-align: left; color: #57606a; font-weight: 500 }
th, td { padding: 3px 20px 3px 0; vertical-align: top; border-bottom: 1px solid #eaeef2 }
td.number { text-align: right; font-variant-numeric: tabular-nums }
code, pre { font: 12px/1.5 ui-monospace, monospace; background: #f6f8fa; border-radius: 6px }
code { padding: 2px 6px; overflow-wrap: anywhere }
pre { padding: 8px 12px; margin: 4px 0; white-space: pre-wrap; overflow-wrap: anywhere }
svg { display: block } svg text { font: 11px system-ui, sans-serif; fill: #57606a }
svg .mono { font: 11px ui-monospace, monospace; fill: #24292f }
.word { color: #fff; border-radius: 6px; padding: 2px 10px; font-weight: 600; font-size: 14px;
  white-space: nowrap }
.valid { background: #1a7f37 } .INVALID { background: #cf222e } .unknown { background: #9a6700 }
.unended { background: #6e7781 }
.key { margin-right: 16px; white-space: nowrap } .key i { display: inline-block; width: 10px;
  height: 10px; border-radius: 5px; margin-right: 5px }
.beside { display: flex; gap: 16px; align-items: flex-start; margin: 8px 0 }
.beside svg { flex: none } .beside pre { flex: 1; margin: 0 }
.meaning { color: #57606a } .example { margin: 12px 0 } .moments a { margin-right: 12px }
svg .edge { font-weight: 700; stroke: #fff; stroke-width: 5px; paint-order: stroke }
svg .differs { fill: #cf222e; font-weight: 700; text-decoration: underline }
svg .moment { fill: none; scroll-margin: 120px } svg .moment:target { fill: #fff8c5 }
.panels { display: flex; flex-wrap: wrap; gap: 12px }
.scroll { overflow: auto; max-height: 640px; border: 1px solid #d0d7de; border-radius: 6px }
"""


def element(tag: str, *children: Element | str, **attributes: object) -> Element:
    """Create an element. `class_` and `stroke_width` stand for `class` and `stroke-width`."""
    made = Element(tag, {_name(name): _text(value) for name, value in attributes.items()})
    for child in children:
        if not isinstance(child, str):
            made.append(child)
        elif len(made):
            made[-1].tail = (made[-1].tail or "") + child
        else:
            made.text = (made.text or "") + child
    return made


def _name(attribute: str) -> str:
    return attribute.removesuffix("_").replace("_", "-")


def _text(value: object) -> str:
    return f"{value:.1f}" if isinstance(value, float) else str(value)


def page(title: str, *body: Element) -> bytes:
    """Serialize a complete HTML page, with all characters beyond ASCII escaped."""
    head = element(
        "head",
        element("meta", charset="utf-8"),
        element("meta", http_equiv="Content-Security-Policy", content=POLICY),
        element("title", title),
        element("style", STYLE),
    )
    document = element("html", head, element("body", *body), lang="en")
    return b"<!DOCTYPE html>\n" + tostring(document, method="html")


def table(titles: Iterable[str], rows: Iterable[Iterable[Element | str]]) -> Element:
    """Create a table, with numbers aligned to the right."""
    head = element("tr", *(element("th", title) for title in titles))
    return element("table", head, *(element("tr", *map(_cell, row)) for row in rows))


def _cell(content: Element | str) -> Element:
    if isinstance(content, str) and content[:1].isdigit():
        return element("td", content, class_="number")
    return element("td", content)


def brief(value: Any, length: int) -> str:
    """Format a value as JSON, or text as it is, and shorten it."""
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= length else text[: length - 1] + "…"


def elided(text: str, length: int) -> str:
    """Shorten a text by cutting out its middle, because long lists differ at their ends."""
    if len(text) <= length:
        return text
    head = (length - 1) // 2
    return f"{text[:head]}…{text[head + 1 - length :]}"
