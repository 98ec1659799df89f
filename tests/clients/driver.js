// node-postgres: each type in both directions, named statements, and errors.
const assert = require("node:assert");
const { Pool } = require("pg");

const values = {
  bool: true, int2: -2, int4: 70000, int8: "-9007199254740993", float4: 1.5, float8: 0.1,
  numeric: "-12.3400", text: "é'\\", "varchar(9)": "a b", "char(2)": "ab",
  bytea: Buffer.from([0, 255]), date: new Date(1999, 11, 31), time: "01:02:03.5",
  timestamp: new Date(1969, 6, 20, 20, 17), timestamptz: new Date(1e12 + 1),
  uuid: "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "int4[]": [1, null], "text[]": ["a,b", '"'],
};

(async () => {
  const pool = new Pool();
  for (const [type, value] of Object.entries(values)) {
    const { rows } = await pool.query({ name: type, text: `SELECT $1::${type} v`, values: [value] });
    assert.deepStrictEqual(rows, [{ v: value }], type);
  }
  const { rows } = await pool.query("SELECT $1::interval v", ["1 day 2 hours"]);
  assert.deepStrictEqual({ ...rows[0].v }, { days: 1, hours: 2 });
  const duplicate = pool.query("INSERT INTO notes VALUES ($1, $2)", [1, "x"]);
  await assert.rejects(duplicate, { code: "23505", constraint: "notes_pkey" });
  await pool.end();
})();
