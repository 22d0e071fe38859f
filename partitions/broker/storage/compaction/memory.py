"""Derives what compactions may use from a broker's memory limit, which its children share."""

BUFFER_SETTING = "log.cleaner.dedupe.buffer.size"
NO_MEMORY = f"for lack of memory: raise the memory limit, or lower {BUFFER_SETTING}"
_MIB = 1024 * 1024
_BROKER_BYTES = 64 * _MIB
_PROCESS_BYTES = 20 * _MIB
"""The memory of a compaction process without its keys."""


def key_map_bytes_max(limit: int) -> int:
    """Return a quarter of `limit`, but at most half of what the idle processes leave of it."""
    return max(4 * _MIB, min(limit // 4, (limit - _BROKER_BYTES - _PROCESS_BYTES) // 2))


def processes_max(limit: int) -> int:
    """Return how many compaction processes fit into an eighth of `limit`, but at least one."""
    return max(1, limit // 8 // _PROCESS_BYTES)
