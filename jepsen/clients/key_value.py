"""Registers, lists, sets, counters and accounts on a store with revisions and transactions.

An adapter implements `Keys` for its system; the clients of the workloads are shared.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol

from jepsen.checkers.answers import GARBLED, shown
from jepsen.clients.client import Client, Failed

ATTEMPTS: Final = 20
"""A transaction that meets conflicts is attempted this many times."""

Found = dict[str, tuple[str, int]]
"""The result of a read maps each key to its value and revision. Missing keys are left out."""


def _decoded(text: str) -> Any:
    """Parse a stored JSON value. Garbled text raises Failed, since nothing has been written yet."""
    try:
        return json.loads(text)
    except ValueError as error:
        raise Failed(f"{GARBLED}: {shown(text)}") from error


class Keys(Protocol):
    """A connection to one node of a key-value store, which an adapter implements.

    All methods may raise Failed or Unknown, and must return soon.
    """

    def get(self, keys: Sequence[str]) -> Found:
        """Read all keys from one snapshot, which includes every write that was acknowledged
        before."""

    def put(self, values: Mapping[str, str], revisions: Mapping[str, int] | None = None) -> bool:
        """Write all values atomically, provided that each key in `revisions` has that revision.

        Revision 0 means that the key must not exist. Return False if a condition does not hold.
        """

    def close(self) -> None:
        """Close the connection. This is called once, after the last request."""


class KeysClient:
    """The base class of test clients for a key-value store, which they reach through a `Keys`
    connection. An operation named `read` is executed by the method `do_read`, and so on."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys

    def invoke(self, f: str, value: Any) -> Any:
        return getattr(self, f"do_{f}")(value)

    def close(self) -> None:
        self._keys.close()

    def _change(self, names: Sequence[str], change: Callable[[dict[str, Any]], Any]) -> Any:
        """Read some keys, let `change` modify their values in place, and write the changes back.

        The write requires the revisions of all keys that were read, also of unchanged ones, which
        makes the transaction serializable. A conflict starts it again.
        """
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
    """A client for single registers, with read, write and compare-and-set."""

    def do_read(self, value: Any) -> Any:
        """Read a register: turn `[key, None]` into `[key, value]`. A missing key has the value
        None."""
        name = str(value[0])
        found = self._keys.get([name])
        return [value[0], _decoded(found[name][0]) if name in found else None]

    def do_write(self, value: Any) -> Any:
        """Write a register, given `[key, new value]`."""
        self._keys.put({str(value[0]): json.dumps(value[1])})
        return value

    def do_cas(self, value: Any) -> Any:
        """Compare and set a register, given `[key, [old, new]]`. Raise Failed unless it holds
        `old`."""
        key, (old, new) = value
        name = str(key)
        found = self._keys.get([name])
        if name not in found or _decoded(found[name][0]) != old:
            raise Failed("compare-and-set failed: the value is different from the expected one")
        if not self._keys.put({name: json.dumps(new)}, {name: found[name][1]}):
            raise Failed("the value was changed meanwhile")
        return value


class Append(KeysClient):
    """A client whose transactions append to lists and read them."""

    def do_txn(self, value: Any) -> Any:
        """Run the micro-operations in `value`, `["append", key, element]` and `["r", key, None]`,
        as one transaction. Return them with each read's None replaced by the list that it read."""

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
    """A client whose transactions write and read several registers."""

    def do_txn(self, value: Any) -> Any:
        """Run the micro-operations in `value`, `["w", key, new value]` and `["r", key, None]`, as
        one transaction. Return them with each read's None replaced by what it read."""

        def change(registers: dict[str, Any]) -> list[Any]:
            done = []
            for what, key, written in value:
                if what == "w":
                    registers[f"register-{key}"] = written
                done.append([what, key, registers.get(f"register-{key}")])
            return done

        return self._change(sorted({f"register-{key}" for _, key, _ in value}), change)


class Counter(KeysClient):
    """A client for a counter in one key, which also generates unique ids."""

    def do_add(self, value: Any) -> Any:
        """Add the number `value` to the counter."""
        self._add(value)
        return value

    def do_generate(self, value: Any) -> Any:
        """Increment the counter, and return its new value as a unique id."""
        return self._add(1)

    def do_read(self, value: Any) -> Any:
        """Return the counter's value, which is 0 before the first addition."""
        found = self._keys.get(["counter"])
        return _decoded(found["counter"][0]) if found else 0

    def _add(self, number: int) -> Any:
        def change(found: dict[str, Any]) -> Any:
            found["counter"] = found.get("counter", 0) + number
            return found["counter"]

        return self._change(["counter"], change)


class Bank(KeysClient):
    """A client that transfers money between accounts. Each account is a key."""

    def do_read(self, value: Any) -> Any:
        """Return the balance of each account in the list `value`, all from one snapshot. That of an
        account that the system has lost is None."""
        names = {str(each): f"account-{each}" for each in value}
        found = self._keys.get(list(names.values()))
        balances = {name: _decoded(text) for name, (text, _) in found.items()}
        return {account: balances.get(name) for account, name in names.items()}

    def do_open(self, value: Any) -> Any:
        """Create the accounts, given a map from account to initial balance."""
        self._keys.put({f"account-{each}": json.dumps(money) for each, money in value.items()})
        return value

    def do_transfer(self, value: Any) -> Any:
        """Move money, given `from`, `to` and `amount`. Raise Failed if the balance is too low."""
        source, target = f"account-{value['from']}", f"account-{value['to']}"
        amount = value["amount"]

        def change(balances: dict[str, Any]) -> None:
            if source not in balances or target not in balances:
                raise Failed("an account is missing")
            if balances[source] < amount:
                raise Failed("insufficient balance")
            balances[source] -= amount
            balances[target] += amount

        self._change([source, target], change)
        return value


class Set(KeysClient):
    """A client for a set that is stored as the value of one key."""

    def do_add(self, value: Any) -> Any:
        """Add the element `value` to the set of the `set` workload, which is stored as a JSON list
        under one key."""
        self._change(["set"], lambda found: found.update(set=[*found.get("set", []), value]))
        return value

    def do_read(self, value: Any) -> Any:
        """Return all elements that the `set` workload has added, which are stored as a JSON list
        under one key."""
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
"""Maps each kind of test client, such as `register` or `bank`, to the class that executes its
operations on a connection to a key-value store."""
