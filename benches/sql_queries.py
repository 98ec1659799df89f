"""Prints the median milliseconds of a reflection, and of sorts and joins. `sql.sh` runs this."""

from statistics import median
from timeit import repeat

import sqlalchemy as sa

db = sa.create_engine("postgresql+psycopg://", isolation_level="AUTOCOMMIT").connect()
run = db.exec_driver_sql


def measure(name, work):
    print(f"{name} {1000 * median(repeat(work, number=1, repeat=5)):.0f}", end="; ")


for at in range(200):
    run(f"""CREATE TABLE r{at} (id serial PRIMARY KEY, name text UNIQUE,
        price numeric DEFAULT 1 CHECK (price > 0), parent int REFERENCES r{at // 2})""")
run("ANALYZE")
measure("reflection", lambda: sa.MetaData().reflect(db))

for rows in (20_000, 200_000):
    run(f"""CREATE TABLE t{rows} (id int PRIMARY KEY, other int, name text);
        INSERT INTO t{rows} SELECT i, mod(i * 7919, {rows}), md5(i::text)
        FROM generate_series(0, {rows} - 1) i; ANALYZE t{rows}""")
    join = f"SELECT count(*) FROM t{rows} a JOIN t{rows} b ON"
    for name, query in [
        ("sort", f"SELECT * FROM t{rows} ORDER BY name OFFSET {rows}"),
        ("join by key", f"{join} a.other = b.id"),
        ("join by hash", f"{join} a.name = b.name"),
    ]:
        measure(f"{name} of {rows}", lambda: run(query))
print()
