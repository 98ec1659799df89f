//! Tables and indexes that are sharded by hash have the answers of plain ones, and other keys.

use std::env;

use palisade::{Client, DatabaseBuilder};
use palisade_base::Planted;
use palisade_client::block_on;
use palisade_sql::{KeyOwner, owner_of_key};
use palisade_wire::SQL_PREFIX;

use crate::{
    answers::generated,
    support::{Wire, server, server_of, server_with},
};

/// The first eight columns of `few` are equal, and `note` has NULLs and long common prefixes.
const ROWS: &str = "SELECT i, i % 8, nullif(repeat('x', i % 3) || i * 7 % 500, '7') \
    FROM generate_series(-200, 2800) i";

/// Adds buckets to a statement that creates one table or one index.
fn sharded(statement: &str, buckets: usize) -> String {
    let creates = ["CREATE TABLE", "CREATE INDEX"].iter().any(|it| statement.starts_with(it));
    let (head, rest) =
        statement.split_at(statement.find(") WHERE ").map_or(statement.len(), |at| at + 1));
    match creates && head.ends_with(')') {
        true => format!("{head} WITH (hash_buckets = {buckets}){rest}"),
        false => statement.to_owned(),
    }
}

/// Creates a table with three indexes, all with some parameters.
fn create(wire: &mut Wire, name: &str, with: &str) {
    let script = format!(
        "CREATE TABLE {name} (id int PRIMARY KEY, few int NOT NULL, note text) {with};
         INSERT INTO {name} {ROWS};
         CREATE INDEX {name}_few ON {name} (few) {with};
         CREATE INDEX {name}_note ON {name} (note DESC) {with};
         CREATE UNIQUE INDEX {name}_pair ON {name} (few, id) {with};
         ANALYZE"
    );
    assert_eq!(wire.ask(&script), "ANALYZE");
}

/// Returns the keys of the database in their order.
fn stored_keys(client: &Client) -> Vec<Vec<u8>> {
    let rows = block_on(client.scan_prefix(SQL_PREFIX).all()).unwrap();
    rows.iter().map(|row| row.key.to_vec()).collect()
}

#[test]
fn generated_statements_have_the_answers_of_plain_tables() {
    let port = server();
    for seed in 200..200 + env::var("PALISADE_SEEDS").map_or(4, |count| count.parse().unwrap()) {
        let statements = generated(seed);
        let buckets = [2, 5, 16, 256][seed as usize % 4];
        let mut plain = Wire::fresh(port, "plain");
        let mut wire = Wire::fresh(port, "sharded");
        for statement in &statements {
            let answer = wire.answer(&sharded(statement, buckets));
            assert_eq!(answer, plain.answer(statement), "seed {seed}: {statement}");
        }
        assert_ne!(wire.ask("SELECT count(*) FROM pg_class WHERE reloptions IS NOT NULL"), "0");
    }
}

