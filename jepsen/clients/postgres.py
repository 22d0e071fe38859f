"""Clients that run the workloads on PostgreSQL. Each operation is one transaction, never
retried."""

from typing import Any, Final

import psycopg
from psycopg import IsolationLevel

from jepsen.clients.client import Failed, Unknown

CONNECT_S: Final = 3
ROLLED_BACK: Final = ("40001", "40P01")
"""PostgreSQL reports serialization failures and deadlocks with these SQLSTATE codes. After either,
the transaction has certainly been rolled back."""
TABLES: Final = {
    "lists": "key integer PRIMARY KEY, elements integer[]",
    "registers": "key integer PRIMARY KEY, value integer",
    "accounts": "key integer PRIMARY KEY, balance integer",
    "elements": "value integer",
    "ids": "id bigserial",
}


class SqlClient:
    """The base of the PostgreSQL `Client`s. It executes operation F with the method `do_F`."""

    def __init__(self, address: tuple[str, int], password: str, isolation: str) -> None:
        self._address, self._password = address, password
        self._isolation = IsolationLevel[isolation.upper().replace("-", "_")]
        self._connection: psycopg.Connection[Any] | None = None

    def invoke(self, f: str, value: Any) -> Any:
        """Run an operation as one transaction. Only an error of COMMIT can leave its outcome
        unknown."""
        try:
            connection = self._connect()
            result = getattr(self, f"do_{f}")(value)
        except (psycopg.Error, Failed) as error:
            self._roll_back()
            raise Failed(_reason(error)) from error
        try:
            connection.commit()
        except psycopg.Error as error:
            if error.sqlstate in ROLLED_BACK:
                raise Failed(_reason(error)) from error
            raise Unknown(_reason(error)) from error
        return result

    def _connect(self) -> psycopg.Connection[Any]:
        if self._connection is None:
            host, port = self._address
            self._connection = psycopg.connect(
                host=host,
                hostaddr="",  # like the last three, whatever the user's PG* variables say
                port=port,
                dbname="postgres",
                user="jepsen",
                password=self._password,
                connect_timeout=CONNECT_S,
                sslmode="disable",
                gssencmode="disable",
                options="",
            )
            self._connection.isolation_level = self._isolation
        return self._connection

    def _roll_back(self) -> None:
        try:
            if self._connection is not None:
                self._connection.rollback()
        except psycopg.Error:
            self.close()

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def execute(self, statement: str, *values: Any) -> psycopg.Cursor[Any]:
        return self._connect().execute(statement.encode(), values)

    def select(self, statement: str, *values: Any) -> Any:
        """Run a query, and return the first column of its first row, or None if there is no row."""
        row = self.execute(statement, *values).fetchone()
        return None if row is None else row[0]


def _reason(error: Exception) -> str:
    return str(error).partition("\n")[0]


class Schema(SqlClient):
    """A client that creates the workloads' tables in a new database."""

    def do_create(self, value: None) -> None:
        self.execute("SET LOCAL synchronous_commit = on")
        for name, columns in TABLES.items():
            self.execute(f"CREATE TABLE IF NOT EXISTS {name} ({columns})")


class Append(SqlClient):
    """A client whose transactions append to lists and read them. Each list is an array in one
    row."""

    def do_txn(self, value: Any) -> Any:
        done = []
        for what, key, element in value:
            if what == "r":
                element = self.select("SELECT elements FROM lists WHERE key = %s", key) or []
            else:
                self.execute(
                    "INSERT INTO lists VALUES (%s, ARRAY[%s::integer]) ON CONFLICT (key) "
                    "DO UPDATE SET elements = lists.elements || excluded.elements",
                    *(key, element),
                )
            done.append([what, key, element])
        return done


class Registers(SqlClient):
    """A client for single registers, and for transactions on several of them."""

    def do_read(self, value: Any) -> Any:
        return [value[0], self.select("SELECT value FROM registers WHERE key = %s", value[0])]

    def do_write(self, value: Any) -> Any:
        upsert = "ON CONFLICT (key) DO UPDATE SET value = excluded.value"
        self.execute(f"INSERT INTO registers VALUES (%s, %s) {upsert}", *value)
        return value

    def do_cas(self, value: Any) -> Any:
        key, (old, new) = value
        statement = "UPDATE registers SET value = %s WHERE key = %s AND value = %s"
        if not self.execute(statement, new, key, old).rowcount:
            raise Failed("compare-and-set failed: the value is different from the expected one")
        return value

    def do_txn(self, value: Any) -> Any:
        return [[f, *(self.do_read if f == "r" else self.do_write)(rest)] for f, *rest in value]


class Bank(SqlClient):
    """A client that transfers money as an ORM does: it reads each balance, then writes the new
    ones."""

    def do_open(self, value: Any) -> Any:
        for account, balance in value.items():
            statement = "INSERT INTO accounts VALUES (%s, %s) ON CONFLICT DO NOTHING"
            self.execute(statement, int(account), balance)
        return value

    def _balance(self, account: int) -> Any:
        return self.select("SELECT balance FROM accounts WHERE key = %s", account)

    def do_read(self, value: Any) -> Any:
        return {str(account): self._balance(account) for account in value}

    def do_transfer(self, value: Any) -> Any:
        changes = {value["from"]: -value["amount"], value["to"]: value["amount"]}
        balances = {key: (self._balance(key) or 0) + change for key, change in changes.items()}
        if balances[value["from"]] < 0:
            raise Failed("insufficient balance")
        for account, balance in sorted(balances.items()):
            self.execute("UPDATE accounts SET balance = %s WHERE key = %s", balance, account)
        return value


class Set(SqlClient):
    """A client for Jepsen's `set` workload, which adds elements and reads them all. Each element is
    a row of a PostgreSQL table."""

    def do_add(self, value: Any) -> Any:
        self.execute("INSERT INTO elements VALUES (%s)", value)
        return value

    def do_read(self, value: None) -> Any:
        return self.select("SELECT array_agg(value) FROM elements") or []


class Counter(SqlClient):
    """A client for a counter that the server increments in one row, and for ids from a sequence."""

    def do_add(self, value: Any) -> Any:
        upsert = "ON CONFLICT (key) DO UPDATE SET value = registers.value + excluded.value"
        self.execute(f"INSERT INTO registers VALUES (0, %s) {upsert}", value)
        return value

    def do_read(self, value: None) -> Any:
        return self.select("SELECT value FROM registers WHERE key = 0") or 0

    def do_generate(self, value: None) -> Any:
        """Generate an id by inserting a row: a bare `nextval` may repeat a value after a crash."""
        return self.select("INSERT INTO ids DEFAULT VALUES RETURNING id")


CLIENTS: Final[dict[str, type[SqlClient]]] = {
    "schema": Schema,
    "append": Append,
    "register": Registers,
    "rw-register": Registers,
    "bank": Bank,
    "set": Set,
    "counter": Counter,
    "unique-ids": Counter,
}
"""Maps the kind of client that a workload needs to its class for PostgreSQL."""
