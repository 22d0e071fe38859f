"""Registers, lists, sets, counters and accounts on a store with revisions and transactions.

An adapter implements `Keys` for its system; the clients of the workloads are shared.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol

from jepsen.checkers.answers import GARBLED, shown
from jepsen.clients.client import Client, Failed

ATTEMPTS: Final = 20
"""Attempts of a transaction in case of conflicts."""

Found = dict[str, tuple[str, int]]
"""Values and revisions by key, without missing keys."""


def _decoded(text: str) -> Any:
    """Values are decoded before anything is written, so the operation has had no effect."""
    try:
        return json.loads(text)
    except ValueError as error:
        raise Failed(f"{GARBLED}: {shown(text)}") from error


class Keys(Protocol):
    """A connection to one node. All methods may raise Failed and Unknown, and return soon."""

    def get(self, keys: Sequence[str]) -> Found:
        """Read all keys at one moment, with every write acknowledged before."""

    def put(self, values: Mapping[str, str], revisions: Mapping[str, int] | None = None) -> bool:
        """Write all keys atomically. False: a key does not have the given revision (0: missing)."""

    def close(self) -> None:
        """Called once, after the last request."""


class KeysClient:
    """See `Client`. The methods are named after a workload's operations."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys

    def invoke(self, f: str, value: Any) -> Any:
        return getattr(self, f"do_{f}")(value)

    def close(self) -> None:
        self._keys.close()

    def _change(self, names: Sequence[str], change: Callable[[dict[str, Any]], Any]) -> Any:
        """Apply `change` to the values of some keys, as a transaction."""
        for _ in range(ATTEMPTS):
            found = self._keys.get(names)
            before = {name: _decoded(text) for name, (text, _) in found.items()}
            after = dict(before)
            result = change(after)
            changed = {n: json.dumps(v) for n, v in after.items() if before.get(n) != v}
            revisions = {name: found[name][1] if name in found else 0 for name in names}
            if not changed or self._keys.put(changed, revisions):
                return result
        raise Failed("too many conflicts with other transactions")


class Register(KeysClient):
    """Reads, writes, and compare-and-set."""

    def do_read(self, value: Any) -> Any:
        """Value: the key and None."""
        name = str(value[0])
        found = self._keys.get([name])
        return [value[0], _decoded(found[name][0]) if name in found else None]

    def do_write(self, value: Any) -> Any:
        """Value: the key and the new value."""
        self._keys.put({str(value[0]): json.dumps(value[1])})
        return value

    def do_cas(self, value: Any) -> Any:
        """Value: the key, and a pair of the old and the new value."""
        key, (old, new) = value
        name = str(key)
        found = self._keys.get([name])
        if name not in found or _decoded(found[name][0]) != old:
            raise Failed("the value is different")
        if not self._keys.put({name: json.dumps(new)}, {name: found[name][1]}):
            raise Failed("the value was changed meanwhile")
        return value


class Append(KeysClient):
    """Transactions that append to lists and read them."""

    def do_txn(self, value: Any) -> Any:
        """Value: a list of `["append", key, element]` and `["r", key, None]`."""

        def change(lists: dict[str, Any]) -> list[Any]:
            done = []
            for what, key, element in value:
                name = f"list-{key}"
                if what == "append":
                    lists[name] = [*lists.get(name, []), element]
                    done.append([what, key, element])
                else:
                    done.append([what, key, lists.get(name, [])])
            return done

        return self._change(sorted({f"list-{key}" for _, key, _ in value}), change)


class Registers(KeysClient):
    """Transactions that write registers and read them."""

    def do_txn(self, value: Any) -> Any:
        """Value: a list of `["w", key, value]` and `["r", key, None]`."""

        def change(registers: dict[str, Any]) -> list[Any]:
            done = []
            for what, key, written in value:
                if what == "w":
                    registers[f"register-{key}"] = written
                done.append([what, key, registers.get(f"register-{key}")])
            return done

        return self._change(sorted({f"register-{key}" for _, key, _ in value}), change)


class Counter(KeysClient):
    """A counter, which also generates ids."""

    def do_add(self, value: Any) -> Any:
        """Value: a number."""
        self._add(value)
        return value

    def do_generate(self, value: Any) -> Any:
        """Value: None. Returns a new id."""
        return self._add(1)

    def do_read(self, value: Any) -> Any:
        """Value: None. Returns the sum."""
        found = self._keys.get(["counter"])
        return _decoded(found["counter"][0]) if found else 0

    def _add(self, number: int) -> Any:
        def change(found: dict[str, Any]) -> Any:
            found["counter"] = found.get("counter", 0) + number
            return found["counter"]

        return self._change(["counter"], change)


class Bank(KeysClient):
    """Transfers between accounts; each account is a key."""

    def do_read(self, value: Any) -> Any:
        """Value: a list of account numbers. Returns the balances by account."""
        names = [f"account-{each}" for each in value]
        found = self._keys.get(names)
        return {str(each): _decoded(found[n][0]) for each, n in zip(value, names, strict=True)}

    def do_open(self, value: Any) -> Any:
        """Value: the balances by account."""
        self._keys.put({f"account-{each}": json.dumps(money) for each, money in value.items()})
        return value

    def do_transfer(self, value: Any) -> Any:
        """Value: from, to and amount."""
        source, target = f"account-{value['from']}", f"account-{value['to']}"
        amount = value["amount"]

        def change(balances: dict[str, Any]) -> None:
            if balances[source] < amount:
                raise Failed("insufficient balance")
            balances[source] -= amount
            balances[target] += amount

        self._change([source, target], change)
        return value


class Set(KeysClient):
    """A set, stored as one value."""

    def do_add(self, value: Any) -> Any:
        """Value: the element."""
        self._change(["set"], lambda found: found.update(set=[*found.get("set", []), value]))
        return value

    def do_read(self, value: Any) -> Any:
        """Value: None. Returns all elements."""
        found = self._keys.get(["set"])
        return _decoded(found["set"][0]) if found else []


CLIENTS: Final[dict[str, Callable[[Keys], Client]]] = {
    "register": Register,
    "append": Append,
    "bank": Bank,
    "set": Set,
    "rw-register": Registers,
    "counter": Counter,
    "unique-ids": Counter,
}
"""By kind of client."""