#[test]
fn order_by_merges_the_buckets_without_a_sort() {
    let mut wire = Wire::connect(server(), "postgres");
    create(&mut wire, "plain", "");
    let queries = [
        "SELECT * FROM TABLE ORDER BY id",
        "SELECT * FROM TABLE ORDER BY id DESC LIMIT 7",
        "SELECT * FROM TABLE WHERE id > 190 AND id <= 1300 ORDER BY id LIMIT 900 OFFSET 3",
        "SELECT id FROM TABLE WHERE id < -190 OR id BETWEEN 5 AND 40 OR id > 2790 ORDER BY id DESC",
        "SELECT * FROM TABLE WHERE id IN (300, -5, 17, 2, 9999) ORDER BY id LIMIT 3",
        "SELECT note, id FROM TABLE ORDER BY note DESC, id LIMIT 40",
        "SELECT note, id FROM TABLE ORDER BY note, id DESC LIMIT 40",
        "SELECT note, id FROM TABLE WHERE note LIKE 'xx4%' ORDER BY note DESC, id LIMIT 30",
        "SELECT few, id FROM TABLE WHERE few IN (6, 1, 3) ORDER BY few, id LIMIT 500",
        "SELECT few, id FROM TABLE WHERE few >= 6 ORDER BY few DESC, id DESC LIMIT 400",
        "SELECT * FROM TABLE WHERE id > 7 ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED",
        "SELECT i, (SELECT id FROM TABLE WHERE id > i * 100 ORDER BY id LIMIT 1) \
         FROM generate_series(1, 30) i",
    ];
    for buckets in [2, 7, 256] {
        let name = format!("sharded_{buckets}");
        create(&mut wire, &name, &format!("WITH (hash_buckets = {buckets})"));
        for query in queries {
            let (own, expected) = (query.replace("TABLE", &name), query.replace("TABLE", "plain"));
            let (plan, expected) = (wire.ask(&format!("EXPLAIN {own}")), wire.ask(&expected));
            let is_merged = plan.contains(&format!("Merged Buckets: {buckets}"));
            assert!(buckets == 256 || is_merged && !plan.contains("Sort"), "{own}: {plan}");
            assert!(wire.ask(&own) == expected, "{own}");
            // A transaction that has written reads under locks, and sees its own rows.
            let after_writes = |wire: &mut Wire, table: &str| {
                wire.ask(&format!(
                    "BEGIN; DELETE FROM {table} WHERE id IN (8, 2800); \
                     INSERT INTO {table} VALUES (2801, 6, 'xx4'), (-300, 1, NULL)"
                ));
                let answer = wire.ask(&query.replace("TABLE", table));
                assert_eq!(wire.ask("ROLLBACK"), "ROLLBACK");
                answer
            };
            assert!(after_writes(&mut wire, &name) == after_writes(&mut wire, "plain"), "{own}");
        }
    }
}

#[test]
fn lookup_reads_one_bucket_and_a_limit_reads_the_first_rows_of_each() {
    let mut wire = Wire::connect(server(), "postgres");
    create(&mut wire, "t", "WITH (hash_buckets = 8)");
    for (query, keys) in [
        ("SELECT * FROM t WHERE id = 5", 1),
        ("SELECT * FROM t WHERE id BETWEEN 5 AND 24", 20),
        ("SELECT id FROM t WHERE note = '21' ORDER BY id", 2),
    ] {
        let plan = wire.ask(&format!("EXPLAIN ANALYZE {query}"));
        assert!(
            plan.contains(&format!("Keys Read: {keys} ")) && !plan.contains("Merged"),
            "{plan}"
        );
    }
    let plan = wire.ask("EXPLAIN ANALYZE SELECT * FROM t ORDER BY id DESC LIMIT 3");
    assert!(plan.contains("Merged Buckets: 8") && plan.contains("Keys Read: 24 "), "{plan}");
}

#[test]
fn constraints_hold_over_all_buckets() {
    let mut wire = Wire::connect(server(), "postgres");
    let script = "
        CREATE TABLE parent (id serial PRIMARY KEY WITH (hash_buckets = 4), n int,
            code int UNIQUE WITH (hash_buckets = 3), late int UNIQUE WITH (hash_buckets = 5) DEFERRABLE);
        CREATE TABLE child (id int REFERENCES parent ON DELETE CASCADE,
            code int REFERENCES parent (code) ON UPDATE CASCADE) WITH (hash_buckets = 6);
        INSERT INTO parent (n, code, late) SELECT 0, i, i FROM generate_series(1, 50) i;
        INSERT INTO child SELECT id, code FROM parent";
    assert_eq!(wire.ask(script), "INSERT 0 50");
    for (statement, expected) in [
        ("INSERT INTO parent VALUES (7)", "23505"),
        ("INSERT INTO parent (code) VALUES (7)", "23505"),
        ("INSERT INTO parent (late) VALUES (7)", "23505"),
        ("INSERT INTO parent (code) VALUES (NULL), (NULL)", "INSERT 0 2"),
        ("UPDATE parent SET late = late + 1", "UPDATE 52"),
        ("INSERT INTO child VALUES (99, NULL)", "23503"),
        ("INSERT INTO child VALUES (NULL, 99)", "23503"),
        ("UPDATE parent SET n = n + 5 WHERE id = 9", "UPDATE 1"),
        (
            "INSERT INTO parent (code) VALUES (9) ON CONFLICT (code) DO UPDATE SET code = 99",
            "INSERT 0 1",
        ),
        ("SELECT n, child.code FROM parent JOIN child USING (id) WHERE id = 9", "5|99"),
        ("DELETE FROM parent WHERE id > 10; SELECT count(*), sum(id) FROM child", "10|55"),
        ("SELECT count(*), sum(id) FROM parent WHERE id + 0 < 5 AND n = 0", "4|10"),
    ] {
        assert_eq!(wire.ask(statement), expected, "{statement}");
    }
}

