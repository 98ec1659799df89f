//! `export --table` and `import --table`.

use std::fs;

use palisade::sql::Connection;

use crate::{
    scripts::with_directory,
    support::{run, shell::Shell},
};

/// Returns the number of rows of the last statement.
fn execute(shell: &Shell, text: &str) -> u64 {
    run(async {
        let client = palisade::DatabaseBuilder::new().open_directory(shell.file("db")).unwrap();
        let mut sql = Connection::open(&client, "postgres").await.unwrap();
        let count = sql.execute(text, &[]).await.unwrap();
        sql.close().await;
        client.close().unwrap();
        count
    })
}

#[test]
fn sql_table_is_equal_after_an_export_and_an_import() {
    let shell = with_directory();
    let count = |text: &str| execute(&shell, text);
    let columns = r#"(id int PRIMARY KEY GENERATED ALWAYS AS IDENTITY, "A b" text NOT NULL,
        n numeric, j jsonb, tags int[], at timestamptz, g int GENERATED ALWAYS AS (-id) STORED)"#;
    count(&format!(
        r#"CREATE TABLE t {columns}; CREATE TABLE u {columns};
        INSERT INTO t VALUES (DEFAULT, E'=1,"\n', -12.50, '{{"a": [1]}}', '{{1,NULL}}', now());
        INSERT INTO t ("A b") SELECT '' FROM generate_series(2, 600)"#
    ));
    for format in ["csv --plain", "json-array"] {
        shell.run(&format!(
            "palisade export --table t --format {format} >rows; palisade import rows --table u"
        ));
        assert_eq!([count("TABLE t EXCEPT TABLE u"), count("DELETE FROM u")], [0, 600]);
    }
    shell.expect("palisade export --table t --format csv", 0, "1,\"'=1,\"\"\n\",-12.50,");
    shell.expect("cat rows rows | palisade import --table u", 1, "duplicate key");
    fs::write(shell.file("rows"), "ID;other\n1;2\n").unwrap();
    shell.expect("palisade import rows --table u", 1, "line 2: the table has no column \"other\"");
    assert_eq!(count("TABLE u"), 0);
}

/// Each type, with values that are easily confused with NULL, with each other, or with a header.
const VALUES: &[(&str, &[&str])] = &[
    (
        "text",
        &["", " ", "null", "NULL", "c0", "\u{feff}a", "# b", " \"a\"", "a\r\nb", "[1]", "\\N"],
    ),
    ("varchar(3)", &["", "a "]),
    ("char(3)", &["", "a"]),
    ("name", &[""]),
    ("mood", &["", "null"]),
    (
        "json",
        &["null", "\"null\"", "\"1\"", "\"\"", " {\"a\" :\n 1,\"a\":2} ", "\"\u{7f}\"", "1.0"],
    ),
    ("jsonb", &["null", "\"a\"", "\"true\"", "[null]", "{\"a\": \"\\n\"}", "1e2"]),
    ("json[]", &["{}", r#"{null,"null","\"a\"","\"1\"",1,"[ 1 ]"}"#]),
    ("jsonb[]", &[r#"{NULL,"null","\"a\"","{}"}"#]),
    ("text[]", &["{}", r#"{NULL,"NULL","","a,\"b"}"#]),
    ("char(3)[]", &["{ab}"]),
    ("bytea", &["", "\\x00ff"]),
    ("bytea[]", &[r#"{"\\x00"}"#]),
    ("bool", &["t", "f"]),
    ("int8", &["-9223372036854775808"]),
    ("numeric", &["1.500", "1e40"]),
    ("float4", &["1.1", "NaN"]),
    ("float8", &["-0", "-Infinity", "1e-320", "0.30000000000000004"]),
    ("date", &["2024-01-02", "0001-02-03 BC", "infinity"]),
    ("time", &["24:00", "01:02:03.000004"]),
    ("timestamp", &["0001-02-03 04:05:06.7 BC", "-infinity"]),
    ("timestamptz[]", &["{2024-01-02 03:04:05+06}"]),
    ("interval", &["-1 year 2 days -03:04:05.6"]),
    ("uuid", &["00000000-0000-0000-0000-000000000001"]),
];

#[test]
fn every_value_of_every_type_comes_back_in_each_format() {
    let shell = with_directory();
    let names = Vec::from_iter((0..VALUES.len()).map(|at| format!("c{at}")));
    let columns =
        Vec::from_iter(names.iter().zip(VALUES).map(|(name, (ty, _))| format!("{name} {ty}")));
    let mut setup = format!(
        "CREATE TYPE mood AS ENUM ('', 'null'); CREATE TABLE t ({0}); CREATE TABLE u ({0});
        CREATE TABLE one (c0 text); CREATE TABLE two (c0 text); INSERT INTO t DEFAULT VALUES;",
        columns.join(", ") + r#", "C0" int, "$exact" int"#
    );
    for (name, (_, values)) in names.iter().zip(VALUES) {
        setup += &format!("INSERT INTO t ({name}) VALUES ('{}');", values.join("'), ('"));
    }
    execute(&shell, &(setup + "INSERT INTO one SELECT c0 FROM t"));
    let texts = names.join("::text, ") + "::text";
    for format in ["csv --plain", "tsv --plain", "jsonl", "json-array"] {
        for (from, to, texts) in [("t", "u", &*texts), ("one", "two", "c0")] {
            shell.run(&format!(
                "palisade export --table {from} --format {format} >rows; \
                 palisade import rows --table {to}"
            ));
            let [all, copied] = [from, to].map(|table| format!("SELECT {texts} FROM {table}"));
            let difference =
                format!("({all} EXCEPT ALL {copied}) UNION ALL ({copied} EXCEPT ALL {all})");
            let query = format!("WITH done AS (DELETE FROM {to}) SELECT FROM ({difference}) d");
            assert_eq!(execute(&shell, &query), 0, "{from} as {format}");
        }
    }
}

#[test]
fn import_asks_for_the_order_of_a_date_and_names_the_line_of_an_error() {
    let shell = with_directory();
    execute(&shell, "CREATE TABLE t (id int PRIMARY KEY, day date, note text)");
    let import = |rows: &str, flags: &str, status, part| {
        fs::write(shell.file("rows.csv"), rows).unwrap();
        shell.expect(&format!("palisade import rows.csv --table t {flags}"), status, part);
    };
    let rows = "id;day\n1;2024-12-01\n2;01.12.2024\n";
    import(rows, "", 1, "line 3: the date 01.12.2024 may begin with its day or with its month");
    import(rows, "--date-order dmy", 0, "imported 2 rows");
    import("id;day\n3;\n4;2024-02-30\n5;\n", "", 1, "line 3: date/time field value out of range");
    import("id\n3\n4\n2\n5\n", "", 1, "line 4: duplicate key");
    // A program that quotes every cell can't tell an empty text from NULL.
    import(
        "\"id\",\"day\",\"note\"\n\"3\",\"1/12/2024\",\"\"\n",
        "--date-order dmy",
        0,
        "imported",
    );
    assert_eq!(execute(&shell, "SELECT FROM t WHERE day = '2024-12-01' AND note IS NULL"), 3);
}
