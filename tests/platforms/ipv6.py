"""Marks the tests that need IPv6."""

import pytest

from raftlog import system

needs_ipv6 = pytest.mark.skipif(not system.is_own_address("::1"), reason="loopback has no ::1")
