"""A member to try things on."""

from tests.kits.store.lone_member import member

__all__ = ["member"]
