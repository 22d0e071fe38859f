"""Whoever catches every exception in a broker hands it to the boundary, or raises it again."""

from __future__ import annotations

import ast
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = (
    *("raftlog/core", "raftlog/engine", "raftlog/wal", "raftlog/disk", "metadata/quorum"),
    *("metadata/cluster", "partitions/api", "partitions/broker", "partitions/coordinators"),
    *("partitions/ops", "partitions/replicas", "partitions/security", "partitions/server"),
    *("partitions/tiering", "partitions/object_stores", "partitions/delays"),
)
WAYS = ("raise", ".contain(", "contain_call(", "on_fault(", ".fault(", "broken(", "not_checked(")
HANDED_ON = {
    "raftlog/engine/wal_sync.py": "to the engine, like the error of a thread",
    "partitions/api/discovery/metadata_queue.py": "to the sessions that wait, as Failed",
    "partitions/api/framework/context.py": "to the session, as Failed",
    "partitions/server/host/login_threads.py": "from a thread to Logins.not_checked",
    "partitions/object_stores/threads.py": "an object store's error, in its thread",
}


def swallows(handler):
    caught = ast.unparse(handler.type) if handler.type else "BaseException"
    is_broad = {"Exception", "BaseException"} & set(caught.strip("()").split(", "))
    return is_broad and not any(way in ast.unparse(handler) for way in WAYS)


def test_nobody_swallows_an_unexpected_exception():
    paths = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")]
    found = {
        str(path.relative_to(ROOT))
        for path in paths
        if "Exception" in (text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.ExceptHandler) and swallows(node)
    }
    assert len(paths) > 100
    assert found <= HANDED_ON.keys()
