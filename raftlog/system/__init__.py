"""Wraps the features that only Linux or some builds of Python have, each with a portable fallback.

The implementation is chosen at each call, by what is available: Python may lack a function that the
kernel has (conda-forge), and a kernel or a sandbox may refuse one that Python has. Other modules
use only POSIX, which `tests/raftlog/test_system.py` enforces.

- Files: `files` syncs and writes them, `direct_writes` bypasses the page cache, and `page_cache`
  reads without waiting for the disk.
- The event loop: `alarm` is a timer descriptor, `readiness` finds readable descriptors, and
  `descriptors` has wakeups and the limit on open files.
- The network: `connections` sets TCP options, `socket_owners` finds the process behind a socket,
  and `tcp_counts` counts traffic.
- Processes: `processes` describes them, `memory` measures and tunes this one's memory, `forks`
  serves the fork server, and `service_manager` notifies systemd.
- `kernel` reads /proc, or runs a tool instead, for the other modules.
"""

try:
    from raftlog.system.alarm import Alarm, open_alarm
    from raftlog.system.connections import (
        CloseWatch,
        ConnectionKind,
        client_context,
        has_closed,
        is_own_address,
        keep_alive,
        limit_unsent,
        lowest_ephemeral_port,
        send_at_once,
        unacknowledged_s,
    )
    from raftlog.system.descriptors import (
        WakeupDescriptor,
        open_descriptors,
        raise_descriptor_limit,
        reader_left,
        spare_descriptor,
    )
    from raftlog.system.files import (
        VECTORS_MAX,
        lock_holder,
        memory_file_system,
        regular_file,
        secret_file,
        sync,
        write_at,
    )
    from raftlog.system.forks import adopting_orphans, can_fork, close_inherited, set_command_line
    from raftlog.system.memory import (
        Memory,
        cgroup_memory_limits,
        die_first,
        keep_heap,
        memory_used,
        trim_heap,
        use_one_arena,
    )
    from raftlog.system.processes import (
        RunningProcess,
        can_preload,
        cpu_throttling,
        describe,
        exit_descriptor,
        mount_namespace,
        start_time,
    )
    from raftlog.system.service_manager import NotifySocket, notify
    from raftlog.system.socket_owners import (
        Address,
        is_listening,
        listener_of,
        owner_of,
        tells_owners,
    )
except ModuleNotFoundError as error:  # fcntl or resource
    raise ImportError("On Windows, quorate needs WSL: install and run it there.") from error

__all__ = [
    "VECTORS_MAX",
    "Address",
    "Alarm",
    "CloseWatch",
    "ConnectionKind",
    "Memory",
    "NotifySocket",
    "RunningProcess",
    "WakeupDescriptor",
    "adopting_orphans",
    "can_fork",
    "can_preload",
    "cgroup_memory_limits",
    "client_context",
    "close_inherited",
    "describe",
    "cpu_throttling",
    "die_first",
    "exit_descriptor",
    "has_closed",
    "is_listening",
    "is_own_address",
    "keep_alive",
    "keep_heap",
    "limit_unsent",
    "listener_of",
    "lock_holder",
    "lowest_ephemeral_port",
    "memory_file_system",
    "memory_used",
    "mount_namespace",
    "notify",
    "open_alarm",
    "open_descriptors",
    "owner_of",
    "raise_descriptor_limit",
    "reader_left",
    "regular_file",
    "secret_file",
    "send_at_once",
    "set_command_line",
    "spare_descriptor",
    "start_time",
    "sync",
    "tells_owners",
    "trim_heap",
    "unacknowledged_s",
    "use_one_arena",
    "write_at",
]
