"""A Flask application with feature flags that change in all its processes, without a restart.

    python feature_flags.py 8001 127.0.0.1:7221 127.0.0.1:7222 127.0.0.1:7223
    python feature_flags.py 8002 127.0.0.1:7222 127.0.0.1:7221 127.0.0.1:7223
    python feature_flags.py 8003 127.0.0.1:7223 127.0.0.1:7221 127.0.0.1:7222
    curl -X PUT --data on http://127.0.0.1:8001/flags/new-design
    curl http://127.0.0.1:8003/

Arguments: the HTTP port, the address of this member, and the addresses of the others. Requests read
the flags from a local view, so they are fast, and work even without a majority of the processes."""

import sys

import quorate.store
from flask import Flask, request
from quorate.store import blocking

port, address, *others = sys.argv[1:]
app = Flask(__name__)


@app.get("/")
def page() -> str:
    return "the new design" if flags.get("flags/new-design") == b"on" else "the old design"


@app.get("/flags")
def all_flags() -> dict[str, str]:
    return {key.decode().removeprefix("flags/"): value.decode() for key, value in flags.items()}


@app.put("/flags/<name>")
def change(name: str) -> str:
    store.put(f"flags/{name}", request.get_data())
    return "written\n"  # it is durable on a majority


@app.errorhandler(quorate.store.StoreError)
def not_written(error: Exception) -> tuple[str, int]:
    return f"{type(error).__name__}: {error}\n", 503


with (
    blocking.open(f"flags-data/{address}", address, others) as store,
    store.view("flags/") as flags,
):
    app.run(port=int(port))
