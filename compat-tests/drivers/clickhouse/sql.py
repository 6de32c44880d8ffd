"""Runs SQL statements in an embedded ClickHouse.

Usage: sql.py DATA_DIR CONFIG_FILE

Reads one statement per line, and prints one line of JSON for each: its output, its error, and the
number of ZooKeeper requests that ClickHouse sent meanwhile.
"""

import contextlib
import importlib
import importlib.util
import json
import sys
from types import ModuleType

REQUESTS = (
    "SELECT sum(value) FROM system.events WHERE event = 'ZooKeeperTransactions' "
    "SETTINGS throw_on_unsupported_query_inside_transaction = 0"
)


def load_engine() -> ModuleType:
    """Imports chdb's native module without running the package's __init__.

    That opens and closes a connection, after which the process cannot create S3Queue tables.
    """
    sys.modules["chdb"] = importlib.util.module_from_spec(importlib.util.find_spec("chdb"))
    return importlib.import_module("chdb._chdb")


def main():
    data_dir, config = sys.argv[1:]
    connection = load_engine().connect(f"{data_dir}?config-file={config}")
    with contextlib.closing(connection) as clickhouse:

        def run(statement):
            return clickhouse.query(statement, "TabSeparated").data().strip()

        for statement in sys.stdin:
            before = int(run(REQUESTS))
            try:
                result = {"output": run(statement)}
            except RuntimeError as error:
                result = {"error": str(error)}
            result["requests"] = int(run(REQUESTS)) - before
            print(json.dumps(result), flush=True)


main()
