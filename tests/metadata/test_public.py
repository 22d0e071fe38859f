"""The names that other programs import, and what importing them costs."""

import subprocess
import sys

import pytest

import metadata


@pytest.mark.parametrize("name", metadata.__all__)
def test_every_public_name_is_there(name: str) -> None:
    assert getattr(metadata, name).__name__


def test_dir_lists_the_public_names() -> None:
    assert {"open", "blocking", "Closed"} <= set(dir(metadata))
    assert set(dir(metadata)) <= {*metadata.__all__, "__version__"}


def test_importing_it_loads_neither_trio_nor_a_broker() -> None:
    heavy = [
        "trio",
        "asyncio",
        "partitions",
        "confluent_kafka",
        "msgspec",
        "metadata.cluster.settings",
    ]
    code = f"import sys, metadata; print([name for name in {heavy} if name in sys.modules])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


def test_the_store_needs_no_kafka() -> None:
    code = (
        "import sys, metadata; metadata.open; metadata.blocking; "
        "print([n for n in 'partitions confluent_kafka msgspec metadata.cluster.settings'.split() "
        "if n in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


def test_a_client_loads_neither_the_engine_nor_the_write_ahead_log() -> None:
    heavy = ["raftlog.engine.engine", "raftlog.core", "raftlog.wal", "metadata.store.member"]
    code = (
        "import sys; from quorate.store import StoreLimits, aio, blocking, connect; "
        f"print([name for name in {heavy} if name in sys.modules])"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "[]"


def test_a_blocking_client_loads_no_library_that_it_does_not_use() -> None:
    heavy = ["asyncio", "crc32c", "rich", "structlog"]
    code = (
        "import sys; from quorate.store import blocking; "
        f"print([name for name in {heavy} if name in sys.modules])"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "[]"


def test_a_clients_first_log_line_imports_no_library() -> None:
    """That would block the program's event loop."""
    code = (
        "import sys; from metadata.store.host.locks import log; log.debug('hidden');"
        "log.warning('late', key=b'a', exc_info=KeyError(1)); print('structlog' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stderr == "event='late' key=b'a' exception='KeyError: 1'\n"
    assert done.stdout == "False\n"
