"""mypy accepts the documented uses of the three APIs, and finds mistakes in them."""

import inspect
import os
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from typing import get_type_hints

import pytest

import metadata
from metadata.store.host import options

ROOT = Path(metadata.__file__).parent.parent
PROGRAM = """
import math
from typing import assert_type

import quorate.store as metadata
from quorate.store import aio, blocking

async def main() -> None:
    limits = metadata.StoreLimits(history_revisions=10)
    async with API.open("d", "a:1", ["b:1"], limits=limits, listen="c:1", moved={}) as store:
        assert_type(await store.serve_metrics(1), str)
    async with API.connect("a:1", "b:1", timeout=1, user="u", password="p", tls=None) as store:
        assert_type(await store.get("a", max_age=math.inf), metadata.KeyValue | None)
        found = await store.range(prefix="a", limit=1)
        await store.delete(start="a", end=b"b")
        done = await store.txn([metadata.version("a") == 0], then=[metadata.get("a")])
        print(done.results[0][0].value, (await store.save("file")).stale)
        async with store.watch(prefix="a", after=found.revision) as events:
            async for event in events:
                assert_type((event.value, events.revision), tuple[bytes | None, int])
        async with store.view("c/", max_age=1) as view:
            copy = view.copy()
            assert_type((view["a"], copy["a"], view.get("a", b"")), tuple[bytes, bytes, bytes])
            assert_type((view.get("a"), copy.get("a")), tuple[bytes | None, bytes | None])
            plain: dict[bytes, bytes] = copy
            print("a" in view, "a" in copy, view.is_stale)
            view.get(1)  # wrong
        async with store.lease(10) as lease:
            await store.put("a", "1", lease=lease)
            await store.txn(then=[metadata.put("a", "1", lease)])
            await store.keep_alive(lease)
            await store.revoke(lease.id)
            assert_type((lease.id, lease.ttl, lease.proven_s), tuple[int, int, float])
            lease.token  # wrong
            async with store.elect("a", lease=lease) as boss:
                new = await store.update("a", lambda old: old or "1", when=[boss.is_owner])
                assert_type(new, metadata.KeyValue)
                await store.update("a", lambda old: 1)  # wrong
            store.lock("a", lease=lease.id)  # wrong
        async for page in store.pages(prefix="a", page_size=10):
            assert_type(page, metadata.KeyValues)
        async with store.lock("a", ttl=5, wait=0.5) as held:
            held.check()
            assert_type((held.token, held.key, held.is_held), tuple[int, bytes, bool])
            await store.put("a", "1", lease=held.lease)
            await store.put("a", "1", lease=held)  # wrong
            await held.proclaim("b")  # wrong
            held.tokn  # wrong
        async with store.elect("a", "me") as leading:
            await leading.proclaim("b")
            assert_type((leading.token, leading.name), tuple[int, str])
        shop = store.namespace("shop/")
        async with shop.lock("calls", limit=5) as held:
            await shop.txn([held.is_owner], [metadata.get(prefix="a"), metadata.delete(end="b")])
        assert_type(await shop.namespace("a/").get("b"), metadata.KeyValue | None)
        await shop.members()  # wrong
        await store.put("a", "1", lease=1.5)  # wrong
        await store.get("a", maxage=1)  # wrong
        store.lock("a", tll=1)  # wrong
        store.watch(prefx="a")  # wrong
        store.watch("a", after="1")  # wrong
        store.view("a", maxage=1)  # wrong
    API.open("d", "a:1", timout=1)  # wrong
    API.open("d", "a:1", sync="no")  # wrong
    API.connect("a:1", pasword="p")  # wrong
"""


def copy_mypy_cache(folder):
    """It spares mypy the check of our packages. Another mypy may be writing it just now."""
    for path in ROOT.glob(".mypy_cache/*/*.db"):
        copy = folder / path.parent.name / path.name
        copy.parent.mkdir(parents=True, exist_ok=True)
        with closing(sqlite3.connect(path)) as source, closing(sqlite3.connect(copy)) as target:
            source.backup(target)


def test_mypy_finds_the_mistakes_and_nothing_else(tmp_path):
    programs = {
        "on_trio.py": PROGRAM.replace("API", "metadata"),
        "on_asyncio.py": PROGRAM.replace("API", "aio"),
        "on_threads.py": re.sub("async |await ", "", PROGRAM.replace("API", "blocking"))
        + '    blocking.open("d", "a:1", cancel=None).watch("a", timeout=1)\n',
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(text)
    copy_mypy_cache(tmp_path / "cache")
    done = subprocess.run(
        [sys.executable, "-m", "mypy", *(tmp_path / name for name in programs)],
        cwd=ROOT,
        env=os.environ | {"MYPYPATH": "packaging/site", "MYPY_CACHE_DIR": str(tmp_path / "cache")},
        capture_output=True,
        text=True,
        check=False,
    )
    wrong = {
        f"{name}:{number}"
        for name, text in programs.items()
        for number, line in enumerate(text.splitlines(), 1)
        if line.endswith("# wrong")
    }
    assert {*re.findall(r"(on_\w+\.py:\d+): error", done.stdout)} == wrong, (
        done.stdout + done.stderr
    )


@pytest.mark.parametrize(
    ("declared", "function"),
    [
        (options.OpenOptions, metadata.open),
        (options.ConnectOptions, metadata.connect),
        (options.WatchOptions, metadata.Store.watch),
        (options.ViewOptions, metadata.Store.view),
    ],
)
def test_the_options_that_are_passed_on_are_those_of_trio(declared, function):
    parameters = inspect.signature(function, eval_str=True).parameters.values()
    named = {each.name: each.annotation for each in parameters if each.kind is each.KEYWORD_ONLY}
    assert get_type_hints(declared) == named
