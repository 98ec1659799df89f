"""psycopg 3 and asyncpg: each type in both directions, transactions, errors, cursors and COPY."""

import asyncio
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import uuid4

import asyncpg
import psycopg

SCALARS = {
    "bool": True, "int2": -2, "int4": 70000, "int8": -(2**60), "float4": 1.5, "float8": 0.1,
    "numeric": Decimal("-12.3400"), "text": "é'\\", "varchar(9)": "a b", "char(2)": "ab",
    "bytea": b"\0\xff", "date": date(1999, 12, 31), "time": time(1, 2, 3, 4),
    "timestamp": datetime(1969, 7, 20, 20, 17), "interval": timedelta(-2, 3, 4), "uuid": uuid4(),
    "timestamptz": datetime(2020, 6, 1, tzinfo=timezone(timedelta(hours=2))),
}
VALUES = SCALARS | {f"{name}[]": [value, None] for name, value in SCALARS.items()}
ROW = tuple(VALUES.values())
COLUMNS = ", ".join(f"c{at} {name}" for at, name in enumerate(VALUES))

with psycopg.connect() as db:
    db.execute(f"CREATE TABLE types ({COLUMNS})")
    for style in "tb":
        insert = f"INSERT INTO types VALUES ({', '.join(['%' + style] * len(ROW))})"
        db.cursor().executemany(insert, [ROW] * 6)
    for binary in (False, True):
        assert db.execute("TABLE types", binary=binary).fetchall() == [ROW] * 12
    try:
        with db.transaction():
            db.execute("DELETE FROM types RETURNING 1 / %s", [0])
        raise SystemExit("no error")
    except psycopg.errors.DivisionByZero:
        pass
    with db.cursor().copy("COPY types FROM STDIN") as copy:
        copy.write_row(ROW)
    with db.cursor("named", binary=True) as cursor:
        assert list(cursor.execute("TABLE types")) == [ROW] * 13
    for json in (psycopg.types.json.Json, psycopg.types.json.Jsonb):
        assert db.execute("SELECT %b", [json({"é": [1]})], binary=True).fetchone() == ({"é": [1]},)
    assert psycopg.types.TypeInfo.fetch(db, "uuid").array_oid == 2951


async def main():
    async with asyncpg.create_pool(min_size=2) as pool:
        insert = f"INSERT INTO types VALUES ({', '.join(f'${at + 1}' for at in range(len(ROW)))})"
        await pool.executemany(insert, [ROW] * 7)
        assert await pool.fetchval("SELECT count(*) FROM types WHERE c2 = $1", 70000) == 20
        async with pool.acquire() as db, db.transaction():
            assert [tuple(row) async for row in db.cursor("TABLE types", prefetch=3)] == [ROW] * 20
        try:
            await pool.execute("SELECT pg_sleep(60)", timeout=0.1)
            raise SystemExit("no timeout")
        except asyncio.TimeoutError:
            pass


asyncio.run(main())
