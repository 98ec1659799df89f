#!/usr/bin/env python3
"""Runs transactions that applications never retry, from eight clients at all nodes. None may fail.

    contention.py PORT [SECONDS]

PORT is that of `palisade dev`. All transactions run once more while `palisade` splits and merges
their tables, and transfers the leaders.
"""
import json
import random
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg

CLIENTS = 8
NODES = 3

# From the port of a node to that of its SQL.
SQL_OFFSET = 900

SCHEMA = """
    CREATE TABLE jobs (id int PRIMARY KEY, done bool DEFAULT false);
    CREATE INDEX ON jobs (id) WHERE NOT done;
    CREATE TABLE counters (id int PRIMARY KEY, n int);
    CREATE TABLE numbers (n int PRIMARY KEY);
    CREATE TABLE users (id int PRIMARY KEY, seen_at timestamptz);
    CREATE TABLE posts (id serial PRIMARY KEY, user_id int REFERENCES users);
    CREATE TABLE audit (total bigint);
    CREATE TABLE orders (id serial PRIMARY KEY, total int);
    INSERT INTO jobs SELECT generate_series(1, 20000);
    INSERT INTO counters SELECT generate_series(0, 22), 0;
    INSERT INTO users SELECT generate_series(0, 4)"""

# The ids of the database and of each table with contended rows.
TABLES = """
    SELECT d.oid, t.oid FROM pg_database d, pg_class t
    WHERE datname = current_database() AND relname IN ('jobs', 'counters', 'users', 'orders')"""

# The jobs whose mails were sent. No rollback takes one back.
mails = []


def send_mail(connection):
    claim = "SELECT id FROM jobs WHERE NOT done ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
    if job := connection.execute(claim).fetchone():
        mails.append(job)
        connection.execute("UPDATE jobs SET done = true WHERE id = %s", job)
        connection.execute("UPDATE counters SET n = n + 1 WHERE id = 20")


def lock_in_order(connection):
    ids = sorted(random.sample(range(20), 2))
    for id in ids:
        connection.execute("SELECT n FROM counters WHERE id = %s FOR UPDATE", [id])
    for id in ids:
        connection.execute("UPDATE counters SET n = n + 1 WHERE id = %s", [id])


def take_number(connection):
    number = connection.execute("UPDATE counters SET n = n + 1 WHERE id = 21 RETURNING n").fetchone()
    connection.execute("INSERT INTO numbers VALUES (%s)", number)


def add_post(connection):
    user = [random.randrange(5)]
    connection.execute("SELECT * FROM users WHERE id = %s", user)
    connection.execute("INSERT INTO posts (user_id) VALUES (%s)", user)
    connection.execute("UPDATE users SET seen_at = now() WHERE id = %s", user)


def set_tag(connection):
    connection.execute("SELECT n FROM counters WHERE id = 22")
    connection.execute("UPDATE counters SET n = %s WHERE id = 22", [random.randrange(100)])


def add_order(connection):
    connection.execute("INSERT INTO orders (total) VALUES (1)")


def connect(port, database):
    return psycopg.connect(host="127.0.0.1", port=port, user="postgres", dbname=database, autocommit=True)


def repeat(body, port, database, seconds):
    """Returns how often each SQLSTATE, or "ok", has ended a transaction."""
    counts, end = Counter(), time.monotonic() + seconds
    with connect(port, database) as connection:
        connection.execute("SET lock_timeout = '30s'")
        while time.monotonic() < end:
            try:
                with connection.transaction():
                    body(connection)
                counts["ok"] += 1
            except psycopg.Error as error:
                counts[error.sqlstate] += 1
    return counts


def encode(number):
    """Returns a number as it is in a key, escaped. See `integer_encoding.rs`."""
    digits = number.to_bytes((number.bit_length() + 7) // 8, "big")
    encoded = [0x20 + number] if number < 192 else [0xE0 + len(digits), *digits]
    return "".join(f"\\x{byte:02x}" for byte in encoded)


def reshape(port, tables, seconds):
    """Changes the ranges of some tables, and returns how often each kind of change has succeeded."""
    def change(*arguments):
        command = ["palisade", "range", *map(str, arguments), "--connect", f"127.0.0.1:{port}"]
        return subprocess.run(command, capture_output=True, text=True)

    counts, cuts, end = Counter(), [], time.monotonic() + seconds
    while time.monotonic() < end or cuts:
        if cuts and (len(cuts) > 3 or time.monotonic() >= end):
            counts["merge"] += change("merge", "-e", cuts.pop(0)).returncode == 0
            continue
        numbers = [*random.choice(tables), 1, random.randrange(23)]
        cuts.append(r"\xff\xffpalisade/s/" + "".join(map(encode, numbers)))
        counts["split"] += change("split", "-e", cuts[-1]).returncode == 0
        leader = random.choice(json.loads(change("list", "--json").stdout))["range"]
        counts["transfer"] += change("transfer", leader, "--to", random.randrange(NODES)).returncode == 0
    return counts


def check_level(level, bodies, port, seconds, reshapes):
    database, ports = "contention", [port + SQL_OFFSET + node for node in range(NODES)]
    with connect(ports[0], "postgres") as connection:
        connection.execute(f"DROP DATABASE IF EXISTS {database}")
        connection.execute(f"CREATE DATABASE {database}")
        if level != "serializable":
            connection.execute(f"ALTER DATABASE {database} SET default_transaction_isolation = '{level}'")
    with connect(ports[0], database) as report, ThreadPoolExecutor(CLIENTS + 1) as pool:
        report.execute(SCHEMA)
        tables = report.execute(TABLES).fetchall()
        # This report stays open, and must not stop the orders.
        report.execute("BEGIN; INSERT INTO audit SELECT sum(total) FROM orders")
        for body in bodies:
            mails.clear()
            changes = pool.submit(reshape, port, tables, seconds if reshapes else 0)
            client = lambda number: repeat(body, ports[number % NODES], database, seconds)
            counts = sum(pool.map(client, range(CLIENTS)), Counter())
            print(level, body.__name__, dict(counts), dict(changes.result()), flush=True)
            assert list(counts) == ["ok"] and len(mails) == len(set(mails))
            assert not reshapes or changes.result()["split"] and changes.result()["transfer"]
        report.execute("COMMIT")


def check_retry_loop(port):
    """Runs the function of the manual on a read and a write that conflict."""
    page = (Path(__file__).parents[2] / "docs/programming/sql-transactions.md").read_text()
    names = {"psycopg": psycopg, "random": random, "time": time}
    exec(page.split("```python")[1].split("```")[0], names)

    def increment(connection):
        (old,) = connection.execute("SELECT n FROM counters WHERE id = 22").fetchone()
        connection.execute("UPDATE counters SET n = %s WHERE id = 22", [old + 1])

    def client(_):
        with connect(port + SQL_OFFSET, "contention") as connection:
            for _ in range(10):
                names["transact"](connection, increment)

    with connect(port + SQL_OFFSET, "contention") as connection, ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(client, range(CLIENTS)))
        assert connection.execute("SELECT n FROM counters WHERE id = 22").fetchone() == (10 * CLIENTS,)


def main(port, seconds="4"):
    locking = [send_mail, lock_in_order, take_number]
    levels = {"read committed": locking + [add_post, set_tag, add_order], "serializable": locking}
    for reshapes in [False, True]:
        for level, bodies in levels.items():
            check_level(level, bodies, int(port), float(seconds), reshapes)
    check_retry_loop(int(port))


main(*sys.argv[1:])
