"""Whoever catches every exception in a broker hands it to the boundary, or raises it again."""

import ast
from pathlib import Path

from partitions.broker.assembly.protected import OF_ONE_COORDINATOR

ROOT = Path(__file__).parents[2]
BROKER = "api assembly coordinators delays ops replicas security server tiering"
FOLDERS = (
    *("raftlog/core", "raftlog/engine", "raftlog/wal", "raftlog/disk"),
    *("metadata/cluster", "partitions/object_stores"),
    *(f"partitions/broker/{part}" for part in BROKER.split()),
)
WAYS = ("raise", ".contain(", "contain_call(", "on_fault(", ".fault(", "broken(", "not_checked(")
HANDED_ON = {
    "raftlog/engine/wal_sync.py": "to the engine, like the error of a thread",
    "partitions/broker/api/framework/response_queue.py": "to the sessions that wait, as Failed",
    "partitions/broker/api/framework/context.py": "to the session, as Failed",
    "partitions/broker/server/host/authentication_threads.py": "to Authentications.not_checked",
    "partitions/object_stores/threads.py": "an object store's error, in its thread",
}
OF_THE_WHOLE_BROKER = {
    *("coordinators", "coordinator_calls", "state_coordinators", "member_memory", "rewinds"),
    *("admission", "markers", "leader", "bounds", "idle_partitions", "isolation"),
    *("reading", "traffic", "dead_letters", "dead_letter_batch", "queue_retention", "share_topics"),
    *("queue_index", "unrecorded_queues", "partial_batches", "log_lengths"),
}
"""The modules of `partitions.broker.coordinators` in which an exception ends the process."""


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


def test_each_module_of_the_coordinators_belongs_to_one_of_them_or_to_the_broker():
    own = tuple(f"{module}." for module in OF_ONE_COORDINATOR)
    paths = (ROOT / "partitions/broker/coordinators").rglob("*.py")
    others = {p.stem for p in paths if not ".".join(p.relative_to(ROOT).parts).startswith(own)}
    assert others - {"__init__"} == OF_THE_WHOLE_BROKER


def test_the_mark_of_a_read_exempts_no_other_function():
    paths = [p for top in ("raftlog", "metadata", "partitions") for p in (ROOT / top).rglob("*.py")]
    texts = {path: text for path in paths if "@only_reads" in (text := path.read_text())}
    assert texts
    for path, text in texts.items():
        marked, others = [], set()
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                if [ast.unparse(each) for each in node.decorator_list[-1:]] == ["only_reads"]:
                    marked.append(node.name)
                elif len(node.body) > bool(ast.get_docstring(node)):
                    others.add(node.name)
        assert not others.intersection(marked), f"{path}: give these functions different names"
        assert len(marked) == text.count("@only_reads"), f"{path}: put it directly above the def"