#[test]
fn buckets_change_with_all_rows_and_show_in_the_catalog() {
    let (port, client) = server_with(Planted::default());
    let mut wire = Wire::connect(port, "postgres");
    create(&mut wire, "t", "");
    let contents = |wire: &mut Wire| {
        let orders = ["id", "few, id", "note DESC, id"];
        orders.map(|order| wire.ask(&format!("SELECT * FROM t ORDER BY {order} LIMIT 200")))
    };
    let options =
        "SELECT relname, reloptions FROM pg_class WHERE reloptions IS NOT NULL ORDER BY 1";
    let (expected, key_count) = (contents(&mut wire), stored_keys(&client).len());
    for (statement, shown) in [
        (
            "ALTER TABLE t SET (hash_buckets = 8, fillfactor = 70)",
            "t|{fillfactor=70,hash_buckets=8}",
        ),
        (
            "ALTER TABLE t RESET (fillfactor); ALTER INDEX t_pkey SET (hash_buckets = '3')",
            "t|{hash_buckets=3}",
        ),
        ("ALTER INDEX t_note SET (hash_buckets = 4)", "t|{hash_buckets=3} t_note|{hash_buckets=4}"),
        ("REINDEX TABLE CONCURRENTLY t", "t|{hash_buckets=3} t_note|{hash_buckets=4}"),
        (
            "BEGIN; ALTER TABLE t RESET (hash_buckets); ROLLBACK",
            "t|{hash_buckets=3} t_note|{hash_buckets=4}",
        ),
        (
            "ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER INDEX t_note RESET (hash_buckets)",
            "t|{hash_buckets=3}",
        ),
        ("ALTER TABLE t ADD PRIMARY KEY (id), ALTER few TYPE numeric", "t|{hash_buckets=3}"),
        ("ALTER TABLE t RESET (hash_buckets)", ""),
    ] {
        wire.ask(statement);
        assert_eq!(wire.ask(options), shown, "{statement}");
        assert!(contents(&mut wire) == expected, "{statement}");
        // Statistics and counters come and go.
        assert!(stored_keys(&client).len().abs_diff(key_count) < 5, "{statement} leaves keys");
    }
    wire.ask(
        "CREATE TABLE u (id int PRIMARY KEY, n int) WITH (hash_buckets = 2);
         CREATE INDEX u_n ON u (n) WITH (hash_buckets = 9) WHERE n > 0;
         CREATE TABLE v (LIKE u INCLUDING ALL);
         CREATE TABLE w WITH (hash_buckets = 5) AS TABLE t",
    );
    assert_eq!(
        wire.ask(options),
        "u|{hash_buckets=2} u_n|{hash_buckets=9} v|{hash_buckets=2} v_n_idx|{hash_buckets=9} \
         w|{hash_buckets=5}"
    );
    assert_eq!(
        wire.ask("SELECT pg_get_indexdef('u_n'::regclass), count(*) FROM w"),
        "CREATE INDEX u_n ON public.u USING btree (n) WITH (hash_buckets='9') WHERE (n > 0)|3001"
    );
}

#[test]
fn wrong_buckets_are_refused() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int); CREATE SEQUENCE s; CREATE VIEW v AS SELECT 1");
    for (statement, code) in [
        ("CREATE TABLE u (id int) WITH (hash_buckets = 1)", "22023"),
        ("CREATE TABLE u (id int) WITH (hash_buckets)", "22023"),
        ("CREATE INDEX ON t (id) WITH (hash_buckets = 257)", "22023"),
        ("ALTER TABLE t SET (hash_buckets = 2, hash_buckets = 4)", "22023"),
        ("ALTER TABLE t ALTER id SET (hash_buckets = 2)", "22023"),
        ("ALTER TABLE t SET (toast.hash_buckets = 2)", "0A000"),
        ("ALTER TABLE s SET (hash_buckets = 2)", "42809"),
        ("ALTER TABLE v SET (hash_buckets = 2)", "42809"),
        ("ALTER TABLE pg_class SET (hash_buckets = 2)", "42501"),
    ] {
        assert_eq!(wire.ask(statement), code, "{statement}");
    }
}

#[test]
fn table_without_statistics_is_estimated_from_its_first_and_last_bucket() {
    let port = server_with(Planted::new(palisade_sql::Fault::IdleStatistics));
    let mut wire = Wire::connect(port.0, "postgres");
    for (name, rows, buckets) in [("large", 20_000.0, 8), ("sparse", 3_000.0, 64)] {
        wire.ask(&format!(
            "CREATE TABLE {name} (id int PRIMARY KEY) WITH (hash_buckets = {buckets});
             INSERT INTO {name} SELECT generate_series(1, {rows})"
        ));
        // Another process has not counted these rows.
        let mut other = Wire::connect(server_of(&port.1, Planted::default()), "postgres");
        let plan = other.ask(&format!("EXPLAIN SELECT * FROM {name}"));
        let (_, rest) = plan.split_once("rows=").unwrap();
        let estimate: f64 =
            rest.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse().unwrap();
        assert!((0.7..1.4).contains(&(estimate / rows)), "{plan}");
    }
}

#[test]
fn catalog_shows_the_ranges_of_each_table_and_a_key_names_its_owner() {
    let client = DatabaseBuilder::new().shards(2).open_memory().unwrap();
    let mut wire = Wire::connect(server_of(&client, Planted::default()), "postgres");
    wire.ask(
        "CREATE TABLE \"T\" (id int PRIMARY KEY, name text) WITH (hash_buckets = 4);
         CREATE INDEX by_name ON \"T\" (name, id);
         INSERT INTO \"T\" VALUES (1001, 'miller')",
    );
    let keys = stored_keys(&client);
    let [row, entry] = keys.last_chunk().unwrap();
    let owner = |key: &[u8]| block_on(owner_of_key(&client, key)).unwrap();
    let named = |is_index, name: &str, buckets| {
        Some(KeyOwner { database: "postgres".to_owned(), is_index, name: name.to_owned(), buckets })
    };
    assert_eq!(owner(row), named(false, "public.\"T\"", Some(4)));
    assert_eq!(owner(entry), named(true, "public.by_name", None));
    assert_eq!([owner(&keys[0]), owner(&keys[1]), owner(b"other")], [None, None, None]);

    let within_name = entry.windows(3).position(|bytes| bytes == b"mil").unwrap() + 3;
    for bound in [&row[..row.len() - 3], &row[..row.len() - 1], &entry[..within_name]] {
        block_on(client.split_range(bound)).unwrap();
    }
    let query = "SELECT indexname, start_bucket, start_values, mode, leader = nodes[1], \
        range_bytes IS NOT NULL FROM pg_palisade_ranges WHERE tablename = 'T'";
    let bucket = row[row.len() - 4];
    assert_eq!(
        wire.ask(query),
        format!(
            "NULL|NULL|NULL|raft|t|t NULL|{bucket}|NULL|raft|t|t NULL|{bucket}|768|raft|t|t \
             by_name|NULL|NULL|raft|t|t by_name|NULL|mil|raft|t|t"
        )
    );
    assert_eq!(wire.ask("SELECT count(DISTINCT range_id) FROM pg_palisade_ranges"), "4");
}

#[test]
fn index_that_gets_buckets_during_its_reindex_equals_its_table() {
    let port = server();
    let [mut builder, mut wire] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, v int CONSTRAINT i UNIQUE)");
    wire.ask("INSERT INTO t SELECT i, -i FROM generate_series(1, 11000) i");
    let has_copy = "SELECT to_regclass('i_ccnew') IS NOT NULL";
    for changed in ["i", "IF EXISTS i_ccnew"] {
        builder.begin("REINDEX INDEX i");
        // The change meets the copy, unless the statement ends before it.
        _ = (0..100).find(|_| wire.ask(has_copy) == "t");
        wire.ask(&format!("ALTER INDEX {changed} SET (hash_buckets = {})", 2 + changed.len()));
        assert_eq!([builder.end(), wire.ask(has_copy)], ["REINDEX", "f"]);
        assert_eq!(wire.ask("SELECT id FROM t WHERE v > -4 ORDER BY v"), "3 2 1");
        assert_eq!(wire.ask("INSERT INTO t VALUES (0, -700)"), "23505");
    }
}
